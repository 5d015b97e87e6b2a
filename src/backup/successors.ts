/** Follows the lock-outs of `promote --take-over` to the clusters that have replaced a lost one. */
import type { Owner } from '../contract/backups.ts';
import { ifCode } from '../system/errors.ts';
import { readComplete } from './archive/complete.ts';
import { readDescriptions } from './holdings.ts';
import { ifDamaged } from './info.ts';
import { readOwner } from './owner.ts';
import { SystemFolder } from './repository.ts';
import type { Store } from './store.ts';
import { lastIdentifier, relativesOf } from './succession.ts';

/** Times are in milliseconds since 1970. */
export interface Successor {
  cluster: string;
  /** When it took the place of the one before it; null if that is not recorded. */
  since: number | null;
  /** Up to when its commits are archived. */
  archivedTo: number | null;
  /** Its newest backup, and the repository that has it. */
  backup: { at: number; where: string } | null;
}

/**
 * From the first successor to the last. A repository that was away during a take-over lacks its
 * lock-out, so each of `stores` is asked about each cluster.
 */
export async function successorsOf(
  stores: readonly Store[],
  { name }: SystemFolder,
  group: string,
): Promise<Successor[]> {
  const found: Successor[] = [];
  const seen = new Set([name]);
  for (let folders = await foldersOf(stores, name); ;) {
    const closed = await closedAmong(folders);
    if (closed === null) return found;
    // The promoted member keeps its group's name and its system identifier.
    const next = `${closed.successor}-${group}-${closed.identifier}`;
    if (seen.has(next)) return found;
    seen.add(next);
    folders = await foldersOf(stores, next);
    const since = closed.lockOut === undefined ? null : Date.parse(closed.lockOut.at);
    found.push({ cluster: closed.successor, since, ...(await holdingsOf(folders)) });
  }
}

/** The folders of this name, and those of the same group with other major versions. */
async function foldersOf(stores: readonly Store[], name: string): Promise<SystemFolder[]> {
  const folders: SystemFolder[] = [];
  for (const store of stores) {
    const system = new SystemFolder(store, name);
    folders.push(system, ...(await relativesOf(system).catch(ifDamaged([]))));
  }
  return folders;
}

/** `identifier` is that of the system which the cluster had when it was lost. */
async function closedAmong(
  folders: readonly SystemFolder[],
): Promise<(Pick<Owner, 'lockOut'> & { successor: string; identifier: string }) | null> {
  for (const system of folders) {
    const owner = await readOwner(system).catch(ifDamaged(null));
    if (owner?.successor !== undefined)
      return { ...owner, successor: owner.successor, identifier: await lastIdentifier(system) };
  }
  return null;
}

async function holdingsOf(
  folders: readonly SystemFolder[],
): Promise<Pick<Successor, 'archivedTo' | 'backup'>> {
  let [archivedTo, backup]: [Successor['archivedTo'], Successor['backup']] = [null, null];
  for (const system of folders) {
    const complete = await readComplete(system).catch(
      ifCode(null, 'backup-damaged', 'state-corrupt'),
    );
    if (complete !== null && complete.at > (archivedTo ?? 0)) archivedTo = complete.at;
    for (const { stoppedAt } of (await readDescriptions(system)).infos)
      if (Date.parse(stoppedAt) > (backup?.at ?? 0))
        backup = { at: Date.parse(stoppedAt), where: system.store.where };
  }
  return { archivedTo, backup };
}
