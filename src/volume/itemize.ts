/** Explains all space that `df` shows as used on a volume that can clone. */
import { join } from 'node:path';
import type { UsedBytes } from '../model/api.ts';
import { ifMissing } from '../system/errors.ts';
import { readdir } from '../system/paths/fs.ts';
import { run, which } from './command.ts';
import type { VolumeUsage } from './usage.ts';

/** What lies beside the members' folders: branches, drills, and data that are set aside. */
export async function foldersBeside(members: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const group of new Set(members.map((dir) => join(dir, '..'))))
    for (const entry of await readdir(group, { withFileTypes: true }).catch(ifMissing([])))
      if (entry.isDirectory()) found.push(join(group, entry.name));
  return found.filter((folder) => !members.includes(folder));
}

/** The bytes of all extents of file data on btrfs; null on other file systems, or without btrfs(8). */
export async function btrfsDataBytes(path: string): Promise<number | null> {
  if ((await which('btrfs')) === null) return null;
  const { stdout } = await run('btrfs', ['filesystem', 'df', '--raw', path]);
  const profiles = [...stdout.matchAll(/^Data, \w+: total=\d+, used=(\d+)$/gm)];
  return profiles.length === 0 ? null : profiles.reduce((sum, [, used]) => sum + Number(used), 0);
}

/**
 * The parts add up to `total` less `free`. The files are measured one after the other while they
 * change, so a part is cut to what the earlier ones have left. Pure.
 * @param dataBytes the result of btrfsDataBytes()
 */
export function itemize(usage: VolumeUsage, ballast: number, dataBytes: number | null): UsedBytes {
  let left = usage.total - usage.free;
  const take = (bytes: number): number => {
    const taken = Math.max(0, Math.min(bytes, left));
    left -= taken;
    return taken;
  };
  const files = usage.members.reduce((sum, { exclusive }) => sum + exclusive, usage.shared);
  const withheld = take(left - usage.occupied);
  return {
    data: take(files - usage.wal),
    wal: take(usage.wal),
    copies: take(usage.beside),
    reserve: take(ballast),
    unreferenced: take((dataBytes ?? 0) - files - usage.beside - ballast),
    other: take(left),
    withheld,
  };
}

/**
 * What `df` shows as used, as a multiple of the largest member of each group. Pure.
 * @param groups the group of each member
 */
export function copiesIn(
  { members, occupied }: VolumeUsage,
  groups: readonly string[],
): number | null {
  const largest = new Map<string | undefined, number>();
  for (const [at, { logical }] of members.entries())
    largest.set(groups[at], Math.max(logical, largest.get(groups[at]) ?? 0));
  const copy = [...largest.values()].reduce((sum, bytes) => sum + bytes, 0);
  return copy === 0 ? null : Math.round((100 * occupied) / copy) / 100;
}

const WORTH_BYTES = 256 * 1024 ** 2;

export const isWasteful = ({ unreferenced }: UsedBytes, { occupied }: VolumeUsage): boolean =>
  unreferenced >= Math.max(WORTH_BYTES, occupied / 4);
