/**
 * Plans what a rewind does with each file, given the lists of files of both sides and the blocks
 * that WAL has changed.
 */
import type { Changes } from './changes.ts';
import {
  BLOCK,
  SEGMENT_BLOCKS,
  isExcluded,
  isRelationFile,
  isTargetsOwn,
  segmentOf,
} from './paths.ts';
import { refusal } from './refusal.ts';

/**
 * Files and folders by path relative to the data directory, with the size of a file in bytes, or
 * null for a folder.
 */
export type Listing = ReadonlyMap<string, number | null>;

export interface Range {
  path: string;
  offset: number;
  length: number;
}

/** The steps are carried out in the order of the fields. */
export interface RewindPlan {
  /** Folders to create, parents first. */
  folders: string[];
  /** Files to copy completely. `size` is the size at the time of listing. */
  copies: { path: string; size: number }[];
  /** Parts of relation files to copy, ordered by file and offset. */
  ranges: Range[];
  truncations: { path: string; size: number }[];
  /** Files and folders to remove, contents first. */
  removals: { path: string; folder: boolean }[];
  /** The number of bytes to receive from the source. */
  bytes: number;
  /** The number of files that are changed, created or removed. */
  files: number;
}

/**
 * Decides like pg_rewind (see decide_file_action in filemap.c). Files that only one side has are
 * copied or removed. A relation file gets its missing tail or is truncated, and its changed blocks
 * are copied. A changed block after the end of the source's file, or within the copied tail, needs
 * no separate copy. All other files are copied completely.
 *
 * Unlike in pg_rewind, all blocks after the point at which the target once truncated a relation
 * count as changed.
 *
 * Throws PgorbitError `unsafe` if a path is a folder on one side and a file on the other.
 */
export function planRewind(target: Listing, source: Listing, changes: Changes): RewindPlan {
  const plan: RewindPlan = {
    folders: [],
    copies: [],
    ranges: [],
    truncations: [],
    removals: [],
    bytes: 0,
    files: 0,
  };
  const touched = new Set<string>();
  for (const path of [...new Set([...target.keys(), ...source.keys()])].sort()) {
    if (isTargetsOwn(path)) continue;
    const mine = target.get(path);
    const theirs = isExcluded(path) ? undefined : source.get(path);
    if (theirs === undefined) {
      if (mine !== undefined) plan.removals.push({ path, folder: mine === null });
      if (typeof mine === 'number') touched.add(path);
    } else if (mine === undefined) {
      if (theirs === null) plan.folders.push(path);
      else plan.copies.push({ path, size: theirs });
    } else if (mine === null || theirs === null) {
      if (mine !== theirs) {
        throw refusal('unsafe', `${path} is a folder on one side and a file on the other`);
      }
    } else if (isRelationFile(path)) {
      planRelation(plan, path, mine, theirs, changes);
    } else if (!path.endsWith('PG_VERSION')) {
      plan.copies.push({ path, size: theirs });
    }
  }
  plan.removals.reverse();
  plan.bytes = [
    ...plan.copies.map((copy) => copy.size),
    ...plan.ranges.map((range) => range.length),
  ].reduce((sum, bytes) => sum + bytes, 0);
  for (const { path } of [...plan.copies, ...plan.ranges, ...plan.truncations]) touched.add(path);
  plan.files = touched.size;
  return plan;
}

/** The bytes by which files grow. Those that shrink or go do so last, and make no room for them. */
export function growthOf({ copies, ranges }: RewindPlan, target: Listing): number {
  const ends = new Map(copies.map(({ path, size }) => [path, size]));
  for (const { path, offset, length } of ranges) ends.set(path, offset + length);
  return [...ends].reduce(
    (sum, [path, end]) => sum + Math.max(0, end - (target.get(path) ?? 0)),
    0,
  );
}

function planRelation(
  plan: RewindPlan,
  path: string,
  mine: number,
  theirs: number,
  changes: Changes,
): void {
  // If the server was killed while it extended the file, the last block may be incomplete.
  const whole = mine - (mine % BLOCK);
  const { relation, segment } = segmentOf(path);
  const cut =
    Math.max(0, (changes.truncated.get(relation) ?? Infinity) - segment * SEGMENT_BLOCKS) * BLOCK;
  for (const block of [...(changes.files.get(path) ?? [])].sort((a, b) => a - b)) {
    const end = (block + 1) * BLOCK;
    if (end > Math.min(whole, theirs, cut)) break;
    const last = plan.ranges.at(-1);
    if (last?.path === path && last.offset + last.length === end - BLOCK) last.length += BLOCK;
    else plan.ranges.push({ path, offset: end - BLOCK, length: BLOCK });
  }
  const tail = Math.min(whole, cut);
  if (tail < theirs) plan.ranges.push({ path, offset: tail, length: theirs - tail });
  if (mine > theirs) plan.truncations.push({ path, size: theirs });
}
