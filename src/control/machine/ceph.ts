/** What commands do with volumes on Ceph: they grow them, check them, and remove their images. */
import { readApplied } from '../../common/client/admin.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { ClusterFile } from '../../contract/home.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { setEntry } from '../../manifest/edit.ts';
import { formatSize } from '../../manifest/units.ts';
import { imageName, type CephPool } from '../../model/ceph.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { requireFencing } from '../../volume/ceph/fence.ts';
import { listImages, openImage } from '../../volume/ceph/image.ts';
import { requireMeansForCeph, requireSecretKey } from '../../volume/ceph/needs.ts';
import { destroyImage } from '../../volume/ceph/ownership.ts';
import { poolIsFull } from '../../volume/ceph/programs.ts';
import type { Finding } from './finding.ts';

const poolsOf = (spec: ClusterSpec | null): CephPool[] => [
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

/** Removes the cluster's images, also those of datanodes that have left. Adds to `kept` what stays. */
export async function destroyImages(
  { progress, signal }: Control,
  spec: ClusterSpec | null,
  { cluster, clusterId }: ClusterFile,
  kept: string[],
): Promise<void> {
  const keep = (what: string, error: unknown): void => {
    signal.throwIfAborted();
    if (!(error instanceof PgorbitError)) throw error;
    const later = '`pgorbit up --take-over` and another `pgorbit destroy` remove it later';
    kept.push(error.code === 'not-ours' ? error.message : `${what}: ${error.message}; ${later}`);
  };
  for (const pool of poolsOf(spec)) {
    const all = await listImages(pool, { signal }).catch((error: unknown) => {
      keep(`what the cluster has in the Ceph pool ${pool.pool}`, error);
      return null;
    });
    if (all === null) continue;
    // An interrupted run may have left only the register.
    const named = Object.keys(spec!.groups).map((group) => imageName(cluster, group));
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
