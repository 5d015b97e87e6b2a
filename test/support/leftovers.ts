/**
 * Finds and removes everything that the clusters below a folder have outside of it: processes,
 * mounts, loop devices and cgroups. Nothing else is touched: processes are identified by the pid
 * files below the folder, mounts by their source, and cgroups by the ID of the cluster.
 */
import { postgresAccount } from '../../src/system/account.ts';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runningAgent } from '../../src/common/process/pid-file.ts';
import { findCgroup, ownCgroup, unifiedMount } from '../../src/system/cgroup.ts';
import { adoptPostgres } from '../../src/engine/postmaster.ts';
import {
  allPids,
  commandOf,
  identify,
  isAlive,
  sendSignal,
  type ProcessId,
} from '../../src/system/proc.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { ATTACHMENTS, attachmentsDir } from '../../src/volume/network/attachment.ts';
import { exportersIn, killExporters } from '../../src/volume/network/exporter.ts';
import { signalCeph } from '../ceph/ceph.ts';
import { runProgram } from './program.ts';
import { quit } from '../../src/engine/testing/quit.ts';
import { keptFolderIn } from '../../src/common/process/keeper.ts';

export interface Leftovers {
  agents: { dir: string; id: ProcessId }[];
  postmasters: { dataDir: string; id: ProcessId }[];
  /** Mount points, the innermost first. */
  mounts: string[];
  loops: string[];
  /** The folders of attached images, and the exporters of images. */
  attachments: string[];
  exporters: number[];
  /** Names below pgorbit's top cgroup. */
  cgroups: string[];
}

export const isNothing = (left: Leftovers): boolean =>
  Object.values(left).every((list: unknown[]) => list.length === 0);

/** A description for messages, or "" if there is nothing. */
export function describeLeftovers(left: Leftovers): string {
  return [
    ...left.agents.map(({ dir, id }) => `agent ${id.pid} of ${dir}`),
    ...left.postmasters.map(({ dataDir, id }) => `postmaster ${id.pid} in ${dataDir}`),
    ...left.mounts.map((mount) => `mount ${mount}`),
    ...left.loops.map((loop) => `loop device ${loop}`),
    ...left.attachments.map((folder) => `attachment ${folder}`),
    ...left.exporters.map((pid) => `exporter ${pid}`),
    ...left.cgroups.map((name) => `cgroup ${name}`),
  ].join(', ');
}

/**
 * @param folder the folder that contains the homes of the clusters
 * @param volumes the paths of volumes outside this folder
 */
export async function findLeftovers(
  folder: string,
  volumes: readonly string[] = [],
): Promise<Leftovers> {
  const [agents, postmasters] = await Promise.all([
    findAgents(folder),
    findPostmasters([folder, ...volumes]),
  ]);
  const loops = loopsBelow(folder);
  return {
    agents,
    postmasters,
    mounts: await mountsOf(folder, loops),
    loops,
    attachments: attachmentsOf(folder),
    exporters: exportersIn(folder),
    cgroups: await cgroupsOf(folder),
  };
}

/**
 * Removes everything, agents first, so that they do not start anything again. Throws if something
 * cannot be removed.
 */
export async function clearLeftovers(
  folder: string,
  volumes: readonly string[] = [],
): Promise<void> {
  await endAgents(folder);
  for (const id of findCompanions(folder)) await kill(id, 'router or logger');
  // A server that waits for a Ceph that has gone can't be killed, nor its image unmounted.
  for (const attachment of attachmentsOf(folder)) await ATTACHMENTS.disconnect(attachment);
  await Promise.all((await findPostmasters([folder, ...volumes])).map(({ id }) => quit(id)));
  // Kills all processes in the cgroup, including the backends of a postmaster that is already dead.
  for (const name of await cgroupsOf(folder)) {
    const cgroup = await findCgroup(name);
    await cgroup?.kill();
    await cgroup?.remove();
  }
  for (const { id } of await findPostmasters([folder, ...volumes])) await kill(id, 'postmaster');
  for (const attachment of attachmentsOf(folder)) await ATTACHMENTS.forget(attachment);
  killExporters(folder);
  await signalCeph(join(folder, 'ceph'), 'SIGKILL');
  while (exportersIn(folder).length > 0) await sleep(10);
  const loops = loopsBelow(folder);
  for (const mount of await mountsOf(folder, loops)) await unmount(mount);
  for (const loop of loops) await detach(loop, folder);
  const left = await findLeftovers(folder, volumes);
  if (!isNothing(left)) throw new Error(`left over below ${folder}: ${describeLeftovers(left)}`);
}

