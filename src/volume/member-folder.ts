/**
 * A member's folder is created under a temporary name and renamed when it is complete. Before it is
 * deleted, it is renamed again. So a crash never leaves an incomplete folder under the member's
 * name, but only `.<name>.pgorbit-new` or `.<name>.pgorbit-gone`, which the next attempt deletes.
 * These names also show that pgorbit created a folder that has no marker yet.
 */
import { basename, dirname, join } from 'node:path';
import { rename } from '../system/paths/fs.ts';
import { errnoOf, PgorbitError } from '../system/errors.ts';
import { exists, syncFolder } from '../system/durable.ts';
import type { Driver } from './driver.ts';
import { readMarker, writeMarker } from './marker.ts';
import type { Marker } from '../contract/member-files.ts';
import { makePassable } from '../system/files.ts';
import { removeWalOf } from './wal-disk/marks.ts';

const temporaryName = (dir: string, what: 'new' | 'gone'): string =>
  join(dirname(dir), `.${basename(dir)}.pgorbit-${what}`);

/**
 * Calls `build` with a temporary name, writes the marker, and renames the result to `dir`.
 * @throws `unsafe` if `dir` exists.
 */
export async function buildFolder<T>(
  driver: Driver,
  dir: string,
  marker: Marker | undefined,
  build: (temporary: string) => Promise<T>,
): Promise<T> {
  await requireAbsent(dir);
  await makeParents(dirname(dir));
  const temporary = temporaryName(dir, 'new');
  await clearLeftover(driver, temporary);
  try {
    const result = await build(temporary);
    if (marker) await writeMarker(temporary, marker);
    await requireAbsent(dir);
    await rename(temporary, dir);
    await syncFolder(dirname(dir));
    return result;
  } catch (error) {
    // Report the original error. If the leftover cannot be deleted now, the next attempt deletes
    // it.
    await clearLeftover(driver, temporary).catch(() => undefined);
    throw fullError(error, dir);
  }
}

/**
 * Deletes a folder that has pgorbit's marker or is empty. A missing folder is not an error.
 * @throws `not-ours`
 */
export async function removeFolder(driver: Driver, dir: string): Promise<void> {
  await clearLeftover(driver, temporaryName(dir, 'new'));
  // An unfinished clone may still name its source's WAL, so only this name leads to a WAL folder.
  await removeWalOf(temporaryName(dir, 'gone'));
  await clearLeftover(driver, temporaryName(dir, 'gone'));
  if (!(await exists(dir))) return;
  await readMarker(dir);
  await rename(dir, temporaryName(dir, 'gone'));
  await syncFolder(dirname(dir));
  await removeWalOf(temporaryName(dir, 'gone'));
  await driver.deleteFolder(temporaryName(dir, 'gone'));
}

/** Renames a folder. @throws `unsafe` if `to` exists. */
export async function moveFolder(from: string, to: string): Promise<void> {
  await requireAbsent(to);
  await makeParents(dirname(to));
  await rename(from, to);
  await syncFolder(dirname(to));
  if (dirname(from) !== dirname(to)) await syncFolder(dirname(from));
}

/** Deletes the folder that an interrupted attempt left under a temporary name. */
async function clearLeftover(driver: Driver, temporary: string): Promise<void> {
  if (await exists(temporary)) await driver.deleteFolder(temporary);
}

async function requireAbsent(dir: string): Promise<void> {
  if (!(await exists(dir))) return;
  throw new PgorbitError('unsafe', `${dir} exists already and is not overwritten`, {
    hint: 'remove the member, or let pgorbit move its folder aside',
  });
}

/**
 * Creates the folders above a member's folder. PostgreSQL's account needs to pass through the new
 * ones.
 */
async function makeParents(dir: string): Promise<void> {
  const first = await makePassable(dir);
  if (first !== undefined) await syncFolder(dirname(first));
}

/**
 * If `path` is the leftover of an interrupted attempt, returns the member's folder that was being
 * created or deleted; otherwise null.
 */
export function folderOfLeftover(path: string): string | null {
  const name = /^\.(.+)\.pgorbit-(?:new|gone)$/.exec(basename(path))?.[1];
  return name === undefined ? null : join(dirname(path), name);
}

function fullError(error: unknown, dir: string): unknown {
  if (errnoOf(error) !== 'ENOSPC' && errnoOf(error) !== 'EDQUOT') return error;
  return new PgorbitError(
    'volume-full',
    `no space left on the volume while creating ${dir}; the incomplete folder was removed`,
    {
      hint: '`pgorbit volume grow`, `pgorbit volume reclaim`, or remove a member',
      cause: error,
    },
  );
}
