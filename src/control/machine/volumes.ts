/** Manages the volumes of a cluster on this machine: folders, and image files on loop devices. */
import { postgresAccount } from '../../system/account.ts';
import { isDeepStrictEqual } from 'node:util';
import { lstat, mkdir } from '../../system/paths/fs.ts';
import type { ClusterSpec, VolumeSpec } from '../../model/spec.ts';
import { createImage, growImage, notAnImage } from '../../volume/image.ts';
import { imageFileOf, type ImageFs, readImageRecord } from '../../volume/image-record.ts';
import { checkImage, checkMounted, type CheckReport } from '../../volume/check.ts';
import { openVolume } from '../../volume/volume.ts';
import type { VolumeStatus } from '../../model/api.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { PgorbitError } from '../../system/errors.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { runOperation } from '../operate/operate.ts';
import { formatBytes } from '../../common/units.ts';
import { readMade, writeMade } from '../../common/client/admin.ts';
import { type Control, Deadline } from '../../common/control.ts';
import type { DemoVolume } from '../change/demo.ts';
import { imageFsHere } from '../../volume/image-fs.ts';
import { volumesHere } from '../../common/storage.ts';
import type { ImageRecord } from '../../contract/member-files.ts';
import { requireRelease } from '../../contract/release.ts';
import { poolsOf } from './ceph.ts';
import { awaitReclones } from '../observe/reclones.ts';

/** Measuring a large volume takes long, because the extents of every file are read. */
const MEASURE_MS = 600_000;
/** A check reads the whole volume. */
const CHECK_MS = 24 * 3_600_000;
/** The time to clone one replica, in addition to the time for its clients to disconnect. */
const CLONE_MS = 120_000;

/**
 * Records the folders and images that the cluster needs outside PGORBIT_HOME, before makeVolumes()
 * creates them. After an interrupted `up`, `destroy` can therefore find all of them.
 */
export async function noteVolumes(
  home: string,
  spec: ClusterSpec,
  remote: readonly string[],
  demo: DemoVolume | null,
): Promise<void> {
  const made = await readMade(home, spec.cluster);
  const images: typeof made.images = [];
  // An image that could not be created must not outlast its place in the manifest.
  for (const image of made.images)
    if (
      volumesOf(spec).some(({ path }) => path === image.path) ||
      (await readImageRecord(image.file)) !== null
    )
      images.push(image);
  const folders = [...made.folders];
  for (const volume of volumesHere(spec, remote)) {
    const known = images.find((image) => image.path === volume.path);
    if (known !== undefined) {
      if (volume.size !== null && volume.size > known.size)
        images.splice(images.indexOf(known), 1, { ...known, size: volume.size });
    } else if (demo?.path === volume.path && demo.image !== null)
      images.push({ path: volume.path, ...demo.image });
    else if (volume.size !== null) {
      const { fs } = await imageFsHere(volume.driver);
      images.push({ path: volume.path, file: imageFileOf(volume.path), size: volume.size, fs });
    } else if (!folders.includes(volume.path) && (await isAbsent(volume.path)))
      folders.push(volume.path);
  }
  const pools = poolsOf(spec);
  const now = { images, folders, ...(pools.length > 0 && { pools }) };
  if (!isDeepStrictEqual(now, made)) await writeMade(home, spec.cluster, now);
}

/**
 * Creates and mounts the recorded volumes that are missing, and grows images that are too small.
 * @param before the manifest in force
 */
export async function makeVolumes(
  control: Control,
  cluster: string,
  before: ClusterSpec | null,
): Promise<void> {
  const { images, folders } = await readMade(control.home, cluster);
  // Their disk may not be mounted yet. The storage host's agent knows whether they had data.
  const inUse = new Set(volumesOf(before).flatMap(({ host, path }) => (host === null ? [] : path)));
  for (const { path, file, size, fs } of images) {
    if (inUse.has(path) && (await readImageRecord(file)) === null) continue;
    const record = await createImage({
      imageFile: file,
      mountPoint: path,
      size,
      fs,
      signal: control.signal,
    });
    if (record.size < size) await growImage(file, size);
  }
  // PostgreSQL's OS user needs access to the folder.
  for (const path of folders)
    if (!inUse.has(path) && (await isAbsent(path)))
      await mkdir(path, { recursive: true, mode: 0o755 });
}

const isAbsent = async (path: string): Promise<boolean> =>
  (await lstat(path).catch(() => null)) === null;

