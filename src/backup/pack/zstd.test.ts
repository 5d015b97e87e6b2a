import { hash } from 'node:crypto';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { compress, decompress, NotZstd } from './zstd.ts';

const textOf = (lines: number): Buffer =>
  Buffer.from(Array.from({ length: lines }, (_, i) => hash('md5', String(i % 999))).join('\n'));

test("writes one frame after the other, with any settings, and Node's zstd reads them", () => {
  for (const [lines, level, windowLog] of [
    [3, 1, 0],
    [30_000, 3, 0],
    [30_000, 1, 20],
    [0, 3, 0],
    [3_000, 9, 0],
  ] as const) {
    const text = textOf(lines);
    const frame = compress(text, level, undefined, { hasChecksum: true, windowLog });
    expect(zstdDecompressSync(frame).equals(text)).toBe(true);
    expect(decompress(frame).equals(text)).toBe(true);
  }
});

test('reads several frames as one text, and refuses one that is cut off', () => {
  const [first, second] = [textOf(1_000), textOf(10)];
  const frames = Buffer.concat([compress(first, 3), zstdCompressSync(second)]);
  const room = Buffer.alloc(first.length + second.length);
  expect(decompress(frames, room).equals(Buffer.concat([first, second]))).toBe(true);
  expect(() => decompress(frames.subarray(0, -1), room)).toThrow(NotZstd);
});
