/**
 * Finds backups of a sharded cluster. Such a backup consists of parts: one backup of
 * the gtm and one of each datanode. The label of the gtm's part identifies the whole backup.
 */
import { SystemFolder, systemsOf, type Whose } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import { chooseInSuccession } from '../../backup/succession.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { labelOf, openSelected, type StoredBackup, type StoredOptions } from '../stored.ts';
import type { Control } from '../../common/control.ts';

export type Parts = [gtm: StoredBackup, ...datanodes: StoredBackup[]];

/**
 * Returns the sharded backups, oldest first, each with its existing parts. The list is empty if a
 * single group is selected, or if the selected backups are not those of one sharded cluster.
 */
async function listSharded({ progress }: Control, store: Store, whose: Whose): Promise<Parts[]> {
  if (whose.group !== undefined) return [];
  const systems = await SystemFolder.all(store);
  const selected = await systemsOf(systems, whose);
  const all: StoredBackup[] = [];
  for (const system of systems.length > 1 ? systems : [])
    for (const label of await system.labels())
      try {
        all.push({ system, info: await system.info(label) });
      } catch (error) {
        if (errnoOf(error) !== 'backup-damaged') throw error;
        if (selected.includes(system)) progress.warn((error as Error).message);
      }
  const meant = all.filter(({ system }) => selected.includes(system));
  const gtms = meant.filter(({ info }) => info.sharded?.gtm === info.group);
  if (
    new Set(gtms.map(({ system }) => system)).size !== 1 ||
    new Set(meant.map(({ info }) => info.cluster)).size > 1
  )
    return [];
  return gtms.map((gtm) => [
    gtm,
    ...all.filter((one) => one !== gtm && one.info.sharded?.point === gtm.info.sharded!.point),
  ]);
}

/**
 * Returns all parts of a backup, or null if listSharded() finds no backups. Throws `no-such-backup`,
 * `backup-damaged`.
 * @param wanted a label, or `latest`
 */
export async function findSharded(
  control: Control,
  store: Store,
  whose: Whose,
  wanted: string,
): Promise<Parts | null> {
  const all = await listSharded(control, store, whose);
  if (all.length === 0) return null;
  const hint = `the backups of the whole cluster are: ${all.map(([{ info }]) => info.label).join(', ')}`;
  const [gtm, ...parts] =
    all.findLast(([{ info }]) => wanted === 'latest' || info.label === wanted) ?? [];
  if (gtm === undefined)
    throw new PgorbitError('no-such-backup', `there is no backup ${wanted} in ${store.where}`, {
      hint,
    });
  const partOf = (group: string): StoredBackup => {
    const part = parts.find(({ info }) => info.group === group);
    if (part !== undefined) return part;
    throw new PgorbitError(
      'backup-damaged',
      `backup ${gtm.info.label} lacks the part of datanode ${group}`,
      { hint },
    );
  };
  return [gtm, ...gtm.info.sharded!.datanodes.map(partOf)];
}

/** Finds a backup. For a sharded cluster, returns the gtm's part and the datanodes' parts. */
export async function findBackup(
  control: Control,
  options: StoredOptions,
  wanted: string,
): Promise<{ system: SystemFolder; label: string; datanodes: StoredBackup[] }> {
  const { store, whose } = await openSelected(control, options);
  const [gtm, ...datanodes] = (await findSharded(control, store, whose, wanted)) ?? [];
  const system = gtm?.system ?? (await chooseInSuccession(store, whose, wanted));
  return { system, label: gtm?.info.label ?? (await labelOf(system, wanted)), datanodes };
}

/** The database system whose backups are meant; for a sharded cluster, that of the gtm. */
export async function findSystem(
  control: Control,
  options: StoredOptions,
  label?: string,
): Promise<SystemFolder> {
  const { store, whose } = await openSelected(control, options);
  const [first] = await listSharded(control, store, whose);
  return first?.[0].system ?? chooseInSuccession(store, whose, label);
}
