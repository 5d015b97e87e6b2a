/** Implements `pgorbit backup` and `POST /v1/backup`. */
import { chooseClientGroup } from '../../decide/cluster/names.ts';
import { chooseGtm } from '../../decide/cluster/shards.ts';
import type { ClusterState } from '../cluster.ts';
import type { Control } from '../control.ts';
import { takeSharded } from '../shards/backup.ts';
import { placeOf, repositoryOf, type RepositoryOptions } from './repository.ts';
import type { StoredBackup } from './stored.ts';
import { takeOf, type TakeRequest } from './take.ts';

/** Backs up one group, or all groups of a sharded cluster. Returns one backup for each group. */
export async function backUp(
  control: Control,
  cluster: ClusterState,
  repository: RepositoryOptions & { to?: string | undefined },
  request: Omit<TakeRequest, 'store'>,
): Promise<StoredBackup[]> {
  const { spec } = await cluster.document();
  const meant = chooseClientGroup(Object.values(spec.groups), request.group);
  const { where } = await placeOf(control, {
    option: '--to',
    named: repository.to,
    group: request.group,
    spec: async () => spec,
  });
  const store = await repositoryOf(control, '--to', where, repository, true);
  return meant.sharding === undefined
    ? [await takeOf(control, cluster, { ...request, store })]
    : takeSharded(control, cluster, chooseGtm(spec, meant.name), { ...request, store });
}
