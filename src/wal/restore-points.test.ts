import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { CRC32C_INIT, crc32cFinish, crc32cUpdate } from './crc32c.ts';
import { PointFinder } from './restore-points.ts';

const SEGMENT = 32_768;

function record(name: string): Buffer {
  const bytes = Buffer.alloc(98);
  bytes.writeUInt32LE(98);
  bytes[16] = 0x70;
  bytes.set([255, 72], 24);
  bytes.writeBigInt64LE(86_400_000_000n, 26);
  bytes.write(name, 34);
  const sum = crc32cUpdate(crc32cUpdate(CRC32C_INIT, bytes, 24, 98), bytes, 0, 20);
  bytes.writeUInt32LE(crc32cFinish(sum), 20);
  return bytes;
}

/** Two segments with the record at `start`, and the position after it. */
function walWith(bytes: Buffer, start: number): { wal: Buffer; end: number } {
  const wal = Buffer.alloc(2 * SEGMENT, 'b\0\0\0');
  let at = start;
  for (const byte of bytes) {
    if (at % 8192 === 0) at += at % SEGMENT === 0 ? 40 : 24;
    wal[at++] = byte;
  }
  return { wal, end: Math.ceil(at / 8) * 8 };
}

test('a point is found once, wherever pages, segments and pieces divide its record', async () => {
  const starts = fc.tuple(fc.constantFrom(8192, SEGMENT), fc.integer({ min: 1, max: 20 }));
  const cuts = fc.uniqueArray(fc.integer({ min: -200, max: 200 }), { maxLength: 6 });
  await fc.assert(
    fc.property(starts, cuts, ([boundary, words], near) => {
      const { wal, end } = walWith(record('vor der Änderung'), boundary - 8 * words);
      const edges = [0, ...near.map((one) => boundary + one).sort((a, b) => a - b), wal.length];
      const finder = new PointFinder(SEGMENT);
      const found = edges
        .slice(1)
        .flatMap((to, i) => finder.feed(BigInt(edges[i]!), wal.subarray(edges[i], to)));
      expect(found).toEqual([
        { name: 'vor der Änderung', end: BigInt(end), at: Date.UTC(2000, 0, 2) },
      ]);
    }),
  );
});

test('bytes with a wrong checksum are no point', () => {
  const { wal } = walWith(record('one').fill('x', 40, 41), 1000);
  expect(new PointFinder(SEGMENT).feed(0n, wal)).toEqual([]);
});
