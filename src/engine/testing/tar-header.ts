/** For tests: the headers of the tar stream that a server sends. */

export interface Made {
  name: string;
  type?: string;
  content?: Buffer;
  target?: string;
  size?: string | Buffer;
}

/** Builds a header like tarCreateHeader(). */
export function header({
  name,
  type = '0',
  content = Buffer.alloc(0),
  target = '',
  size,
}: Made): Buffer {
  const block = Buffer.alloc(512);
  block.write(name, 0, 'latin1');
  block.write('0000600 ', 100);
  if (Buffer.isBuffer(size)) size.copy(block, 124);
  else block.write(size ?? `${content.length.toString(8).padStart(11, '0')} `, 124);
  block.write(type, 156);
  block.write(target, 157);
  block.write('ustar\x0000', 257);
  block.fill(0x20, 148, 156);
  block.write(
    `${block
      .reduce((sum, byte) => sum + byte, 0)
      .toString(8)
      .padStart(7, '0')} `,
    148,
  );
  return block;
}
