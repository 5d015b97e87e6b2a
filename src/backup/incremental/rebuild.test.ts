import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { beforeEach, describe, expect, it } from 'vitest';
import { makeChecksum } from '../../engine/basebackup/checksum.ts';
import { BLOCK_BYTES, checkHeader, headerBytes } from './header.ts';
import { planFile } from './plan.ts';
import { type Rebuilt, rebuildFile } from './rebuild.ts';
import { temporaryFolder, errorWith } from '../../system/testing/fixtures.ts';

let dir: string;
let made = 0;
beforeEach(() => {
  dir = temporaryFolder();
});

/** A relation file, with one number for the contents of each block; 0 is an empty block. */
type File = readonly number[];
type Incremental = { truncation: number; blocks: [number, number][] };

const blockOf = (content: number): Buffer =>
  Buffer.alloc(BLOCK_BYTES, Buffer.from(`${content === 0 ? '\0' : content};`));
const ZERO = Buffer.alloc(BLOCK_BYTES);
const bytesOf = (file: File): Buffer =>
  Buffer.concat(file.map((content) => (content === 0 ? ZERO : blockOf(content))));

function headerOf(
  magic: number,
  count: number,
  truncation: number,
  numbers: readonly number[],
): Buffer {
  const header = Buffer.alloc(headerBytes(numbers.length));
  for (const [at, value] of [magic, count, truncation, ...numbers].entries())
    header.writeUInt32LE(value, 4 * at);
  return header;
}
const encode = ({ truncation, blocks }: Incremental): Buffer =>
  Buffer.concat([
    headerOf(
      0xd3ae1f0d,
      blocks.length,
      truncation,
      blocks.map(([number]) => number),
    ),
    ...blocks.map(([, content]) => blockOf(content)),
  ]);

/** @param parts the whole file, followed by the incremental files from oldest to newest */
async function rebuilt(parts: readonly Buffer[]): Promise<{ result: Rebuilt; bytes: Buffer }> {
  const files = parts.map((bytes, index) => {
    const file = join(dir, `${made++}`);
    writeFileSync(file, bytes);
    return { file: Buffer.from(file), shown: `part ${index}`, whole: index === 0 };
  });
  const to = join(dir, `${made++}`);
  const layers = files.toReversed();
  const result = await rebuildFile(layers, Buffer.from(to), 'CRC32C', new AbortController().signal);
  return { result, bytes: readFileSync('copyOf' in result ? layers[result.copyOf]!.file : to) };
}

async function expectFile(parts: readonly Buffer[], expected: File): Promise<Rebuilt> {
  const { result, bytes } = await rebuilt(parts);
  expect(bytes.equals(bytesOf(expected))).toBe(true);
  if (!('copyOf' in result)) {
    const sum = makeChecksum('CRC32C');
    sum.update(bytes);
    expect(result).toEqual({ size: bytes.length, hex: sum.hex() });
  }
  return result;
}

/** Applies one incremental backup to a file, as the format's documentation describes. */
function applied(file: File, { truncation, blocks }: Incremental): File {
  const has = new Map(blocks);
  const length = Math.max(truncation, ...blocks.map(([number]) => number + 1));
  return Array.from(
    { length },
    (_, block) => has.get(block) ?? (block < truncation ? (file[block] ?? 0) : 0),
  );
}

