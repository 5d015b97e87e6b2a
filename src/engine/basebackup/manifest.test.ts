import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { formatManifest, manifestFiles, parseManifest } from './manifest.ts';

/** Builds a manifest in the server's format: the last line has the checksum of the others. */
function manifest(
  files: string[],
  head = '"PostgreSQL-Backup-Manifest-Version": 2,\n"System-Identifier": 7400000000000000123',
): Buffer {
  const body = `{ ${head},\n"Files": [\n${files.join(',\n')}\n],\n"WAL-Ranges": [\n{ "Timeline": 3, "Start-LSN": "0/2000028", "End-LSN": "0/2000138" }\n],\n`;
  return Buffer.from(
    `${body}"Manifest-Checksum": "${createHash('sha256').update(body).digest('hex')}"}\n`,
  );
}

const ONE =
  '{ "Path": "base/1/1259", "Size": 8192, "Last-Modified": "2026-01-01 00:00:00 GMT", "Checksum-Algorithm": "CRC32C", "Checksum": "9F1c2c33" }';

it('reads the files, their checksums, and the required WAL', () => {
  const { systemIdentifier, files, walRanges } = parseManifest(
    manifest([ONE, '{ "Encoded-Path": "62ff", "Size": 0, "Last-Modified": "x" }']),
  );
  expect(systemIdentifier).toBe('7400000000000000123');
  expect([...files.values()]).toEqual([
    { path: 'base/1/1259', size: 8192, checksum: { algorithm: 'CRC32C', hex: '9f1c2c33' } },
    { path: 'b\u00ff', size: 0, checksum: null },
  ]);
  expect(walRanges).toEqual([{ timeline: 3, startLsn: '0/2000028', endLsn: '0/2000138' }]);
});

it('represents a non-ASCII name by its bytes', () => {
  expect([...parseManifest(manifest(['{ "Path": "é", "Size": 1 }'])).files.keys()]).toEqual([
    '\u00c3\u00a9',
  ]);
});

it('writes a manifest and reads it back', () => {
  const files = [
    {
      path: 'base/1/1259',
      size: 8192,
      checksum: { algorithm: 'CRC32C' as const, hex: '9f1c2c33' },
    },
    { path: 'b\u00ff', size: 0, checksum: null },
    { path: '\u00c3\u00a9"', size: 1, checksum: null },
  ];
  const whole = {
    systemIdentifier: '18446744073709551615',
    walRanges: [{ timeline: 3, startLsn: '0/2000028', endLsn: '0/2000138' }],
  };
  const bytes = formatManifest({
    ...whole,
    files: files.map((file) => ({ ...file, modifiedMs: Date.UTC(2026, 0, 1) })),
  });
  expect(parseManifest(bytes)).toMatchObject({ ...whole, files: { size: 3 } });
  expect([...manifestFiles(bytes)]).toEqual(files);
  // Must match the server's output byte for byte.
  const one = formatManifest({
    ...whole,
    systemIdentifier: '7400000000000000123',
    files: [{ ...files[0]!, modifiedMs: Date.UTC(2026, 0, 1) }],
  });
  expect(one).toEqual(manifest([ONE.replace('9F1c', '9f1c')]));
});

it('finds each file by its path, whatever bytes that has, and no other file', async () => {
  const name = fc.oneof(
    fc.nat(300).map((number) => `base/5/${number}`),
    fc.uint8Array({ minLength: 1 }).map((bytes) => Buffer.from(bytes).toString('latin1')),
    fc.constantFrom('\n],\n"WAL-Ranges"', '"Files": [\n'),
  );
  await fc.assert(
    fc.property(fc.uniqueArray(name, { size: 'medium' }), name, (paths, other) => {
      const checksum = { algorithm: 'CRC32C' as const, hex: '9f1c2c33' };
      const listed = paths.map((path, size) => ({ path, size, checksum }));
      const { files } = parseManifest(
        formatManifest({
          systemIdentifier: '7',
          walRanges: [],
          files: listed.map((file) => ({ ...file, modifiedMs: 0 })),
        }),
      );
      expect([...files.keys()]).toEqual(paths);
      expect(paths.map((path) => files.get(path))).toEqual(listed);
      expect(files.has(other)).toBe(paths.includes(other));
    }),
  );
});

it('detects a changed byte in any part of the manifest', () => {
  const bytes = manifest([ONE]);
  for (let at = 0; at < bytes.length; at += 7) {
    const changed = Buffer.from(bytes);
    changed[at]! ^= 0x02;
    expect(() => parseManifest(changed), `byte ${at}`).toThrow(/backup_manifest is damaged/);
  }
});

it('detects a truncated manifest', () => {
  const bytes = manifest([ONE]);
  expect(() => parseManifest(bytes.subarray(0, -1))).toThrow('its last line is incomplete');
  expect(() => parseManifest(bytes.subarray(0, 200))).toThrow('its list of files is incomplete');
});

it.each([
  ['two files of one name', [ONE, ONE], 'names base/1/1259 twice'],
  ['a file without a name', ['{ "Size": 1 }'], 'a file has no name, or has two names'],
  [
    'an unknown checksum',
    ['{ "Path": "a", "Size": 1, "Checksum-Algorithm": "MD5", "Checksum": "00" }'],
    'the checksum algorithm MD5 of a is not supported',
  ],
  ['an invalid size', ['{ "Path": "a", "Size": -1 }'], 'Size: '],
])('refuses %s', (_, files, message) => {
  expect(() => parseManifest(manifest(files))).toThrow(message);
});

it('refuses an unknown version', () => {
  expect(() => parseManifest(manifest([ONE], '"PostgreSQL-Backup-Manifest-Version": 3'))).toThrow(
    'PostgreSQL-Backup-Manifest-Version',
  );
});
