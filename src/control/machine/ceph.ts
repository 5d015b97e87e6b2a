/** What commands do with volumes on Ceph: they grow and check them, and create and remove their images. */
import { dirname, join } from 'node:path';
import { readApplied, readCluster, readMade } from '../../common/client/admin.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { ClusterFile } from '../../contract/home.ts';
import { placeIn } from '../../common/storage.ts';
import { volumeNamed, volumesOf } from '../../contract/volumes.ts';
import { setEntry } from '../../manifest/edit.ts';
import { formatSize } from '../../manifest/units.ts';
import { deviceSize, imageName, type CephPool } from '../../model/ceph.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { requireFencing } from '../../volume/ceph/fence.ts';
import { listImages, openImage } from '../../volume/ceph/image.ts';
import { requireMeansForCeph, requireSecretKey } from '../../volume/ceph/needs.ts';
import { mountForCommand } from '../../volume/ceph/for-command.ts';
import { destroyImage } from '../../volume/ceph/ownership.ts';
import { poolIsFull } from '../../volume/ceph/programs.ts';
import { attachmentOf } from '../../volume/network/attachment.ts';
import type { Finding } from './finding.ts';

export const poolsOf = (spec: ClusterSpec | null): CephPool[] => [
  ...new Map(
    volumesOf(spec).flatMap(({ ceph }) => (ceph ? [[JSON.stringify(ceph), ceph] as const] : [])),
  ).values(),
];

/**
 * Sets `size` in the manifest, which restarts the members one at a time.
 * @param wanted the name or the path of a volume
 * @returns null if the cluster has no such volume on Ceph
 */
export async function growOnCeph(
  control: Control,
  wanted: string,
  size: number,
): Promise<{ volume: string; size: number } | null> {
  const document = await withCluster(control, (cluster) => cluster.document()).catch(
    (error: unknown) => {
      if (error instanceof PgorbitError) return null;
      throw error;
    },
  );
  const volume = volumesOf(document?.spec).find(
    ({ ceph, name, path }) => ceph !== undefined && [name, path].includes(wanted),
  );
  if (document === null || volume === undefined) return null;
  const { applyManifest } = await import('../change/change.ts');
  const { parseManifest } = await import('../change/manifest.ts');
  const { source = null, baseDir = control.cwd } =
    (await readApplied(control.home, document.spec.cluster)) ?? {};
  const text = setEntry(document.manifest, ['volumes', volume.name], 'size', formatSize(size));
  const manifest = parseManifest({ text, shown: 'the manifest', edited: true, source, baseDir });
  await applyManifest(control, manifest, { command: 'volume grow' });
  return { volume: volume.name, size };
}

/**
 * Mounts the images of a new cluster, each where its primary is going to.
 * @param areNew whether they are created. Otherwise the cluster has taken them over.
 * @returns the data directory of each group
 */
export async function mountImages(
  { home, progress, signal }: Control,
  { spec, clusterId, areNew }: { spec: ClusterSpec; clusterId: string; areNew: boolean },
  mounts: AsyncDisposableStack,
): Promise<Map<string, string>> {
  const mounted = new Map<string, string>();
  const { agents } = (await readCluster(home, spec.cluster))!;
  for (const group of Object.values(spec.groups)) {
    const volume = volumeNamed(spec, group.volume);
    if (volume?.kind !== 'ceph') continue;
    const primary = Object.values(group.members).find(({ role }) => role === 'primary')!;
    // `destroy` finds only the attachments of this machine's hosts.
    const { host } = agents.find((one) => one.host === primary.host) ?? agents[0]!;
    const { dir, dataDir, logFile } = placeIn(home, clusterId, spec, group, { ...primary, host });
    const target = {
      folder: attachmentOf(dir),
      pool: volume.ceph,
      image: imageName(spec.cluster, group.name),
      logFile: join(dirname(logFile), 'image.log'),
      user: await postgresOsUser(),
    };
    progress.step(`${areNew ? 'create' : 'read'} the image ${volume.ceph.pool}/${target.image}`);
    const size = areNew ? deviceSize(volume.size, 0) : null;
    await mountForCommand(target, { clusterId, size }, mounts, signal);
    mounted.set(group.name, dataDir);
  }
  return mounted;
}

/** Removes the cluster's images, also those of datanodes that have left. Adds to `kept` what stays. */
export async function destroyImages(
  { home, progress, signal }: Control,
  spec: ClusterSpec | null,
  { cluster, clusterId }: ClusterFile,
  kept: string[],
): Promise<void> {
  const keep = (what: string, error: unknown): void => {
    signal.throwIfAborted();
    if (!(error instanceof PgorbitError)) throw error;
    const later =
      error.code === 'volume-full'
        ? '`rbd snap purge` and `rbd rm` remove it when the pool has some room'
        : '`pgorbit up --take-over` and another `pgorbit destroy` remove it later';
    kept.push(error.code === 'not-ours' ? error.message : `${what}: ${error.message}; ${later}`);
  };
  // A restore creates its images before the manifest is in force.
  const { pools = [] } = await readMade(home, cluster);
  for (const pool of spec === null ? pools : poolsOf(spec)) {
    const all = await listImages(pool, { signal }).catch((error: unknown) => {
      keep(`what the cluster has in the Ceph pool ${pool.pool}`, error);
      return null;
    });
    if (all === null) continue;
    // An interrupted run may have left only the register.
    const named = Object.keys(spec?.groups ?? {}).map((group) => imageName(cluster, group));
    const found = all.filter((name) => name.startsWith(imageName(cluster, '')));
    for (const name of new Set([...named, ...found])) {
      const image = openImage(pool, name, signal);
      if (found.includes(name)) progress.step(`remove the image ${image.name}`);
      await destroyImage(image, clusterId, signal).catch((error: unknown) =>
        keep(`the image ${image.name}`, error),
      );
    }
  }
}

/** The check of `pgorbit doctor`. It throws what keeps this machine from using a pool. */
export async function checkCeph(specs: readonly ClusterSpec[]): Promise<Omit<Finding, 'what'>> {
  const pools = specs.flatMap(poolsOf);
  let warning: Omit<Finding, 'what'> | null = null;
  for (const pool of pools) {
    const postgres = await postgresOsUser();
    await requireMeansForCeph(pool, postgres);
    await requireSecretKey(pool, postgres);
    await listImages(pool);
    const { isFull, minSize } = await openImage(pool, '').osdMap();
    if (isFull) throw poolIsFull(pool.pool);
    await requireFencing(openImage(pool, ''));
    if (minSize < 2)
      warning ??= {
        state: 'warn',
        found: `the pool ${pool.pool} accepts writes with one copy, so the loss of one OSD can lose commits`,
        mend: `ceph osd pool set ${pool.pool} size 3; ceph osd pool set ${pool.pool} min_size 2`,
      };
  }
  const names = [...new Set(pools.map(({ pool }) => pool))].join(', ');
  const found =
    names === '' ? 'no cluster here uses it' : `the key may use ${names}, and may fence`;
  return warning ?? { state: 'ok', found };
}
