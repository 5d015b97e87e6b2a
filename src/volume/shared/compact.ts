/**
 * Gets back the space of overwritten data on btrfs, which frees an extent only when no block of it is in
 * use. Rewriting a range of the primary's file ends its use there; the replicas follow by a reclone.
 */
import { bulkTask, task } from '../../system/account.ts';
import { exists } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { complaint, run } from '../command.ts';
import { extentBytes, type Extents, readExtents } from '../extents.ts';
import { filesOf, isWal } from '../usage.ts';

const MB = 1024 ** 2;
const RANGE_BYTES = 64 * MB;
/** A range is worth rewriting if that frees this share of its size. */
const WORTH = 0.1;

export interface Range {
  file: string;
  start: number;
  bytes: number;
  waste: number;
}

/**
 * The ranges of a file that are worth rewriting. The kernel does not tell an ordinary account how large an
 * extent once was. But its remains have the same distance between their place on the disk and in the file.
 * If the blocks 0, 1 and 5 of a file are at 100, 101 and 105, then 102 to 104 are waste. Pure.
 * @param held whether a branch still has the block at this place, so that nothing would be freed
 */
export function wastefulRanges(
  file: string,
  extents: Extents,
  held: (place: number) => boolean,
): Range[] {
  const size = extentBytes(extents);
  const ranges = Array.from({ length: Math.ceil(size / RANGE_BYTES) }, (_, at) => {
    const start = at * RANGE_BYTES;
    return { file, start, bytes: Math.min(RANGE_BYTES, size - start), waste: 0 };
  });
  const ends = new Map<number, number>();
  for (
    let i = 0, offset = 0;
    i < extents.length && offset < size;
    offset += extents[i + 1]!, i += 2
  ) {
    const place = extents[i]!;
    if (place < 0) continue;
    const range = ranges[Math.floor(offset / RANGE_BYTES)]!;
    const gap = offset - (ends.get(place - offset) ?? offset);
    // Two blocks that are further apart have the same distance by chance.
    range.waste += held(place) ? -Infinity : gap <= MB ? gap : 0;
    ends.set(place - offset, offset + extents[i + 1]!);
  }
  return ranges.filter(({ bytes, waste }) => waste >= bytes * WORTH);
}

const sum = (ranges: readonly Range[], of: 'bytes' | 'waste'): number =>
  ranges.reduce((all, one) => all + one[of], 0);

/** A clone has its source's extents in the file of the same name. */
async function heldIn(files: readonly string[]): Promise<(place: number) => boolean> {
  const blocks = new Set<number>();
  for (const extents of (await readExtents(files)).values())
    for (let i = 0; i < extents.length; i += 2)
      for (let at = 0; at < extents[i + 1]!; at += 4096) blocks.add((extents[i]! + at) / 4096);
  return (place) => blocks.has(place / 4096);
}

/** The most wasteful files come first, and the ranges of each in their order, as extents span them. */
export const planCompaction = bulkTask(
  'plan-compaction',
  async ({ dir, beside }: { dir: string; beside: string[] }, { signal }): Promise<Range[]> => {
    const files: Range[][] = [];
    for (const one of await filesOf(dir)) {
      signal.throwIfAborted();
      if (one.allocated < MB || isWal(one)) continue;
      const extents = (await readExtents([one.path])).get(one.path) ?? new Float64Array();
      const held = await heldIn(beside.map((other) => other + one.path.slice(dir.length)));
      files.push(wastefulRanges(one.path, extents, held));
    }
    const share = (ranges: Range[]): number =>
      sum(ranges, 'waste') / Math.max(1, sum(ranges, 'bytes'));
    return files.sort((a, b) => share(b) - share(a)).flat();
  },
);

/** It then rests for as long as it has worked, so that the servers have half of the disk's time. */
export const rewriteRange = task(
  'rewrite-range',
  async ({ file, start, bytes }: Range, { signal }) => {
    const began = performance.now();
    const range = ['-s', String(start), '-l', String(bytes)];
    const result = await run('btrfs', [
      'filesystem',
      'defragment',
      '-f',
      '-t',
      '32M',
      ...range,
      file,
    ]);
    if (result.code !== 0 && (await exists(file)))
      throw new PgorbitError('volume-failed', `${file} was not rewritten: ${complaint(result)}`, {
        hint: 'run `pgorbit volume check` to look for errors in the file system',
      });
    await sleep(performance.now() - began, signal);
  },
);
