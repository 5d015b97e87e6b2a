/**
 * Ties a member's data to their WAL on another disk.
 *
 *     MEMBER/wal.json                  names the WAL folder, and has a counter
 *     MEMBER/data/pg_wal               a link to the pg_wal below
 *     ROOT/NAME-RANDOM/wal.json        has the same counter
 *     ROOT/NAME-RANDOM/pg_wal/
 *
 * While WAL is written, the agent raises the counter, first beside the WAL and then beside the data. If
 * the data have 7, a crash leaves 7 or 8 beside the WAL. With 6, the WAL's disk has gone back in time,
 * and with 9, that of the data. pg_control would show this only back to the last checkpoint.
 *
 * The data also note how far the WAL has got. Without that, WAL whose last segments were deleted would
 * look like WAL that ends there.
 */
import { basename, dirname, join } from 'node:path';
import { decodeIfSound } from '../../contract/format.ts';
import { WAL_MARK, WAL_PLACE, type WalFolder, type WalPlace } from '../../contract/member-files.ts';
import { readDocument } from '../../contract/read-document.ts';
import { BAD_DATA } from '../../model/repair.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { removeTree } from '../../system/files.ts';
import { mountPoints } from '../../system/mounts.ts';
import { withHeld } from '../../system/paths/held.ts';
import { readdir, rmdir } from '../../system/paths/fs.ts';
import { realpathOfWhatExists } from '../../system/reach.ts';
import { RESERVE_FILE } from '../../system/reserve.ts';

export const WAL_FILE = 'wal.json';

export const walIn = (folder: WalFolder | null): string | null =>
  folder && join(folder.path, 'pg_wal');

/** Null if pgorbit has not moved the WAL of this member's folder. */
export const readPlace = (dir: string): Promise<WalPlace | null> =>
  readDocument(WAL_PLACE, join(dir, WAL_FILE));

export const writePlace = (dir: string, place: WalPlace): Promise<void> =>
  writeDurably(join(dir, WAL_FILE), `${JSON.stringify(place)}\n`, { mode: 0o644 });

export const writeCounter = ({ path }: WalFolder, counter: number): Promise<void> =>
  writeDurably(
    join(path, WAL_FILE),
    `${JSON.stringify({ format: 1, name: basename(path), counter })}\n`,
  );

/** Null unless the folder at `held` is the one that was made as `path`. */
async function readCounter({ path }: WalFolder, held = path): Promise<number | null> {
  const file = join(held, WAL_FILE);
  const mark = decodeIfSound(WAL_MARK, (await readText(file)) ?? '', file);
  return mark?.name === basename(path) ? mark.counter : null;
}

export async function mountOf(path: string): Promise<string> {
  const real = await realpathOfWhatExists(path);
  const above = (await mountPoints()).filter((one) => `${real}/`.startsWith(`${one}/`));
  return above.sort((a, b) => b.length - a.length)[0] ?? '/';
}

const FAULTS = {
  unmounted: 'is on a disk that is not mounted',
  missing: 'is missing, or belongs to other data',
  older: 'is older than the data: its disk has gone back in time',
  newer: 'is newer than the data: their disk has gone back in time',
  short: 'lacks a segment that the server has written and still needs',
};
export type WalFault = keyof typeof FAULTS;

export async function faultOf(folder: WalFolder, counter: number): Promise<WalFault | null> {
  const found = await readCounter(folder);
  if (found === null)
    return (await mountOf(dirname(folder.path))) === folder.mount ? 'missing' : 'unmounted';
  return found < counter ? 'older' : found > counter + 1 ? 'newer' : null;
}

/** A disk that is not mounted is no evidence against the data. */
export const walError = ({ path, mount }: WalFolder, fault: WalFault): PgorbitError =>
  new PgorbitError(
    'volume-failed',
    `the WAL in ${path} ${FAULTS[fault]}`,
    fault === 'unmounted'
      ? {
          hint: `mount it on ${mount}; if it is lost, mount an empty one, or change \`wal\` in the manifest`,
        }
      : {
          ...BAD_DATA,
          hint: 'a member that can follow a primary is copied again; otherwise attach the right disk, or restore a backup',
        },
  );

/** For those who read another member's WAL. @throws if it may lack some */
export async function requireWholeWal(dir: string): Promise<void> {
  const place = await readPlace(dir);
  // A move that is under way has checked it, and may have deleted the former folder.
  if (place?.folder == null || place.next !== undefined) return;
  const fault = await faultOf(place.folder, place.counter);
  if (fault !== null && fault !== 'newer') throw walError(place.folder, fault);
}

/** Before a start or a rewind, which may discard the end of the WAL. */
export async function forgetReached(dir: string): Promise<void> {
  const place = await readPlace(dir);
  if (place?.reached === undefined) return;
  delete place.reached;
  await writePlace(dir, place);
}

/** Does nothing while the two counters disagree, so that the evidence stays. @returns that fault */
export async function raiseCounter(dir: string, reached?: string | null): Promise<WalFault | null> {
  const place = await readPlace(dir);
  if (place?.folder == null) return null;
  const fault = await faultOf(place.folder, place.counter);
  if (fault !== null) return fault;
  await writeCounter(place.folder, place.counter + 1);
  await writePlace(dir, { ...place, counter: place.counter + 1, ...(reached && { reached }) });
  return null;
}

/**
 * Deletes a folder only if it has its mark, or nothing but a reserve. The mark goes last, for the
 * next attempt.
 */
export async function removeWalFolder(folder: WalFolder | null | undefined): Promise<void> {
  if (folder == null) return;
  if ((await readCounter(folder)) !== null)
    await withHeld(folder.path, async (held) => {
      if ((await readCounter(folder, held)) === null) return;
      const names = (await readdir(held)).filter((name) => name !== WAL_FILE);
      for (const name of [...names, WAL_FILE]) await removeTree(join(held, name));
    });
  await rmdir(folder.path)
    .catch(() => removeWithReserve(folder.path))
    .catch(() => undefined);
}

/** An agent that has just seen the mark may create its reserve once more, after the listing. */
async function removeWithReserve(path: string): Promise<void> {
  await withHeld(path, async (held) => {
    if ((await readdir(held)).join('/') === RESERVE_FILE)
      await removeTree(join(held, RESERVE_FILE));
  });
  await rmdir(path);
}

/** For a member's folder that is being deleted. A damaged record or disk must not prevent that. */
export async function removeWalOf(dir: string): Promise<void> {
  const place = await readPlace(dir).catch(() => null);
  await Promise.allSettled(
    [place?.folder, place?.next, ...(place?.former ?? [])].map(removeWalFolder),
  );
}
