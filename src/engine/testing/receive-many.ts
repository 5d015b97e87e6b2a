/**
 * For tests: passes a base backup with very many files through a Receiver, in a process with a
 * small heap. The arguments are the number of files and their size. Prints what it has received.
 */
import { createHash } from 'node:crypto';
import { crc32c } from '../../wal/crc32c.ts';
import { hexOfCrc } from '../basebackup/checksum.ts';
import { parseManifest } from '../basebackup/manifest.ts';
import { Receiver } from '../basebackup/receiver.ts';
import { header } from './tar-header.ts';

const [count, size] = process.argv.slice(2).map(Number) as [number, number];
const nothing = (): void => {};
let files = 0;
const sink = { add: nothing, end: () => void files++ };
const receiver = new Receiver({
  where: 'a test',
  onProgress: nothing,
  writer: { folder: nothing, file: () => sink },
});
const send = (message: Buffer): void => receiver.piece(message, true, true);
const DATA = Buffer.from('d');
const pathOf = (number: number): string => `base/5/${10_000_000 + number}`;

send(Buffer.from('nbase.tar\0\0'));
const content = Buffer.alloc(size, 'x');
const block = Buffer.concat([DATA, header({ name: pathOf(0), content })]);
const body = Buffer.concat([DATA, content, Buffer.alloc(-size & 511)]);
// Only the name changes, and with it the header's checksum.
const sumOf = (text: string): number => [...text].reduce((sum, c) => sum + c.charCodeAt(0), 0);
const rest = Number.parseInt(block.toString('latin1', 149, 156), 8) - sumOf(pathOf(0));
for (let number = 0; number < count; number++) {
  const path = pathOf(number);
  block.write(path, 1, 'latin1');
  block.write((rest + sumOf(path)).toString(8).padStart(7, '0'), 149, 'latin1');
  send(block);
  send(body);
}
send(Buffer.concat([DATA, Buffer.alloc(1024)]));

send(Buffer.from('m'));
const hash = createHash('sha256');
let text = '{ "PostgreSQL-Backup-Manifest-Version": 1,\n"Files": [';
const flush = (): void => {
  hash.update(text);
  send(Buffer.from(`d${text}`));
  text = '';
};
const tail = `"Size": ${size}, "Last-Modified": "2026-01-01 00:00:00 GMT", "Checksum-Algorithm": "CRC32C", "Checksum": "${hexOfCrc(crc32c(content))}" }`;
for (let number = 0; number < count; number++) {
  text += `${number === 0 ? '' : ','}\n{ "Path": "${pathOf(number)}", ${tail}`;
  if (text.length > 32_768) flush();
}
text += '\n],\n"WAL-Ranges": [\n],\n';
flush();
send(Buffer.from(`d"Manifest-Checksum": "${hash.digest('hex')}"}\n`));

const index = parseManifest(await receiver.finish()).files;
console.log(
  JSON.stringify({ files, listed: index.size, last: index.get(pathOf(count - 1))?.size }),
);
