/**
 * The file admin/restoring.json marks a cluster that is being restored. The cluster can't have been
 * used before its manifest is in force, so the remains of an interrupted restore can be removed
 * safely.
 */
import { join } from 'node:path';
import { rm } from '../../system/paths/fs.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir } from '../../system/home.ts';
import { readApplied, readCluster } from '../../common/client/admin.ts';
import type { Control } from '../../common/control.ts';
import { destroyCluster } from '../machine/destroy.ts';
import { readText, writeJson, writeWhole } from '../../common/client/files.ts';
import { withLock } from '../change/lock.ts';

const fileOf = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'restoring.json');

export const markRestoring = (home: string, cluster: string, backup: string): Promise<void> =>
  writeJson(fileOf(home, cluster), { backup, since: new Date().toISOString() });

/** Deletes restoring.json. */
export const forgetRestoring = (home: string, cluster: string): Promise<void> =>
  rm(fileOf(home, cluster), { force: true });

const sourcesFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'restored-from');

/** Records the folders of a repository from which the cluster is restored, one name in each line. */
export const noteSources = (
  home: string,
  cluster: string,
  systems: SystemFolder[],
): Promise<void> =>
  writeWhole(sourcesFile(home, cluster), systems.map(({ name }) => `${name}\n`).join(''));

export const isCopyOf = async (
  home: string,
  cluster: string,
  system: SystemFolder,
): Promise<boolean> =>
  (await readText(sourcesFile(home, cluster)))?.split('\n').includes(system.name) === true;

/** Returns whether a restore of the cluster was started but not completed. */
export async function isHalfRestored(home: string, cluster: string): Promise<boolean> {
  return (
    (await readText(fileOf(home, cluster))) !== null &&
    ((await readApplied(home, cluster))?.spec ?? null) === null
  );
}

/**
 * Removes the remains of an interrupted restore before a new one. Throws `unsafe` if a complete
 * cluster of that name exists.
 */
export async function makeWay(control: Control, cluster: string): Promise<void> {
  if ((await readCluster(control.home, cluster)) === null) return;
  if (!(await isHalfRestored(control.home, cluster))) {
    throw new PgorbitError('unsafe', `there is a cluster ${cluster} already`, {
      hint: 'choose another name or another PGORBIT_HOME; only --in-place restores into an existing cluster. If an interrupted restore has made it, `pgorbit up` continues',
    });
  }
  await clearHalfRestored(control, cluster);
  control.progress.note(
    `an earlier restore of cluster ${cluster} was interrupted: its files were removed`,
  );
}

/**
 * Removes the remains of an interrupted restore. Throws `locked` while another process is changing
 * the cluster.
 */
export async function clearHalfRestored(control: Control, cluster: string): Promise<void> {
  const { home } = control;
  await withLock(home, cluster, 'restore', async () => {
    if (!(await isHalfRestored(home, cluster))) return;
    if ((await readCluster(home, cluster)) === null) await forgetRestoring(home, cluster);
    else await destroyCluster(control, cluster);
  });
}
