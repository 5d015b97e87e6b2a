/**
 * Destroys a cluster. A file is deleted only if it is marked with the cluster's id, or if pgorbit
 * recorded that it created the file. All other files are kept and reported. The operation can be
 * repeated after an interruption: cluster.json is removed last, and until then destroying.json
 * marks the cluster as being destroyed.
 */
import { dirname, join } from 'node:path';
import { postgresAccount } from '../../system/account.ts';
import { lstat, readdir, rm, rmdir } from '../../system/paths/fs.ts';
import { clearScratch } from '../../backup/copy/scratch.ts';
import { findCgroup } from '../../system/cgroup.ts';
import { removeEngines } from '../../engine/embedded.ts';
import { postgresOsUser, type OsUser } from '../../system/os-user.ts';
import { releaseDeleted, reach, release } from '../../system/reach.ts';
import { exists, removeDurable } from '../../system/durable.ts';
import { removeTree } from '../../system/files.ts';
import { routersDir } from '../../members/router/runner.ts';
import { feedFolder } from '../../topology/lines.ts';
import { errnoOf, hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { folderVolumesOf, volumesOf } from '../../contract/volumes.ts';
import { adminDir, clusterDir, enginesDir, hostDir, manifestFile } from '../../system/home.ts';
import { destroyImage } from '../../volume/image.ts';
import { imageFileOf, readImageRecord } from '../../volume/image-record.ts';
import { readMarker } from '../../volume/marker.ts';
import { folderOfLeftover } from '../../volume/member-folder.ts';
import { releaseBallast } from '../../volume/space.ts';
import { openVolume } from '../../volume/volume.ts';
import { withLock } from '../change/lock.ts';
import { leaveSite } from '../sites/sites.ts';
import { destroyImages } from './ceph.ts';
import { memberDirs, ownDirs, refuseOtherContainers, stopCluster } from './stop.ts';
import { refuseOnFormerHost, refuseOnJoinedHost } from './whole-cluster.ts';
import { AGENT_CONFIG, type ClusterFile } from '../../contract/home.ts';
import { agentConfigFile } from '../../common/process/config.ts';
import {
  listAgents,
  listClusters,
  readApplied,
  readCluster,
  readMade,
} from '../../common/client/admin.ts';
import { clusterName } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { names, readJson, readText, writeJson } from '../../common/client/files.ts';
import { placeIn, ownFolders } from '../../common/storage.ts';
import { removeUnit } from '../../common/process/systemd.ts';
import { removeAgentFolder } from '../../common/process/own-programs.ts';
import { removeWalOf } from '../../volume/wal-disk/marks.ts';

/** The checkpoint at shutdown can take minutes if there is much data to write. */
const DEFAULT_TIMEOUT_MS = 300_000;

const ifFull =
  <T>(instead: () => T) =>
  (error: unknown): T => {
    if (!hasCode(error, 'volume-full')) throw error;
    return instead();
  };

const destroyMarkFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'destroying.json');

/**
 * Removes the mark of an interrupted `destroy` before a new cluster of the same name is created.
 */
export const clearDestroyMark = (home: string, cluster: string): Promise<void> =>
  rm(destroyMarkFile(home, cluster), { force: true });

/**
 * Destroys the selected cluster while holding its lock. Returns a list of what was kept because
 * pgorbit did not create it, one sentence each.
 * @param confirm called with the cluster's name before anything is changed; throws an error to
 * refuse
 * @param options.onlyAdopting refuse unless the cluster is an unfinished adoption
 */