describe('rebuildFile', () => {
  it('gives the same result as applying the incremental backups in order', async () => {
    const block = fc.integer({ min: 0, max: 11 });
    const incremental = fc.record({
      truncation: fc.integer({ min: 0, max: 12 }),
      blocks: fc.uniqueArray(fc.tuple(block, fc.integer({ min: 1, max: 99 })), {
        selector: ([number]) => number,
        maxLength: 6,
      }),
    });
    await fc.assert(
      fc.property(
        fc.array(fc.nat(99), { maxLength: 12 }),
        fc.array(incremental, { minLength: 1, maxLength: 4 }),
        async (full, later) => {
          await expectFile([bytesOf(full), ...later.map(encode)], later.reduce(applied, full));
        },
      ),
      { numRuns: 100 },
    );
  });

  it('reproduces the file after random writes, truncations and extensions', async () => {
    const step = fc.oneof(
      {
        weight: 4,
        arbitrary: fc.record({
          kind: fc.constant('write' as const),
          at: fc.nat(15),
          content: fc.integer({ min: 1, max: 99 }),
        }),
      },
      {
        weight: 1,
        arbitrary: fc.record({
          kind: fc.constant('truncate' as const),
          to: fc.integer({ min: 1, max: 15 }),
        }),
      },
      // A relation is extended with zero-filled blocks, which are not in the WAL.
      {
        weight: 1,
        arbitrary: fc.record({
          kind: fc.constant('extend' as const),
          by: fc.integer({ min: 1, max: 4 }),
        }),
      },
      { weight: 2, arbitrary: fc.constant({ kind: 'backup' as const }) },
    );
    await fc.assert(
      fc.property(
        fc.array(fc.integer({ min: 1, max: 99 }), { minLength: 1, maxLength: 12 }),
        fc.array(step, { maxLength: 25 }),
        async (full, steps) => {
          const file = [...full];
          const parts = [bytesOf(full)];
          let changed = new Map<number, number>();
          let limit = Infinity;
          // This imitates GetFileBackupMethod() of basebackup_incremental.c.
          const backup = (): void => {
            parts.push(
              encode({
                truncation: Math.max(file.length, limit === Infinity ? 0 : limit),
                blocks: [...changed].sort(([a], [b]) => a - b),
              }),
            );
            changed = new Map();
            limit = Infinity;
          };
          for (const one of steps) {
            if (one.kind === 'backup') backup();
            else if (one.kind === 'extend') {
              // After a truncation, even the server cannot tell new blocks from unchanged ones.
              if (limit === Infinity) for (let n = 0; n < one.by; n++) file.push(0);
            } else if (one.kind === 'truncate') {
              if (one.to >= file.length) continue;
              file.length = one.to;
              limit = Math.min(limit, one.to);
              for (const block of changed.keys()) if (block >= one.to) changed.delete(block);
            } else {
              const at = Math.min(one.at, file.length);
              file[at] = one.content;
              changed.set(at, one.content);
            }
          }
          backup();
          await expectFile(parts, file);
        },
      ),
      { numRuns: 200 },
    );
  });

  it('does not restore blocks that were truncated before an intermediate backup', async () => {
    const parts = [
      bytesOf([1, 2, 3, 4]),
      encode({ truncation: 1, blocks: [] }),
      encode({ truncation: 4, blocks: [[2, 9]] }),
    ];
    await expectFile(parts, [1, 0, 9, 0]);
  });

  it('reuses the original file only if it is unchanged', async () => {
    const same = [
      bytesOf([1, 2]),
      encode({ truncation: 2, blocks: [] }),
      encode({ truncation: 2, blocks: [] }),
    ];
    expect(await expectFile(same, [1, 2])).toEqual({ copyOf: 2 });
    expect(
      await expectFile([bytesOf([1, 2, 3]), encode({ truncation: 2, blocks: [] })], [1, 2]),
    ).toMatchObject({ size: 2 * BLOCK_BYTES });
    expect(
      await expectFile([bytesOf([1]), encode({ truncation: 2, blocks: [] })], [1, 0]),
    ).toMatchObject({ size: 2 * BLOCK_BYTES });
  });

  it('handles files that are larger than its buffer', async () => {
    const full = Array.from({ length: 700 }, (_, block) => block + 1);
    const blocks = Array.from({ length: 300 }, (_, n): [number, number] => [
      n < 150 ? n : 400 + n,
      10_000 + n,
    ]);
    await expectFile(
      [bytesOf(full), encode({ truncation: 705, blocks })],
      applied(full, { truncation: 705, blocks }),
    );
  });

  it('handles empty files', async () => {
    await expectFile([bytesOf([1, 2]), encode({ truncation: 0, blocks: [] })], []);
    await expectFile([bytesOf([]), encode({ truncation: 1, blocks: [[0, 5]] })], [5]);
  });

  it('limits the truncation length that PostgreSQL 17.0 to 17.7 writes to one segment', () => {
    const part = encode({ truncation: 156_789, blocks: [[3, 7]] });
    const header = checkHeader(part, part.length, 'part');
    expect(header).toEqual({ blocks: Uint32Array.of(3), truncation: 131_072, dataAt: BLOCK_BYTES });
    const plan = planFile([{ header }, { bytes: 1 << 30 }]);
    expect([plan.blocks, plan.layerOf(3), plan.layerOf(131_071)]).toEqual([131_072, 0, 1]);
  });

  const sound = encode({ truncation: 2, blocks: [[0, 7]] });
  it.each([
    ['a wrong magic number', headerOf(0xd3ae1f0e, 0, 2, []), 'its header is invalid'],
    ['a header cut short', sound.subarray(0, 10), 'it ends after 10 bytes'],
    [
      'a block cut short',
      sound.subarray(0, -1),
      `it has ${sound.length - 1} bytes, and with 1 blocks it would have ${sound.length}`,
    ],
    [
      'extra bytes at the end',
      Buffer.concat([sound, Buffer.from('x')]),
      `it has ${sound.length + 1} bytes`,
    ],
    ['too many blocks', headerOf(0xd3ae1f0d, 131_073, 2, []), 'it lists 131073 blocks'],
    [
      'a block twice',
      encode({
        truncation: 2,
        blocks: [
          [0, 7],
          [0, 8],
        ],
      }),
      'its block numbers are invalid',
    ],
    [
      'a block number beyond the segment size',
      encode({ truncation: 2, blocks: [[131_072, 7]] }),
      'its block numbers are invalid',
    ],
  ])('refuses %s, and names the file', async (_, part, what) => {
    await expect(rebuilt([bytesOf([1, 2]), part])).rejects.toEqual(
      errorWith('backup-damaged', `part 1 is not a valid incremental file: ${what}`),
    );
  });
});
