import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import type { ManifestFile } from '../../engine/basebackup/manifest.ts';
import type { ControlData } from '../../engine/control.ts';
import { BLOCK_BYTES, SEGMENT_BLOCKS, headerBytes } from './header.ts';
import { mendMap } from './mend.ts';
import { pageChecksum } from './page.ts';
import { TABLE_BLOCKS } from './visibility.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

let dir: string;
beforeEach(() => {
  dir = temporaryFolder();
});

type Backup = Parameters<typeof mendMap>[0][number];

/** Creates a backup. `whole` has the lengths of its full files, `parts` its incremental files. */
function backup(
  name: string,
  whole: Record<string, number>,
  parts: Record<string, { truncation: number; blocks: number[] }>,
): Backup {
  const folder = join(dir, name);
  mkdirSync(join(folder, 'base', '5'), { recursive: true });
  const files = new Map<string, ManifestFile>();
  const make = (file: string, bytes: Buffer, size: number): void => {
    writeFileSync(join(folder, 'base', '5', file), bytes);
    truncateSync(join(folder, 'base', '5', file), size); // sparse: a segment of 1 GB takes no room
    files.set(`base/5/${file}`, { path: `base/5/${file}`, size, checksum: null });
  };
  for (const [file, blocks] of Object.entries(whole))
    make(file, Buffer.alloc(0), blocks * BLOCK_BYTES);
  for (const [file, { truncation, blocks }] of Object.entries(parts)) {
    const header = Buffer.alloc(headerBytes(blocks.length));
    for (const [at, value] of [0xd3ae1f0d, blocks.length, truncation, ...blocks].entries())
      header.writeUInt32LE(value, 4 * at);
    make(`INCREMENTAL.${file}`, header, header.length + blocks.length * BLOCK_BYTES);
  }
  return {
    dir: folder,
    control: { dataChecksumVersion: 1 } as ControlData,
    manifest: { systemIdentifier: '7', files, walRanges: [] },
  };
}

/** Repairs a visibility map with all bits set, and returns the blocks whose bits were cleared. */
async function cleared(all: Backup[], layer: number, pages: number): Promise<number[]> {
  const map = Buffer.alloc(pages * BLOCK_BYTES, 0xff);
  await mendMap(all, 'base/5/9')(map, 0, layer);
  const found: number[] = [];
  for (let page = 0; page < pages; page++) {
    const bytes = map.subarray(page * BLOCK_BYTES, (page + 1) * BLOCK_BYTES);
    const changed = bytes.subarray(24).some((byte) => byte !== 0xff);
    expect(bytes.readUInt16LE(8)).toBe(changed ? pageChecksum(bytes, page) : 0xffff);
    for (let block = 0; block < TABLE_BLOCKS; block++)
      if ((bytes[24 + (block >> 2)]! & (3 << (2 * (block % 4)))) === 0)
        found.push(page * TABLE_BLOCKS + block);
  }
  return found;
}

/** All blocks that a map of `pages` pages covers, from `first` on. */
const from = (first: number, pages: number): number[] =>
  Array.from({ length: pages * TABLE_BLOCKS - first }, (_, n) => first + n);
const END = SEGMENT_BLOCKS + 20_000;

it('clears the bits of changed blocks in all segments, and of blocks past the end', async () => {
  const full = backup('full', { '9': SEGMENT_BLOCKS, '9.1': 20_000 }, {});
  const first = backup(
    'first',
    {},
    {
      '9': { truncation: SEGMENT_BLOCKS, blocks: [3, SEGMENT_BLOCKS - 1] },
      '9.1': { truncation: 20_000, blocks: [0] },
    },
  );
  const second = backup(
    'second',
    {},
    {
      '9': { truncation: SEGMENT_BLOCKS, blocks: [7] },
      '9.1': { truncation: 20_000, blocks: [19_999] },
    },
  );
  const all = [full, first, second];
  expect(await cleared(all, 2, 5)).toEqual([
    3,
    7,
    SEGMENT_BLOCKS - 1,
    SEGMENT_BLOCKS,
    ...from(END - 1, 5),
  ]);
  expect(await cleared(all, 1, 5)).toEqual([7, ...from(END - 1, 5)]);
  expect(await cleared(all, 0, 5)).toEqual(from(END, 5));
});

it('treats fully copied tables and zero-filled blocks as changed', async () => {
  const full = backup('full', { '9': 10 }, {});
  expect(await cleared([full, backup('whole', { '9': 10 }, {})], 1, 1)).toEqual(from(0, 1));
  expect(
    await cleared([full, backup('grown', {}, { '9': { truncation: 12, blocks: [] } })], 1, 1),
  ).toEqual(from(10, 1));
  // The table was truncated to two blocks and grew again, so the other bits are stale.
  expect(
    await cleared(
      [
        full,
        backup('cut', {}, { '9': { truncation: 2, blocks: [] } }),
        backup('again', {}, { '9': { truncation: 10, blocks: [4] } }),
      ],
      2,
      1,
    ),
  ).toEqual(from(2, 1));
  expect(await cleared([full, backup('gone', {}, {})], 1, 1)).toEqual(from(0, 1));
});
