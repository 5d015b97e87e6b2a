/** Implements `pgorbit backup` and `POST /v1/backup`. */
import { away } from '../../backup/folder-store.ts';
import { isS3 } from '../../backup/s3/settings.ts';
import { hasCode } from '../../system/errors.ts';
import { chooseClientGroup } from '../../decide/cluster/names.ts';
import { chooseGtm } from '../../decide/cluster/shards.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { takeSharded } from './sharded.ts';
import { archiveAt, placeOf, repositoryOf, type RepositoryOptions } from '../repository.ts';
import type { StoredBackup } from '../stored.ts';
import { takeOf, type TakeRequest } from './take.ts';
import { admit } from '../../decide/operation/admit.ts';
import { runningAt } from '../../decide/operation/running.ts';

/** Where and how a backup is stored. The manifest has the defaults for its own repository. */
export interface DestinationOptions extends RepositoryOptions {
  repo?: string | undefined;
  /** The level of compression, or null for none. */
  zstd?: number | null | undefined;
  bundle?: boolean | undefined;
  /** Allows the manifest's repository to be created again. */
  newRepository?: boolean | undefined;
}

/** Backs up one group, or all groups of a sharded cluster. Returns one backup for each group. */
export async function backUp(
  control: Control,
  cluster: ClusterState,
  repository: DestinationOptions,
  request: Omit<TakeRequest, 'store' | 'bundling'>,
): Promise<StoredBackup[]> {
  const { spec } = await cluster.document();
  admit('backup', runningAt(await cluster.status()));
  const meant = chooseClientGroup(Object.values(spec.groups), request.group);
  const { where } = await placeOf(control, {
    named: repository.repo,
    group: request.group,
    spec: async () => spec,
  });
  const archive = archiveAt(spec, where, control.cwd, meant.name);
  const { keyFile = null, ...packing } = archive?.packing ?? { zstd: null, bundle: false };
  const { zstd = packing.zstd, bundle = packing.bundle } = repository;
  // The archiver has created its folder. If that is empty now, its file system is not mounted.
  const make = archive === undefined || isS3(where) || repository.newRepository === true;
  const options = { ...repository, keyFile: repository.keyFile ?? keyFile ?? undefined };
  const store = await repositoryOf(control, where, options, make).catch((error: unknown) => {
    throw !make && hasCode(error, 'no-such-backup')
      ? away(where, '; if it is lost for good, `pgorbit backup --new-repository` begins a new one')
      : error;
  });
  const isBundled = bundle || zstd !== null || store.encryption !== undefined;
  const whole = { ...request, store, bundling: isBundled ? { zstd } : null };
  return meant.sharding === undefined
    ? [await takeOf(control, cluster, whole)]
    : takeSharded(control, cluster, chooseGtm(spec, meant.name), whole);
}