export async function endAgents(folder: string): Promise<void> {
  // A keeper may start an agent before it is killed itself.
  for (let left = await findAgents(folder); left.length > 0; left = await findAgents(folder))
    await Promise.all(left.map(({ id }) => kill(id, 'agent')));
}

/** A killed process and a loop device both last until the disk has completed their writes. */
const RELEASE_MS = 120_000;

/** If the device is still in use, the kernel detaches it a moment later. */
async function detach(loop: string, folder: string): Promise<void> {
  await runProgram('losetup', ['-d', loop]);
  const end = performance.now() + RELEASE_MS;
  while (loopsBelow(folder).includes(loop) && performance.now() < end) await sleep(100);
}

async function kill(id: ProcessId, what: string): Promise<void> {
  sendSignal(id.pid, 'SIGKILL');
  const end = performance.now() + RELEASE_MS;
  while (isAlive(id)) {
    if (performance.now() > end) throw new Error(`${what} ${id.pid} did not exit after SIGKILL`);
    await sleep(10);
  }
}

/**
 * Backends take a moment to notice that their postmaster was killed, and until then the mount is
 * busy.
 */
async function unmount(mountPoint: string): Promise<void> {
  for (let left = 50; left > 0; left -= 1) {
    if ((await runProgram('umount', [mountPoint])).code === 0) break;
    if (left === 1) await runProgram('umount', ['-l', mountPoint]);
    await sleep(100);
  }
  if (mountPoint.startsWith(RUN))
    await runProgram('rmdir', [mountPoint, mountPoint.slice(0, -'/dir'.length)]);
}

async function findAgents(folder: string): Promise<Leftovers['agents']> {
  const found: Leftovers['agents'] = [];
  for (const file of filesNamed(folder, 'agent.pid', 6)) {
    const dir = file.slice(0, -'/agent.pid'.length);
    const id = await runningAgent(dir);
    if (id !== null) found.push({ dir, id });
  }
  // Also find keepers, and agents whose pid file is missing.
  for (const pid of allPids()) {
    const id = identify(pid);
    const home = homeOf(pid);
    if (
      id !== null &&
      home !== null &&
      isBelow(home, folder) &&
      !found.some((one) => one.id.pid === pid)
    )
      found.push({ dir: home, id });
  }
  return found;
}

/**
 * Routers and coordinators have no cgroup, and without root neither have loggers. They are found by
 * the log that they write to.
 */
export function findCompanions(folder: string): ProcessId[] {
  return allPids().flatMap((pid) => {
    try {
      const log = readlinkSync(`/proc/${pid}/fd/2`);
      const isLogger = commandOf(pid).some((word) => word.endsWith('/logger/main.js'));
      const isCompanion = isLogger || log.includes('/router.log');
      return isBelow(log, folder) && isCompanion ? (identify(pid) ?? []) : [];
    } catch {
      return []; // The process has ended, or belongs to another user.
    }
  });
}

/** The value of `--home` on the command line of an agent, the folder of a keeper, or else null. */
function homeOf(pid: number): string | null {
  try {
    const argv = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    return argv.some((word) => /\/agent\/main\.[jt]s$/.test(word))
      ? (argv[argv.indexOf('--home') + 1] ?? null)
      : keptFolderIn(argv);
  } catch {
    return null;
  }
}

async function findPostmasters(roots: readonly string[]): Promise<Leftovers['postmasters']> {
  const found = new Map<number, Leftovers['postmasters'][number]>();
  for (const file of roots.flatMap((root) => filesNamed(root, 'postmaster.pid', 9))) {
    const dataDir = file.slice(0, -'/postmaster.pid'.length);
    const postmaster = await adoptPostgres(dataDir, await postgresAccount());
    postmaster?.release();
    if (postmaster !== null) found.set(postmaster.id.pid, { dataDir, id: postmaster.id });
  }
  return [...found.values()];
}

