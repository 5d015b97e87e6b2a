import { expect, test } from 'vitest';
import { crc32c } from '../wal/crc32c.ts';
import { parseControlFile } from './control.ts';

/** Builds a pg_control from a version and field offsets. `after` is the end of checkPointCopy. */
function controlFile(version: number, crcAt: number, after = 128, walBlockSize = 224): Buffer {
  const bytes = Buffer.alloc(8192);
  bytes.writeBigUInt64LE(7_412_345_678_901_234_567n, 0);
  bytes.writeUInt32LE(version, 8);
  bytes.writeUInt32LE(202_209_061, 12);
  bytes.writeUInt32LE(5, 16);
  bytes.writeBigUInt64LE(0x2_0000_0060n, 32);
  bytes.writeBigUInt64LE(0x2_0000_0028n, 40);
  bytes.writeUInt32LE(3, 48);
  bytes.writeBigUInt64LE(0x2_abcd_0000n, after + 8);
  bytes.writeUInt32LE(3, after + 16);
  bytes.writeUInt32LE(1, after + 44);
  bytes.writeUInt32LE(8192, after + 88);
  bytes.writeUInt32LE(1 << 24, walBlockSize + 4);
  bytes.writeUInt32LE(1, version === 1905 ? 268 : 252);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crcAt)), crcAt);
  return bytes;
}

test.each<[format: number, crcAt: number, after?: number, walBlockSize?: number]>([
  [1300, 288],
  [1700, 288],
  [1800, 292],
  [1905, 308, 136, 236],
])('reads format %i', (version, ...offsets) => {
  expect(parseControlFile(controlFile(version, ...offsets), 'pg_control')).toMatchObject({
    systemIdentifier: '7412345678901234567',
    pgControlVersion: version,
    catalogVersion: 202_209_061,
    state: 'in archive recovery',
    checkpoint: '2/60',
    redo: '2/28',
    timeline: 3,
    minRecoveryPoint: '2/ABCD0000',
    minRecoveryTimeline: 3,
    walLevel: 'replica',
    blockSize: 8192,
    walSegmentSize: 16_777_216,
    dataChecksumVersion: 1,
  });
});

test('PostgreSQL 19: checksums that initdb had enabled can have been disabled since', () => {
  const bytes = controlFile(1905, 308, 136, 236);
  bytes.writeUInt32LE(1, 264);
  bytes.writeUInt32LE(0, 268);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, 308)), 308);
  expect(parseControlFile(bytes, 'pg_control').dataChecksumVersion).toBe(0);
});

test('refuses a changed byte, an unknown format and a truncated file', () => {
  const damaged = controlFile(1800, 292);
  damaged[100] = 1;
  expect(() => parseControlFile(damaged, 'pg_control')).toThrow('damaged');
  expect(() => parseControlFile(controlFile(1201, 288), 'pg_control')).toThrow('format 1201');
  expect(() => parseControlFile(controlFile(1800, 292).subarray(0, 200), 'pg_control')).toThrow(
    '200 bytes',
  );
  expect(() => parseControlFile(Buffer.alloc(0), 'pg_control')).toThrow('0 bytes');
});
