import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { header } from '../testing/tar-header.ts';
import { makeChecksum } from './checksum.ts';
import { formatManifest } from './manifest.ts';
import { Receiver } from './receiver.ts';

type Files = Record<string, string>;

/** Receives the files `sent`, in pieces of 5000 bytes, and a manifest of the files `listed`. */
function receive(sent: Files, listed: Files): Promise<Buffer> {
  const writer = { folder: () => {}, file: () => ({ add: () => {}, end: () => {} }) };
  const receiver = new Receiver({ where: 'n1', writer, onProgress: () => {} });
  const send = (type: string, bytes: Buffer): void => {
    receiver.piece(Buffer.from(type), true, false);
    for (let at = 0; at <= bytes.length; at += 5000)
      receiver.piece(bytes.subarray(at, at + 5000), false, at + 5000 > bytes.length);
  };
  send('n', Buffer.from('base.tar\0\0'));
  for (const [name, text] of Object.entries(sent)) {
    const content = Buffer.from(text);
    send(
      'd',
      Buffer.concat([header({ name, content }), content, Buffer.alloc(-text.length & 511)]),
    );
  }
  send('d', Buffer.alloc(1024));
  send('m', Buffer.alloc(0));
  const files = Object.entries(listed).map(([path, text]) => {
    const sum = makeChecksum('CRC32C');
    sum.update(Buffer.from(text));
    const checksum = { algorithm: 'CRC32C' as const, hex: sum.hex() };
    return { path, size: text.length, modifiedMs: 0, checksum };
  });
  send('d', formatManifest({ systemIdentifier: '7', files, walRanges: [] }));
  return receiver.finish();
}

const LARGE = 'large'.repeat(20_000);
const FILES = { empty: '', 'é\n': '123456789', medium: 'm'.repeat(16_384), large: LARGE };

it('accepts files that agree with the manifest', async () => {
  expect((await receive(FILES, FILES)).toString()).toContain('"Checksum": "839206e3"');
});

it.each<[Files, Files, string]>([
  [{ a: '1' }, { a: '2' }, 'a: its CRC32C checksum is'],
  [{ a: `${LARGE}1` }, { a: `${LARGE}2` }, 'a: its CRC32C checksum is'],
  [{ a: '1' }, { a: '12' }, 'a: its size is 1 bytes instead of 2'],
  [{ a: '' }, { a: '', b: '' }, 'b: it was not sent'],
  [{ a: '', b: '' }, { a: '' }, 'b: it is not in the manifest'],
  [{ a: '', c: '' }, { a: '', b: '', c: '' }, 'b: c was sent in its place'],
])('names the file that differs from the manifest (%#)', async (sent, listed, message) => {
  await expect(receive(sent, listed)).rejects.toThrow(`n1 was damaged in transit: ${message}`);
});

it("receives and indexes a million files with a quarter of an agent's heap", async () => {
  const program = fileURLToPath(new URL('../testing/receive-many.ts', import.meta.url));
  const flags = ['--max-semi-space-size=1', '--max-old-space-size=32'];
  const { stdout } = await promisify(execFile)(process.execPath, [
    ...flags,
    program,
    '1000000',
    '3',
  ]);
  expect(JSON.parse(stdout)).toEqual({ files: 1_000_000, listed: 1_000_000, last: 3 });
});