/** Finds files with this name, at most `depth` folders deep. */
function filesNamed(folder: string, name: string, depth: number): string[] {
  let entries;
  try {
    entries = readdirSync(folder, { withFileTypes: true });
  } catch {
    // The folder does not exist, or belongs to another user and therefore contains nothing of the
    // tests.
    return [];
  }
  return entries.flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory())
      return depth > 0 && entry.name !== 'base' ? filesNamed(path, name, depth - 1) : [];
    return entry.name === name ? [path] : [];
  });
}

const RUN = '/run/pgorbit/';

/**
 * Finds the mount points below the folder, the bind mounts of its subfolders, and the mounts of
 * `loops`. See proc_pid_mountinfo(5) for the fields.
 */
async function mountsOf(folder: string, loops: readonly string[]): Promise<string[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8'))
    .split('\n')
    .filter((line) => line !== '');
  // A bind mount of a folder on a tmpfs does not show where the tmpfs is mounted, only its device.
  const disks = new Set(
    lines
      .filter((line) => line.includes(' - tmpfs '))
      .map((line) => line.split(' '))
      .filter(([, , , root, point = '']) => root === '/' && isBelow(point, folder))
      .map(([, , device]) => device),
  );
  const points = lines.flatMap((line) => {
    const [head = '', tail = ''] = line.split(' - ');
    const [, , device, root = '', point = ''] = head.split(' ');
    const source = tail.split(' ')[1] ?? '';
    const ours =
      isBelow(point, folder) ||
      (point.startsWith(RUN) && (isBelow(root, folder) || disks.has(device))) ||
      loops.includes(source);
    return ours ? [point] : [];
  });
  return points.toReversed();
}

const isBelow = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(`${folder}/`);

/** The loop devices whose image is below the folder. */
function loopsBelow(folder: string): string[] {
  return readdirSync('/sys/block')
    .filter((name) => {
      if (!name.startsWith('loop')) return false;
      try {
        return isBelow(
          readFileSync(`/sys/block/${name}/loop/backing_file`, 'utf8')
            .trim()
            .replace(/ \(deleted\)$/, ''),
          folder,
        );
      } catch {
        return false; // not attached
      }
    })
    .map((name) => `/dev/${name}`);
}

/**
 * The cgroups of the clusters whose admin/cluster.json is below the folder. Their names begin with
 * the cluster's name and ID (src/common/place.ts).
 */
async function cgroupsOf(folder: string): Promise<string[]> {
  const mount = unifiedMount(await readFile('/proc/mounts', 'utf8'));
  if (mount === null) return [];
  const own =
    process.getuid?.() === 0 ? '' : ownCgroup(await readFile('/proc/self/cgroup', 'utf8'));
  let present: string[];
  try {
    present = readdirSync(join(mount, own, 'pgorbit'));
  } catch {
    return [];
  }
  const prefixes = clustersIn(folder).map(
    ({ cluster, clusterId }) => `${cluster}-${clusterId.slice(0, 8)}-`,
  );
  return present.filter((name) => prefixes.some((prefix) => name.startsWith(prefix)));
}

const clustersIn = (folder: string): { cluster: string; clusterId: string }[] =>
  filesNamed(folder, 'cluster.json', 4).map(
    (file) => JSON.parse(readFileSync(file, 'utf8')) as { cluster: string; clusterId: string },
  );

const attachmentsOf = (folder: string): string[] =>
  clustersIn(folder).flatMap(({ cluster, clusterId }) => {
    const prefix = attachmentsDir(cluster, clusterId, '');
    return entriesOf(dirname(prefix))
      .filter((host) => host.startsWith(prefix))
      .flatMap(entriesOf);
  });

function entriesOf(folder: string): string[] {
  try {
    return readdirSync(folder).map((name) => join(folder, name));
  } catch {
    return []; // Nothing is attached.
  }
}
