/**
 * Moves the WAL of a stopped server to another disk, or back into its data directory. The new place is
 * recorded first, and pg_wal itself then says which of the two counts.
 */
import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import type { WalFolder, WalPlace } from '../../contract/member-files.ts';
import type { Account } from '../../system/account.ts';
import { removeDurable, syncFolder } from '../../system/durable.ts';
import { errnoOf } from '../../system/errors.ts';
import { makePassable, syncTree } from '../../system/files.ts';
import { giveTo } from '../../system/os-user.ts';
import { mkdir } from '../../system/paths/fs.ts';
import { withOwn } from '../../system/paths/held.ts';
import { dataIn } from '../data-folder.ts';
import {
  mountOf,
  readPlace,
  removeWalFolder,
  WAL_FILE,
  walIn,
  writeCounter,
  writePlace,
} from './marks.ts';
import { lacksSegment, settleWal, switchWal } from './tasks.ts';

const NOT_MOVED: WalPlace = { format: 1, folder: null, counter: 0 };
const NO_FOLDER = new Set(['ENOENT', 'ENOTDIR']);

/** Completes a move that has replaced pg_wal, and otherwise takes it back. */
export async function settleMove(dir: string, account: Account): Promise<void> {
  const { next, ...place } = (await readPlace(dir)) ?? NOT_MOVED;
  if (next === undefined) return;
  const link = await account.run(settleWal, { data: await dataIn(dir, account) });
  const [folder, spare] = link === walIn(next) ? [next, place.folder] : [place.folder, next];
  // The disk of the spare one may be the reason for the move, or for its failure.
  const former = [...(place.former ?? []), ...(spare === null ? [] : [spare])];
  await writePlace(dir, { ...place, folder, former });
  await forgetFormer(dir, await removeFormer(spare === null ? [] : [spare]));
}

/** @returns the paths of those that are gone for good, which only a disk that works can show */
export async function removeFormer(folders: readonly WalFolder[]): Promise<string[]> {
  const remove = async (folder: WalFolder): Promise<boolean> => {
    const root = dirname(folder.path);
    if ((await mountOf(root)) !== folder.mount) return false;
    await removeWalFolder(folder);
    await syncFolder(root);
    return true;
  };
  const gone: string[] = [];
  for (const folder of folders)
    if (await remove(folder).catch((error: unknown) => NO_FOLDER.has(errnoOf(error) ?? '')))
      gone.push(folder.path);
  return gone;
}

/** @param gone a result of removeFormer() */
export async function forgetFormer(dir: string, gone: readonly string[]): Promise<void> {
  const found = await readPlace(dir);
  if (found === null) return;
  const { former: before = [], ...place } = found;
  const former = before.filter(({ path }) => !gone.includes(path));
  if (former.length > 0) return writePlace(dir, { ...place, former });
  return place.folder === null && place.next === undefined
    ? disownWal(dir)
    : writePlace(dir, place);
}

/** @param to the folder of the manifest and a name for people; null for the data directory */
export async function moveWal(
  dir: string,
  account: Account,
  to: { root: string; name: string } | null,
): Promise<void> {
  const place = (await readPlace(dir)) ?? NOT_MOVED;
  const next: WalFolder | null = to && {
    path: join(to.root, `${to.name}-${randomBytes(6).toString('hex')}`),
    mount: await mountOf(to.root),
  };
  await writePlace(dir, { ...place, next });
  try {
    if (next !== null) {
      // New folders above it have to be durable, too.
      const first = await makePassable(next.path);
      await writeCounter(next, place.counter);
      await withOwn(next.path, async (held) => {
        await mkdir(join(held, 'pg_wal'), { mode: 0o700 });
        await giveTo(join(held, 'pg_wal'), account.user);
      });
      await syncFolder(next.path);
      await (first === next.path ? syncFolder : syncTree)(to!.root);
    }
    await account.run(switchWal, { data: await dataIn(dir, account), to: walIn(next) });
  } finally {
    await settleMove(dir, account);
  }
}

/** Whether the WAL of a stopped server has lost a segment since the counter was last raised. */
export async function isCutShort(dir: string, account: Account): Promise<boolean> {
  const reached = (await readPlace(dir))?.reached;
  if (reached === undefined) return false;
  return account.run(lacksSegment, { data: await dataIn(dir, account), reached });
}

/** After this, the deletion of the member's folder leaves the WAL folder alone. */
export const disownWal = (dir: string): Promise<void> => removeDurable(join(dir, WAL_FILE));
