/**
 * Creates and deletes the data directory `data` in a member's folder. That folder, with pgorbit's
 * own files (marker.ts, lock.ts, fencemark.ts), belongs to the agent's account: PostgreSQL's
 * account can neither change these files nor replace `data`. The contents of `data` belong to
 * PostgreSQL's account, and only that account reads or writes them.
 */
import { removeTree } from '../system/files.ts';
import { basename, join } from 'node:path';
import { chmod, lstat, mkdir, readdir, rm, rmdir, unlink } from '../system/paths/fs.ts';
import type { Account } from '../system/account.ts';
import { bulkIfLarge } from '../system/many-files.ts';
import { exists, syncFolder } from '../system/durable.ts';
import { reach } from '../system/reach.ts';
import { isOwnEntry } from './exclusion.ts';
import { dropSourcesOwn, emptyData, lookAtTablespaces } from './folder-tasks.ts';
import { MARKER_FILE, withMemberFolder } from './marker.ts';
import { giveTo } from '../system/os-user.ts';

const DATA = 'data';

/** The path of the data directory in `dir`, in the form in which its account can access it. */
export const dataIn = (dir: string, account: Account): Promise<string> =>
  reach(join(dir, DATA), account.user);

/** Creates an empty data directory in `dir` unless there is one. */
export async function makeData(dir: string, { user }: Account): Promise<void> {
  await withMemberFolder(dir, async (held) => {
    const path = join(held, DATA);
    if (await exists(path)) return;
    await mkdir(path, { mode: 0o700 });
    await chmod(path, 0o700);
    await giveTo(path, user);
  });
}

/**
 * Deletes a member's folder. PostgreSQL's account empties its own data directory. The marker goes
 * last, so that the next attempt still knows an interrupted one's folder.
 */
export async function deleteMemberFolder(dir: string, account: Account): Promise<void> {
  const found = await lstat(dir);
  if (!found.isDirectory() || (found.uid === account.user?.uid && found.uid !== 0))
    return removeTree(dir);
  await withMemberFolder(dir, async (held) => {
    for (const entry of await readdir(held, { withFileTypes: true })) {
      const path = join(held, entry.name);
      if (entry.name === MARKER_FILE) continue;
      if (!entry.isDirectory()) await unlink(path);
      // An interrupted restore leaves folders that it has not given to PostgreSQL's account.
      else if (await isOwnWork(path)) await removeTree(path);
      else {
        if (entry.name === DATA) {
          const data = await dataIn(dir, account);
          await account.run(await bulkIfLarge(account, emptyData, data), { data });
        }
        await rmdir(path);
      }
    }
    await rm(join(held, MARKER_FILE), { force: true });
  });
  await rmdir(dir);
}

const RESTORE_FOLDERS = new Set([DATA, `${DATA}.fetched`, 'restore']);

const isOwnWork = async (path: string): Promise<boolean> =>
  RESTORE_FOLDERS.has(basename(path)) && (await lstat(path)).uid === process.getuid?.();

/**
 * Deletes what concerns only the source from an atomic clone of a member's folder, except the marker.
 * @returns the tablespaces that are links, and so were not cloned
 */
export async function disownClone(dir: string, account: Account): Promise<string[]> {
  await withMemberFolder(dir, async (held) => {
    for (const name of await readdir(held))
      if (isOwnEntry(name) && name !== MARKER_FILE) await rm(join(held, name), { force: true });
  });
  await syncFolder(dir);
  return account.run(dropSourcesOwn, { data: await dataIn(dir, account) });
}

/** Whether the data directory in `dir` has tablespaces elsewhere. */
export const hasLinkedTablespaces = async (dir: string, account: Account): Promise<boolean> =>
  account.run(lookAtTablespaces, { data: await dataIn(dir, account) });
