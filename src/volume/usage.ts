/**
 * Measures how much of a volume each member occupies. Neither XFS nor btrfs tracks this number
 * (btrfs could with quotas, but they slow down every commit). So the physical extents of all
 * members' files are read and compared: bytes that only one member refers to are its own. The
 * extents of unchanged files are remembered.
 */
import { join } from 'node:path';
import { lstat, readdir } from '../system/paths/fs.ts';
import { ifMissing } from '../system/errors.ts';
import type { DriverName } from '../model/spec.ts';
import { canReadExtents, extentBytes, readExtents, type Extents } from './extents.ts';
import { accountRanges } from './ranges.ts';

export interface UsageMember {
  name: string;
  dir: string;
}

/** All sizes are in bytes. */
export interface VolumeUsage {
  /** The size of the file system, and how much an ordinary user may still write. */
  total: number;
  free: number;
  /**
   * All space that the file system has allocated, including its metadata and files that do not
   * belong to pgorbit.
   */
  occupied: number;
  /** What the members would occupy if they shared nothing. */
  logical: number;
  /** Bytes that two or more members refer to, counted once. */
  shared: number;
  members: { name: string; logical: number; exclusive: number }[];
  /** What the members' WAL occupies, and what the folders `beside` add. Both are 0 without extents. */
  wal: number;
  beside: number;
  /** False if shared space could not be determined; `note` then gives the reason. */
  exact: boolean;
  note: string | null;
}

interface FileSeen {
  path: string;
  /** Changes whenever the file's contents or extents may have changed. */
  version: string;
  allocated: number;
  settled: boolean;
}

/** The extents of unchanged files, by path. */
type UsageMemory = Map<string, { version: string; extents: Extents }>;

/** How many extents are remembered at most. Each takes 16 bytes. */
const REMEMBERED = 400_000;

/**
 * A file that was changed more recently than this may still get other extents when the kernel
 * writes it to disk, which changes no timestamp (vm.dirty_expire_centisecs is 30 s by default).
 */
const SETTLED_MS = 120_000;

/** A logger keeps its segments in `wal`. */
export const isWal = ({ path }: FileSeen): boolean => /\/data\/(pg_)?wal\/[^/]+$/.test(path);

const memories = new Map<string, UsageMemory>();

/**
 * Measures the members' files, as the account that owns them. A missing folder counts as empty.
 * @throws the system error if a folder cannot be read
 */
export async function measureFiles({
  volume,
  driver,
  members,
  beside = [],
}: {
  volume: string;
  driver: DriverName;
  members: readonly UsageMember[];
  /** Further folders, which may share blocks with the members. An unreadable one counts as empty. */
  beside?: readonly string[];
}): Promise<Omit<VolumeUsage, 'total' | 'free' | 'occupied'>> {
  const memory: UsageMemory = memories.get(volume) ?? new Map();
  memories.set(volume, memory);
  const files = await Promise.all(members.map(({ dir }) => filesOf(dir)));
  const byExtents = driver !== 'copy' && (await canReadExtents());
  if (!byExtents) {
    const sizes = files.map((list) => list.reduce((sum, { allocated }) => sum + allocated, 0));
    const exact = driver === 'copy';
    return {
      logical: sizes.reduce((sum, size) => sum + size, 0),
      shared: 0,
      wal: 0,
      beside: 0,
      members: members.map(({ name }, i) => ({
        name,
        logical: sizes[i]!,
        exclusive: exact ? sizes[i]! : 0,
      })),
      exact,
      note: exact
        ? null
        : 'shared space is unknown because filefrag is missing (apt install e2fsprogs)',
    };
  }
  const extents: Extents[][] = [];
  const wal: Extents[] = [];
  const next: UsageMemory = new Map();
  const room = { extents: REMEMBERED };
  const read = (list: FileSeen[]): Promise<Extents[]> => extentsOf(list, memory, next, room);
  for (const list of files) {
    const ofWal = await read(list.filter(isWal));
    extents.push([...(await read(list.filter((file) => !isWal(file)))), ...ofWal]);
    wal.push(...ofWal);
  }
  const filesBeside = await Promise.all(beside.map((dir) => filesOf(dir).catch(() => [])));
  const others = await read(filesBeside.flat());
  memories.set(volume, next);
  const logical = extents.map((list) => list.reduce((sum, one) => sum + extentBytes(one), 0));
  const account = accountRanges(extents);
  return {
    logical: logical.reduce((sum, size) => sum + size, 0),
    shared: account.shared,
    wal: accountRanges([wal]).exclusive[0]!,
    beside: others.length === 0 ? 0 : accountRanges([others, extents.flat()]).exclusive[0]!,
    members: members.map(({ name }, i) => ({
      name,
      logical: logical[i]!,
      exclusive: account.exclusive[i]!,
    })),
    exact: true,
    note: null,
  };
}

/**
 * The extents of the files, taken from `memory` if a file has not changed. Those that can be used
 * again are added to `next`, up to the limit in `room`.
 */
async function extentsOf(
  files: readonly FileSeen[],
  memory: UsageMemory,
  next: UsageMemory,
  room: { extents: number },
): Promise<Extents[]> {
  const unknown = files
    .filter(({ path, version }) => memory.get(path)?.version !== version)
    .map(({ path }) => path);
  const read = await readExtents(unknown);
  const result: Extents[] = [];
  for (const { path, version, settled } of files) {
    const known = memory.get(path);
    const extents = known?.version === version ? known.extents : read.get(path);
    if (!extents) continue;
    result.push(extents);
    if (!settled || extents.length / 2 > room.extents) continue;
    room.extents -= extents.length / 2;
    next.set(path, { version, extents });
  }
  return result;
}

export async function filesOf(dir: string): Promise<FileSeen[]> {
  const found: FileSeen[] = [];
  const now = Date.now();
  const folders = [dir];
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    for (const entry of await readdir(folder, { withFileTypes: true }).catch(ifMissing([]))) {
      const path = join(folder, entry.name);
      if (entry.isDirectory()) folders.push(path);
      if (!entry.isFile()) continue;
      const info = await lstat(path, { bigint: true }).catch(ifMissing(null));
      if (info === null || info.size === 0n) continue;
      found.push({
        path,
        version: `${info.ino}/${info.size}/${info.mtimeNs}/${info.ctimeNs}/${info.blocks}`,
        allocated: Number(info.blocks) * 512,
        settled: now - Number(info.mtimeMs) > SETTLED_MS,
      });
    }
  }
  return found;
}