export async function destroy(
  control: Control,
  confirm: (cluster: string) => Promise<void>,
  { onlyAdopting = false } = {},
): Promise<{ destroyed: string; kept: string[] }> {
  const name = await clusterName(control);
  await refuseOnFormerHost(control, name);
  await refuseOnJoinedHost(control, name);
  // This comes before the mark, by which the next `up` would complete the removal.
  await refuseOtherContainers(control.home, name);
  await confirm(name);
  return withLock(control.home, name, 'destroy', async () => {
    const { leaveSource } = await import('../adopt/abandon.ts');
    const slot = await leaveSource(control, name, onlyAdopting);
    control.progress.background =
      'What is left of the cluster is unusable: run `pgorbit destroy --yes` again to remove the rest, or `pgorbit up` to remove it and start again.';
    await leaveSite(control, name);
    return { destroyed: name, kept: [...slot, ...(await destroyCluster(control, name))] };
  });
}

/**
 * Completes every interrupted `destroy`, because a partly destroyed cluster can't run. One that
 * fails concerns no other cluster.
 * @returns a function that throws the error if the removal of this cluster has failed
 */
export async function finishDestroys(control: Control): Promise<(cluster: string) => void> {
  const { home, progress } = control;
  const failures = new Map<string, unknown>();
  for (const name of await listClusters(home)) {
    if ((await readText(destroyMarkFile(home, name))) === null) continue;
    await withLock(home, name, 'up', async () => {
      progress.note(`the removal of cluster ${name} was interrupted, and is finished first`);
      for (const sentence of await destroyCluster(control, name))
        progress.note(`left as it is: ${sentence}`);
    }).catch((error: unknown) => {
      if (control.signal.aborted) throw error;
      failures.set(name, error);
      progress.warn(`cluster ${name} is still not removed: ${toReport(error).message}`);
    });
  }
  return (cluster) => {
    if (failures.has(cluster)) throw failures.get(cluster);
  };
}

/** Like destroy(), for a caller that already holds the lock. */
export async function destroyCluster(control: Control, cluster: string): Promise<string[]> {
  const { home, progress } = control;
  const file = await readCluster(home, cluster);
  if (file === null)
    throw new PgorbitError('no-such-cluster', `there is no cluster ${cluster} in ${home}`);
  const spec = (await readApplied(home, cluster))?.spec ?? null;
  const made = await readMade(home, cluster);
  const kept: string[] = [];
  // A full disk is a reason to destroy a cluster, so the mark then waits until there is room.
  const mark = (): Promise<void> =>
    writeJson(destroyMarkFile(home, cluster), { since: new Date().toISOString() }).catch(
      ifFull(() => undefined),
    );
  await mark();
  progress.step('stop members and agents');
  await stopCluster(control, file, spec, new Deadline(control, DEFAULT_TIMEOUT_MS), true);
  for (const host of await names(clusterDir(home, cluster)))
    await removeUnit({ home, cluster, host }, 'command').catch((error: unknown) =>
      kept.push(`the systemd unit of ${host}: ${toReport(error).message}`),
    );
  for (const { host } of file.remote)
    kept.push(
      `what the members on host ${host} stored there: delete PGORBIT_HOME/${cluster} on its machine, and the folder ${cluster} on any volume there`,
    );
  await destroyImages(control, spec, file, kept);
  progress.step('remove data directories');
  await clearScratch(home, await postgresAccount());
  const volumes = [
    ...new Set([
      ...folderVolumesOf(spec)
        .filter(({ host }) => !file.remote.some((agent) => agent.host === host))
        .map((volume) => volume.path),
      ...made.images.map((image) => image.path),
    ]),
  ];
  for (const volume of volumes) await clearVolume(volume, file, kept);
  const own = spec === null ? [] : ownFolders(spec);
  for (const folder of own) {
    if ((await lstat(folder).catch(() => null))?.isDirectory() === false)
      kept.push(`${folder}, which is not a folder: the member's data may be elsewhere`);
    const dirs = await ownDirs(folder);
    if (dirs.length > 0) await clearMembers(dirname(folder), dirs, file, kept);
  }
  await mark();
  if (spec !== null) await clearPlaces(home, file, spec);
  const user = await postgresOsUser();
  // Unmount the bind mounts for PostgreSQL's OS user before deleting their source folders.
  const hosts = (await names(clusterDir(home, cluster))).flatMap((host) => [
    join(hostDir(home, cluster, host), 'members'),
    feedFolder(home, cluster, host),
    routersDir(home, cluster, host),
  ]);
  for (const path of [...volumes, ...hosts, clusterDir(home, cluster)])
    if (await exists(path)) await release(path, user);
  // What lay directly in a closed folder has had a mount of its own. That holds no data any more.
  const sweep = (folder: string): Promise<void> =>
    releaseDeleted(folder, user).catch((error: unknown) =>
      progress.warn(`bind mounts of ${folder} may remain: ${toReport(error).message}`),
    );
  for (const folder of [...volumes, ...own.map((one) => dirname(one))]) await sweep(folder);
  // A storage host's agent creates its image itself, or has got it from an earlier machine.
  const stored = volumesOf(spec)
    .filter(({ host, size, path }) => host !== null && size !== null && volumes.includes(path))
    .filter(({ path }) => !made.images.some((image) => image.path === path))
    .map(({ path }) => ({ path, file: imageFileOf(path) }));
  for (const image of [...made.images, ...stored]) {
    progress.step(`remove the image volume ${image.file}`);
    await clearImage(image, kept);
  }
  progress.step('remove settings and certificates');
  for (const folder of made.folders) await removeEmpty(folder, kept);
  // Remove the copies of the embedded PostgreSQL first: once cluster.json is gone, an interrupted
  // `destroy` can't be repeated, and the copies would remain.
  await clearEngines(home, cluster, user);
  await clearHome(home, file, kept);
  // Check again: if the last two clusters are destroyed concurrently, each saw the other above.
  await clearEngines(home, cluster, user);
  await sweep(home);
  progress.done();
  return kept;
}

