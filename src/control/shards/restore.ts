/** Finds the parts of a backup of a sharded cluster, and completes their restore. */
import { SystemFolder, systemsOf, type Whose } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import { preparedOn } from '../../sharding/recovery.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import type { StoredBackup } from '../backup/stored.ts';
import { withCluster } from '../cluster.ts';
import { Deadline, type Control } from '../control.ts';
import { reachShards } from './servers.ts';

/**
 * Returns the parts of a backup, the gtm's first; null if a single group is selected, or if the
 * selected backups are not those of one sharded cluster. Throws `no-such-backup`, `backup-damaged`.
 * @param wanted the label of the gtm's part, or `latest`
 */
export async function findSharded(
  { progress }: Control,
  store: Store,
  whose: Whose,
  wanted: string,
): Promise<StoredBackup[] | null> {
  if (whose.group !== undefined) return null;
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
    return null;
  const hint = `the backups of the whole cluster are: ${gtms.map(({ info }) => info.label).join(', ')}`;
  const gtm = gtms.findLast(({ info }) => wanted === 'latest' || info.label === wanted);
  if (gtm === undefined)
    throw new PgorbitError('no-such-backup', `there is no backup ${wanted} in ${store.where}`, {
      hint,
    });
  const { point, datanodes } = gtm.info.sharded!;
  const partOf = (group: string): StoredBackup => {
    const part = all.find(({ info }) => info.group === group && info.sharded?.point === point);
    if (part !== undefined) return part;
    throw new PgorbitError(
      'backup-damaged',
      `backup ${gtm.info.label} lacks the part of datanode ${group}`,
      { hint },
    );
  };
  return [gtm, ...datanodes.map(partOf)];
}

/** Waits until the agent has finished the transactions that were prepared at the restore point. */
export function awaitTransactions(
  control: Control,
  name: string,
  datanodes: readonly string[],
): Promise<void> {
  control.progress.step('finish distributed transactions');
  return withCluster(
    control,
    async (cluster) => {
      const servers = await reachShards(control, cluster);
      const deadline = new Deadline(control, 120_000);
      for (const node of datanodes)
        while ((await preparedOn(servers.primary(node))).length > 0)
          await deadline.rest(200, () => ({
            message: `the cluster has been restored, but ${node} still has prepared transactions`,
            hint: 'the agent keeps trying to finish them, and its log says why it cannot',
          }));
      control.progress.done();
    },
    name,
  );
}
