import { gtmsOf } from '../../decide/cluster/shards.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { citusDatabases, registeredIn } from '../../sharding/citus/membership.ts';
import { within } from '../../sharding/servers.ts';
import type { Cluster } from '../cluster.ts';
import type { Control, Deadline } from '../control.ts';
import { reachShards } from './servers.ts';

/** Waits until the agents have added all datanodes to Citus, in every database. */
export async function awaitCitus(
  control: Control,
  cluster: Cluster,
  spec: ClusterSpec,
  deadline: Deadline,
): Promise<void> {
  for (const { name, sharding } of gtmsOf(spec).filter(({ usesCitus }) => usesCitus)) {
    control.progress.step('wait until Citus knows every datanode');
    const gtm = (await reachShards(control, cluster)).primary(name);
    for (const { name: database } of await citusDatabases(gtm))
      await within(gtm(database), async (sql) => {
        for (const node of sharding.datanodes)
          while (!(await registeredIn(sql)).includes(node))
            await deadline.rest(200, () => ({
              message: `Citus does not know datanode ${node} in database ${database} yet`,
              hint: 'the agents keep trying, and `pgorbit events` shows why they have failed',
            }));
      });
    control.progress.done();
  }
}