async function clearVolume(path: string, file: ClusterFile, kept: string[]): Promise<void> {
  if (!(await exists(path))) return;
  await clearMembers(path, await memberDirs(path, file.cluster), file, kept);
  for (const group of await names(join(path, file.cluster)))
    await removeEmpty(join(path, file.cluster, group), kept);
  await removeEmpty(join(path, file.cluster), kept);
  if ((await readdir(path)).every((name) => name === 'lost+found' || name.startsWith('.pgorbit-')))
    await releaseBallast(path);
}

async function clearMembers(
  volumePath: string,
  dirs: readonly string[],
  file: ClusterFile,
  kept: string[],
): Promise<void> {
  const account = await postgresAccount();
  // The choice of a driver needs room. That of plain copies can delete the folders of all drivers.
  const volume = await openVolume(volumePath, 'auto', account).catch(
    ifFull(() => openVolume(volumePath, 'copy', account)),
  );
  for (const dir of dirs) {
    // A folder left by an interrupted clone or removal is deleted with its member's folder.
    const own = folderOfLeftover(dir) ?? dir;
    try {
      const marker = own === dir ? await readMarker(dir) : null;
      if (marker !== null && marker.clusterId !== file.clusterId)
        kept.push(`${dir} belongs to another cluster (${marker.cluster}, id ${marker.clusterId})`);
      else await volume.removeMember(own);
    } catch (error) {
      const report = toReport(error);
      if (report.code !== 'not-ours' && report.code !== 'unsafe') throw error;
      kept.push(report.message);
    }
  }
}

/** Removes the members' cgroups, and their socket folders outside PGORBIT_HOME. */
async function clearPlaces(home: string, file: ClusterFile, spec: ClusterSpec): Promise<void> {
  const reached = await reach(home, await postgresOsUser());
  for (const group of Object.values(spec.groups)) {
    for (const member of Object.values(group.members)) {
      const place = placeIn(reached, file.clusterId, spec, group, member);
      if (!place.socketDir.startsWith(place.homeDir)) await removeTree(place.socketDir);
      const cgroup = await findCgroup(place.cgroupOf(member.name));
      if (cgroup !== null && !(await cgroup.populated())) await cgroup.remove();
    }
  }
}