/**
 * Creates a volume in an image file and mounts it, which requires root. Throws `permission`,
 * `volume-failed`.
 */
export async function createVolume(
  { progress, signal }: Control,
  wanted: { mountPoint: string; imageFile: string; size: number; fs: ImageFs | undefined },
): Promise<ImageRecord> {
  const { fs, obstacle } = await imageFsHere('auto', wanted.fs);
  if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
  const { mountPoint, imageFile, size } = wanted;
  progress.step(`make ${imageFile} (${formatBytes(size)}, ${fs}) and mount it on ${mountPoint}`);
  const record = await createImage({ ...wanted, fs, signal });
  progress.done();
  return record;
}

/**
 * Measures one or all volumes of the cluster: the space that each member uses alone, and the space
 * that they share.
 */
export function measureVolumes(
  control: Control,
  wanted: string | undefined,
): Promise<VolumeStatus[]> {
  const { progress, signal, timeoutMs = MEASURE_MS } = control;
  return withCluster(control, async (cluster) => {
    const measured: VolumeStatus[] = [];
    for (const volume of await volumeNames(cluster, wanted)) {
      progress.step(`measure volume ${volume}`);
      measured.push(await cluster.call('POST /v1/volume/usage', { volume }, { timeoutMs, signal }));
    }
    progress.done();
    return measured;
  });
}

export interface Reclaimed {
  shared: { volume: string; freed: number; segments: number }[];
  /** Groups whose replicas were recloned. */
  recloned: string[];
  /** The bytes that were rewritten. */
  compacted?: number;
}

/**
 * Frees disk space by sharing identical WAL segments between the members again.
 * @param drainMs if not null, also reclone all replicas one after the other, each as soon as it has
 * no clients or after this time
 * @param compacts whether the primaries' wasteful files are rewritten, with a reclone after each part
 * @returns the freed space by volume, and the recloned groups
 */
export function reclaimVolumes(
  control: Control,
  wanted: string | undefined,
  drainMs: number | null,
  compacts = false,
): Promise<Reclaimed> {
  const { progress, signal, timeoutMs = MEASURE_MS } = control;
  return withCluster(control, async (cluster) => {
    const names = await volumeNames(cluster, wanted);
    const groups = Object.values((await cluster.document()).spec.groups).filter(
      (group) => group.volume !== null && names.includes(group.volume),
    );
    if (drainMs !== null && groups.length === 0)
      throw new PgorbitError(
        'usage',
        'there is nothing to reclone: no group is on a shared volume',
        {
          hint: '`pgorbit reinit MEMBER` gives a member a new copy on any storage',
        },
      );
    const shared: Reclaimed['shared'] = [];
    for (const volume of names) {
      progress.step(`share closed WAL segments on ${volume} again`);
      const answer = await cluster.call(
        'POST /v1/volume/reclaim',
        { volume },
        { timeoutMs, signal },
      );
      progress.done(`${answer.segments} segments, ${formatBytes(answer.freed)} freed`);
      shared.push({ volume, ...answer });
    }
    if (drainMs === null) return { shared, recloned: [] };
    const recloned = new Set<string>();
    let compacted = 0;
    for (const { name, members } of groups) {
      const reclone = async (): Promise<void> => {
        progress.step(`reclone the replicas of ${name}, one at a time`);
        await runOperation(
          control,
          cluster,
          { kind: 'reclone', group: name, members: null, drainMs },
          new Deadline(control, Object.keys(members).length * (drainMs + CLONE_MS)),
        );
        progress.done();
        recloned.add(name);
      };
      const hasReplicas = Object.values(members).some(({ role }) => role === 'replica');
      if (!compacts) await reclone();
      else compacted += await compact(control, cluster, name, hasReplicas ? reclone : null);
    }
    return { shared, recloned: [...recloned], ...(compacts && { compacted }) };
  });
}

const PART_MS = 3_600_000;

/** Clients make new waste meanwhile, so it ends at the amount that it has found at first. */
async function compact(
  control: Control,
  cluster: Cluster,
  group: string,
  reclone: (() => Promise<void>) | null,
): Promise<number> {
  const { progress, signal } = control;
  requireRelease((await cluster.status()).agents, 'compaction', '--compact');
  let [done, total] = [0, Infinity];
  while (done < total) {
    await awaitReclones(control, cluster, (one) => one.group === group);
    progress.step(`rewrite a part of the primary of ${group}`);
    const { rewritten, left } = await cluster.call(
      'POST /v1/volume/compact',
      { group },
      { timeoutMs: PART_MS, signal },
    );
    done += rewritten;
    total = Math.min(total, done + left);
    progress.done(`${formatBytes(done)} of ${formatBytes(Math.max(done, total))}`);
    if (rewritten > 0) await reclone?.();
  }
  return done;
}

