import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { fillDisk, smallDisk } from '../../system/testing/fixtures.ts';
import { copyFiles } from './copy.ts';
import { growthOf, planRewind, type Listing, type Range } from './plan.ts';
import type { RewindSource } from './source.ts';

const BLOCK = 8192;
const CHANGES = { files: new Map([['base/5/1', new Set([0])]]), truncated: new Map() };
const listing = (blocks: Record<string, number>): Listing =>
  new Map(Object.entries(blocks).map(([path, count]) => [path, count * BLOCK]));

it('counts only the blocks that a rewind adds', () => {
  const target = listing({ 'base/5/1': 2, 'base/5/2': 9, 'base/5/3': 9 });
  const source = listing({ 'base/5/1': 5, 'base/5/2': 1, 'base/5/4': 4 });
  expect(growthOf(planRewind(target, source, CHANGES), target)).toBe(7 * BLOCK);
});

it.skipIf(process.getuid?.() !== 0)('waits if the disk fills meanwhile (needs root)', async () => {
  const dataDir = smallDisk(1);
  const filler = fillDisk(dataDir);
  const block = Buffer.alloc(BLOCK, 'x');
  const copying = copyFiles({
    dataDir,
    source: { read: async (ranges: Range[]) => ranges.map(() => block) } as unknown as RewindSource,
    plan: planRewind(listing({}), listing({ file: 1 }), CHANGES),
    mode: 0o600,
    waitsForSpace: true,
    onProgress: () => undefined,
    signal: new AbortController().signal,
  });
  expect(await Promise.race([copying, sleep(200)])).toBeUndefined();
  rmSync(filler);
  await copying;
  expect(readFileSync(join(dataDir, 'file'))).toEqual(block);
});