async function clearImage(image: { path: string; file: string }, kept: string[]): Promise<void> {
  if ((await readImageRecord(image.file)) === null) return;
  const foreign = (await readdir(image.path).catch(() => [])).filter(
    (name) => name !== 'lost+found' && !name.startsWith('.pgorbit-'),
  );
  if (foreign.length === 0) return destroyImage(image.file);
  kept.push(
    `${image.file}, mounted on ${image.path}, because it holds ${foreign.join(', ')}, which is not of this cluster`,
  );
}

/**
 * Removes the cluster's folder, except for host folders whose agent does not belong to this
 * cluster.
 */
async function clearHome(home: string, file: ClusterFile, kept: string[]): Promise<void> {
  const top = clusterDir(home, file.cluster);
  for (const host of await names(top)) {
    const dir = hostDir(home, file.cluster, host);
    const config = await readJson(AGENT_CONFIG, agentConfigFile(join(dir, 'agent'))).catch(
      () => undefined,
    );
    // An interrupted `up` may have recorded the agent, but not yet written its configuration.
    const isBegun = config === null && file.agents.some((agent) => agent.host === host);
    const isOwn = config?.clusterId === file.clusterId;
    if (dir === adminDir(home, file.cluster) || !(isOwn || isBegun)) continue;
    if (isOwn) {
      for (const member of await memberDirs(dir, 'members')) {
        for (const name of await names(member)) await removeWalOf(join(member, name));
        await removeTree(member).catch(ifMounted);
      }
      await removeTree(join(dir, 'members')).catch(ifMounted);
    }
    await rm(feedFolder(home, file.cluster, host), { recursive: true, force: true });
    await removeAgentFolder(join(dir, 'agent'));
    await removeEmpty(dir, kept);
  }
  await removeDurable(manifestFile(home, file.cluster));
  const admin = adminDir(home, file.cluster);
  for (const name of await readdir(admin))
    if (!['cluster.json', 'destroying.json', 'adoption.json'].includes(name))
      await rm(join(admin, name), { recursive: true, force: true });
  await rm(join(admin, 'cluster.json'), { force: true });
  await rm(join(admin, 'adoption.json'), { force: true });
  await clearDestroyMark(home, file.cluster);
  await rmdir(admin);
  await rm(join(top, 'up.lock'), { force: true });
  await removeEmpty(top, kept);
}

/** A mount point has been emptied, and is reported with the folder that holds it. */
function ifMounted(error: unknown): void {
  if (errnoOf(error) !== 'EBUSY') throw error;
}

/** Removes the copies of the embedded PostgreSQL if no other cluster is left, and no agent of one. */
async function clearEngines(home: string, cluster: string, user: OsUser | null): Promise<void> {
  // An agent whose configuration can't be read may need them, too.
  const agents = await listAgents(home).catch(() => null);
  if (
    agents === null ||
    agents.some((agent) => agent.cluster !== cluster) ||
    (await listClusters(home)).some((name) => name !== cluster) ||
    !(await exists(enginesDir(home)))
  )
    return;
  await release(enginesDir(home), user);
  await removeEngines(home);
}

async function removeEmpty(dir: string, kept: string[]): Promise<void> {
  try {
    await rmdir(dir);
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return;
    if (errnoOf(error) === 'EBUSY') return void kept.push(`${dir}, on which something is mounted`);
    if (errnoOf(error) !== 'ENOTEMPTY' && errnoOf(error) !== 'EEXIST') throw error;
    // The reason has been reported already if a folder inside was kept.
    if (
      kept.some(
        (sentence) => sentence.startsWith(`${dir}/`) || sentence.startsWith(`${dirname(dir)}/`),
      )
    )
      return;
    kept.push(`${dir}, because of ${(await readdir(dir)).join(', ')} in it`);
  }
}