/**
 * Grows an image volume while it is in use, on this machine or on a storage host of the cluster.
 * Throws `not-ours` for any other volume.
 */
export async function growVolume(
  control: Control,
  path: string,
  size: number,
): Promise<ImageRecord> {
  const { progress, signal } = control;
  const image = await findImage(path);
  const stored = image === null ? await storedAt(control, path) : undefined;
  progress.step(`grow ${image ?? path} to ${formatBytes(size)}`);
  const record = await (async () => {
    if (image !== null) return growImage(image, size);
    if (stored?.host == null) throw notAnImage(path);
    const { host, name: volume } = stored;
    const options = { timeoutMs: MEASURE_MS, signal };
    return withCluster(control, (cluster) =>
      cluster.callHost(host, 'POST /v1/stored-volume/grow', { volume, size }, options),
    );
  })();
  progress.done();
  return record;
}

/** Checks a volume or an image file for damage; by default, all volumes of the cluster. */
export async function checkVolumes(
  control: Control,
  path: string | undefined,
): Promise<({ path: string } & CheckReport)[]> {
  const volumes =
    path === undefined
      ? // Those on Ceph are refused only if there are no others.
        await readVolumes(control).then((all) =>
          all.some(({ ceph }) => !ceph) ? all.filter(({ ceph }) => !ceph) : all,
        )
      : [((await findImage(path)) === null ? await storedAt(control, path) : null) ?? { path }];
  const reports: ({ path: string } & CheckReport)[] = [];
  for (const volume of volumes) {
    control.progress.step(`check ${volume.path}`);
    reports.push({ path: volume.path, ...(await checkVolume(control, volume)) });
    control.progress.done();
  }
  return reports;
}

async function checkVolume(
  control: Control,
  { name, host, path, ceph }: Pick<VolumeSpec, 'path'> & Partial<VolumeSpec>,
): Promise<CheckReport> {
  if (ceph !== undefined)
    throw new PgorbitError('usage', `volume ${name} is on Ceph, which checks its objects itself`, {
      hint: '`ceph health detail` shows the result, and `pgorbit backup` verifies the checksum of each page',
    });
  const options = { timeoutMs: control.timeoutMs ?? CHECK_MS, signal: control.signal };
  if (name !== undefined && host != null)
    return withCluster(control, (cluster) =>
      cluster.callHost(host, 'POST /v1/stored-volume/check', { volume: name }, options),
    );
  const image = await findImage(path);
  return image === null
    ? checkMounted((await openVolume(path, 'auto', await postgresAccount())).path)
    : checkImage(image);
}

const readVolumes = (control: Control): Promise<VolumeSpec[]> =>
  withCluster(control, async (cluster) => volumesOf((await cluster.document()).spec));

/** The volume that a storage host has at this path, if a cluster answers that has one. */
async function storedAt(control: Control, path: string): Promise<VolumeSpec | undefined> {
  const volumes = await readVolumes(control).catch((error: unknown) => {
    if (error instanceof PgorbitError) return [];
    throw error;
  });
  const found = volumes.filter((volume) => volume.host !== null && volume.path === path);
  if (found.length > 1)
    throw new PgorbitError('usage', `${found.map(({ host }) => host).join(' and ')} have ${path}`, {
      hint: 'run the command on the storage host that you mean',
    });
  return found[0];
}

/**
 * Returns the image file for `path`, which may be the file itself or its mount point; null if there
 * is none.
 */
async function findImage(path: string): Promise<string | null> {
  for (const file of [path, imageFileOf(path)])
    if ((await readImageRecord(file)) !== null) return file;
  return null;
}

/** Returns the name of the given volume, or of all volumes. Throws `no-such-volume`. */
async function volumeNames(cluster: Cluster, wanted: string | undefined): Promise<string[]> {
  const names = Object.keys((await cluster.document()).spec.volumes);
  if (wanted === undefined) return names;
  if (names.includes(wanted)) return [wanted];
  throw new PgorbitError('no-such-volume', `there is no volume ${JSON.stringify(wanted)}`, {
    hint: `the volumes are: ${names.join(', ')}`,
  });
}
