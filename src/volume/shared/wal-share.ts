/**
 * Makes replicas share completed WAL segments with the primary again. A replica receives the same
 * bytes over the network that are already in the primary's pg_wal. Once a segment is complete, a
 * clone of the primary's file can replace the replica's: the two files are compared, the primary's
 * is cloned beside the replica's, and the clone is renamed over it. Processes that have the old
 * file open keep it.
 *
 * If the replica has recycled the segment in the meantime, the old segment reappears. The next
 * restartpoint removes it (RemoveOldXlogFiles in src/backend/access/transam/xlog.c).
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import {
  chmod,
  constants,
  copyFile,
  lstat,
  readdir,
  rename,
  rm,
  utimes,
  type BigIntStats,
} from '../../system/paths/fs.ts';
import { ifMissing } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { syncFolder, withFile } from '../../system/durable.ts';
import { canReadExtents, extentBytes, readExtents, type Extents } from '../extents.ts';
import { accountRanges } from '../ranges.ts';

export interface ShareWalOptions {
  /** The name of a WAL segment. Earlier segments of its timeline are complete in both folders. */
  upTo: string;
  /** The maximum read rate, or null for no limit. */
  bytesPerSecond: number | null;
  signal?: AbortSignal | undefined;
}

export interface ShareWalResult {
  /** How many segments this call has made shared. */
  segments: number;
  /** Bytes freed. This is an estimate from the segments' sizes if extents cannot be read. */
  freed: number;
}

/**
 * The temporary name of a clone. PostgreSQL removes `xlogtemp.*` from pg_wal when it starts after a
 * crash, so no such file is left behind. Calls that overlap must not rename each other's clones.
 */
const asideName = (): string => `xlogtemp.pgorbit-${randomUUID()}`;
const CHUNK = 1024 * 1024;

/** The names of the completed segments that both folders have. */
export function shareable(
  source: readonly string[],
  target: readonly string[],
  upTo: string,
): string[] {
  if (!/^[0-9A-F]{24}$/.test(upTo)) return [];
  const timeline = upTo.slice(0, 8);
  const there = new Set(source);
  return target
    .filter(
      (name) =>
        /^[0-9A-F]{24}$/.test(name) && name.startsWith(timeline) && name < upTo && there.has(name),
    )
    .sort();
}

/**
 * Shares all segments that can be shared. If the signal aborts, this stops and returns what has
 * been done so far.
 * @throws the system error if a file cannot be read or cloned (`EXDEV` if the folders are on
 * different file systems).
 */
export async function shareWal(
  sourceDir: string,
  targetDir: string,
  options: ShareWalOptions,
): Promise<ShareWalResult> {
  const { signal } = options;
  const pace = paceOf(options);
  const names = shareable(await readdir(sourceDir), await readdir(targetDir), options.upTo);
  const files = names.flatMap((name) => [join(sourceDir, name), join(targetDir, name)]);
  const extents = (await canReadExtents()) ? await readExtents(files) : null;
  const result = { segments: 0, freed: 0 };
  for (const name of names) {
    if (signal?.aborted) break;
    const source = join(sourceDir, name);
    const target = join(targetDir, name);
    const gain = extents && ownBytes(extents.get(source), extents.get(target));
    if (gain === 0 || (gain === null && known.has(await pairKey(source, target)))) continue;
    const freed = await shareSegment(source, target, join(targetDir, asideName()), pace).catch(
      ifMissing(0),
    );
    if (freed === 0) continue;
    result.segments++;
    result.freed += gain ?? freed;
    if (gain === null) remember(await pairKey(source, target));
  }
  if (result.segments > 0) await syncFolder(targetDir);
  return result;
}

/**
 * Segments that have been shared before, for hosts where extents cannot be read. The oldest entries
 * are dropped first.
 */
const known = new Set<string>();
const KNOWN_AT_MOST = 10_000;

function remember(key: string): void {
  known.add(key);
  for (const oldest of known) {
    if (known.size <= KNOWN_AT_MOST) return;
    known.delete(oldest);
  }
}

async function pairKey(source: string, target: string): Promise<string> {
  const [from, to] = await Promise.all([lstatIfThere(source), lstatIfThere(target)]);
  return `${from?.dev}/${from?.ino}/${from?.mtimeNs} ${to?.dev}/${to?.ino}/${to?.mtimeNs}`;
}

/**
 * How many bytes of `to` are not shared with `from`, or 0 if one of them no longer exists.
 */
function ownBytes(from: Extents | undefined, to: Extents | undefined): number {
  if (!from || !to || extentBytes(to) === 0) return 0;
  return accountRanges([[from], [to]]).exclusive[1]!;
}

/**
 * Returns the segment's size if it is shared now, or 0 if the files differ or one was changed in
 * the meantime.
 */
async function shareSegment(
  source: string,
  target: string,
  aside: string,
  pace: Pace,
): Promise<number> {
  const [from, to] = await Promise.all([lstatIfThere(source), lstatIfThere(target)]);
  if (!from?.isFile() || !to?.isFile() || from.size !== to.size || from.size === 0n) return 0;
  if (!(await sameBytes(source, target, Number(from.size), pace))) return 0;
  try {
    await copyFile(source, aside, constants.COPYFILE_FICLONE_FORCE | constants.COPYFILE_EXCL);
    await chmod(aside, Number(to.mode) & 0o7777);
    await utimes(aside, Number(to.atimeMs) / 1000, Number(to.mtimeMs) / 1000);
    await withFile(aside, 'r+', (handle) => handle.sync());
    const unchanged =
      isSame(from, await lstatIfThere(source)) && isSame(to, await lstatIfThere(target));
    if (!unchanged) return 0;
    await rename(aside, target);
    return Number(from.size);
  } finally {
    await rm(aside, { force: true });
  }
}

function isSame(before: BigIntStats, now: BigIntStats | null): boolean {
  return (
    now !== null &&
    now.ino === before.ino &&
    now.size === before.size &&
    now.mtimeNs === before.mtimeNs
  );
}

async function sameBytes(a: string, b: string, size: number, pace: Pace): Promise<boolean> {
  const [left, right] = [Buffer.allocUnsafe(CHUNK), Buffer.allocUnsafe(CHUNK)];
  return withFile(a, 'r', (first) =>
    withFile(b, 'r', async (second) => {
      for (let at = 0; at < size; at += CHUNK) {
        const [x, y] = await Promise.all([
          first.read(left, 0, CHUNK, at),
          second.read(right, 0, CHUNK, at),
        ]);
        if (x.bytesRead !== y.bytesRead || x.bytesRead !== Math.min(CHUNK, size - at)) return false;
        if (left.compare(right, 0, y.bytesRead, 0, x.bytesRead) !== 0) return false;
        if (!(await pace(x.bytesRead))) return false;
      }
      return true;
    }),
  );
}

async function lstatIfThere(path: string): Promise<BigIntStats | null> {
  return await lstat(path, { bigint: true }).catch(ifMissing(null));
}

/** To be called after each read. Sleeps to limit the rate, and returns false after an abort. */
type Pace = (bytes: number) => Promise<boolean>;

function paceOf({ bytesPerSecond, signal }: ShareWalOptions): Pace {
  let owedMs = 0;
  return async (bytes) => {
    owedMs += (bytes / (bytesPerSecond ?? Infinity)) * 1000;
    if (owedMs >= 20) {
      await sleep(owedMs, signal);
      owedMs = 0;
    }
    return signal?.aborted !== true;
  };
}
