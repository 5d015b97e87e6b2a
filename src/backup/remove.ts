/** Removes old backups, and the archived WAL that no remaining backup needs. */
import { PgorbitError } from '../system/errors.ts';
import { type Needed, choosePruned, chooseUnneeded, dependentsOf } from './prune.ts';
import type { SystemFolder } from './repository.ts';
import type { BackupInfo } from '../contract/backups.ts';

export interface Removed {
  backups: string[];
  segments: string[];
  /** Old backups that were not removed, because newer backups build on them. */
  needed: Needed[];
}

/**
 * Removes all backups except the newest `keep` (at least 1) and the ones on which those build.
 * Throws PgorbitError `locked`, `usage`, `backup-damaged`.
 */
export async function pruneBackups(system: SystemFolder, keep: number): Promise<Removed> {
  if (!Number.isInteger(keep) || keep < 1)
    throw new PgorbitError('usage', 'at least one backup has to be kept', {
      hint: 'to remove all of them, name each: `pgorbit backup rm BACKUP`',
    });
  return remove(system, async (labels) => {
    const infos: BackupInfo[] = [];
    for (const label of labels) infos.push(await system.info(label));
    const { gone, needed } = choosePruned(infos, keep);
    return { gone: gone.map(({ label }) => label), needed };
  });
}

/**
 * Removes one backup. Throws PgorbitError `no-such-backup`, `locked`, and `unsafe` if other backups
 * build on it.
 */
export async function removeBackup(system: SystemFolder, label: string): Promise<Removed> {
  return remove(system, async (labels) => {
    if (!labels.includes(label))
      throw new PgorbitError('no-such-backup', `there is no backup ${label} in ${system.path()}`, {
        hint: '`pgorbit backup ls` lists the backups',
      });
    // A backup with a damaged backup.json can't be restored anyway, so it does not prevent the
    // removal of its parent.
    const infos = (await Promise.all(labels.map((one) => readable(system, one)))).filter(
      (info) => info !== null,
    );
    const dependents = dependentsOf(infos, label);
    if (dependents.length > 0)
      throw new PgorbitError(
        'unsafe',
        `${label} is needed: ${dependents.join(', ')} ${dependents.length === 1 ? 'builds' : 'build'} on it`,
        { hint: `remove ${dependents.toReversed().join(', then ')} first` },
      );
    return { gone: [label], needed: [] };
  });
}

async function remove(
  system: SystemFolder,
  choose: (labels: string[]) => Promise<{ gone: string[]; needed: Needed[] }>,
): Promise<Removed> {
  const held = await system.lock('`pgorbit backup rm`');
  try {
    const { gone, needed } = await choose(await system.labels());
    // The newest backup is removed first. If the removal is interrupted, every remaining backup
    // still has the one on which it builds.
    for (const label of gone.toReversed()) {
      held.lost.throwIfAborted();
      await system.remove(label);
    }
    const segments = await unneeded(system);
    for (const name of segments) {
      held.lost.throwIfAborted();
      await system.store.delete(system.key('wal', name));
      await system.store.delete(system.key('sums', name));
    }
    return { backups: gone, segments, needed };
  } finally {
    await held.release();
  }
}

/**
 * Archived segments that no backup needs. None if the description of a backup is damaged, because
 * it is unknown which WAL that backup needs.
 */
async function unneeded(system: SystemFolder): Promise<string[]> {
  const kept: BackupInfo[] = [];
  for (const label of await system.labels()) {
    const info = await readable(system, label);
    if (info === null) return [];
    kept.push(info);
  }
  return chooseUnneeded(await system.archived(), kept);
}

async function readable(system: SystemFolder, label: string): Promise<BackupInfo | null> {
  try {
    return await system.info(label);
  } catch (error) {
    if (error instanceof PgorbitError && error.code === 'backup-damaged') return null;
    throw error;
  }
}
