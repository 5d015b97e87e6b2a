/**
 * Creates and deletes the data directory `data` in a member's folder. That folder, with pgorbit's
 * own files (marker.ts, lock.ts, fencemark.ts), belongs to the agent's account: PostgreSQL's
 * account can neither change these files nor replace `data`. The contents of `data` belong to
 * PostgreSQL's account, and only that account reads or writes them.
 */
import { removeTree } from '../system/files.ts';
import { constants } from 'node:fs';
import { chmod, chown, lstat, mkdir, open, readdir, rm, rmdir, unlink } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { Account } from '../system/account.ts';
import { syncFolder } from '../system/durable.ts';
import { errnoOf } from '../system/errors.ts';
import { reach } from '../system/reach.ts';
import { isOwnEntry } from './exclusion.ts';
import { dropSourcesOwn, emptyData } from './folder-tasks.ts';
import { MARKER_FILE } from './marker.ts';

const DATA = 'data';

/** The path of the data directory in `dir`, in the form in which its account can access it. */
export const dataIn = (dir: string, account: Account): Promise<string> =>
  reach(join(dir, DATA), account.user);

/** Creates an empty data directory in `dir` unless there is one. */
export async function makeData(dir: string, { user }: Account): Promise<void> {
  const path = join(dir, DATA);
  try {
    await mkdir(path, { mode: 0o700 });
  } catch (error) {
    if (errnoOf(error) === 'EEXIST') return;
    throw error;
  }
  await chmod(path, 0o700);
  if (user !== null) await chown(path, user.uid, user.gid);
}

/**
 * Deletes a member's folder. PostgreSQL's account empties its own data directory. The rest is
 * removed entry by entry: in a recursive removal by root, PostgreSQL's account could replace a
 * folder by a symbolic link and so have other files deleted. If that account owns the folder above,
 * `dir` itself may be a link, or become one. So root deletes only through a handle.
 */
export async function deleteMemberFolder(dir: string, account: Account): Promise<void> {
  if (!(await lstat(dir)).isDirectory()) return unlink(dir);
  const handle = await open(dir, constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    const held = process.getuid?.() === 0 ? `/proc/${process.pid}/fd/${handle.fd}` : dir;
    for (const entry of await readdir(held, { withFileTypes: true })) {
      const path = join(held, entry.name);
      if (!entry.isDirectory()) await unlink(path);
      // An interrupted restore leaves folders that it has not given to PostgreSQL's account.
      else if (await isOwnWork(path)) await removeTree(path);
      else {
        if (entry.name === DATA) await account.run(emptyData, { data: await dataIn(dir, account) });
        await rmdir(path);
      }
    }
  } finally {
    await handle.close();
  }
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
  for (const name of await readdir(dir))
    if (isOwnEntry(name) && name !== MARKER_FILE) await rm(join(dir, name), { force: true });
  await syncFolder(dir);
  return account.run(dropSourcesOwn, { data: await dataIn(dir, account) });
}
