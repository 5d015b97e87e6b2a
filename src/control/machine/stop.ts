/** Stops a cluster. Agents stop their members; processes without an agent are stopped directly. */
import { basename, dirname, join } from 'node:path';
import { postgresAccount } from '../../system/account.ts';
import { lstat, realpath } from '../../system/paths/fs.ts';
import { adoptRouter, stopRouter } from '../../members/router/process.ts';
import { routersDir } from '../../members/router/runner.ts';
import { archivesDir } from '../../members/archiver/runner.ts';
import { adoptArchiver, stopArchiver } from '../../backup/archive/process.ts';
import { adoptPostgres, killPostgres, stopPostgres } from '../../engine/postmaster.ts';
import { findWatchdogs } from '../../engine/watchdog.ts';
import { activityOf } from '../../system/activity.ts';
import { errnoOf, hasCode, PgorbitError } from '../../system/errors.ts';
import { adoptLogger, stopLogger } from '../../members/logger/process.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { agentDir, clusterDir } from '../../system/home.ts';
import { withLock } from '../change/lock.ts';
import { dismiss } from '../hosts/remote-hosts.ts';
import { ownFolders, placeIn } from '../../common/storage.ts';
import { volumesOf } from '../../contract/volumes.ts';
import type { ClusterFile } from '../../contract/home.ts';
import { refuseOnFormerHost } from './whole-cluster.ts';
import { ATTACHMENTS, attachmentsDir, memberDirIn } from '../../volume/network/attachment.ts';
import { exportsDir, killExporters } from '../../volume/network/exporter.ts';
import { findCgroup } from '../../system/cgroup.ts';
import { refuseOthers } from '../../system/presence.ts';
import { runsProgram } from '../../system/proc.ts';
import { readMarker } from '../../volume/marker.ts';
import { runningAgent, stopAgent } from '../../common/process/launch.ts';
import { endStarting } from '../../common/process/starting.ts';
import { readApplied, readCluster } from '../../common/client/admin.ts';
import { Cluster, clusterName, countVotes } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { names } from '../../common/client/files.ts';
import { askOwnAgent, ownAgents } from '../../common/client/joined.ts';

const POLL_MS = 50;
/** The shutdown checkpoint writes all dirty pages, which takes minutes on a slow disk. */
const DEFAULT_TIMEOUT_MS = 300_000;

export interface Down {
  cluster: string;
  stopped: string[];
  /** The hosts of other machines that could not be told, and whose members may still run. */
  untold: string[];
}

/** Stops the selected cluster and keeps its data. Throws the errors of stopCluster(). */
export async function down(control: Control): Promise<Down> {
  const { home, progress } = control;
  const cluster = await clusterName(control);
  await refuseOnFormerHost(control, cluster);
  return withLock(home, cluster, 'down', async () => {
    const file = await readCluster(home, cluster);
    progress.background = 'Members continue to shut down; run `pgorbit down` again to finish.';
    progress.step(`stop cluster ${cluster}`);
    const spec = (await readApplied(home, cluster))?.spec ?? null;
    const stopped = file?.agents.map((agent) => agent.host) ?? [];
    const deadline = new Deadline(control, DEFAULT_TIMEOUT_MS);
    const mark = file === null ? 'stopped' : await stopCluster(control, file, spec, deadline);
    const untold = mark === 'stopped' ? [] : file!.remote.map((agent) => agent.host);
    if (mark === 'running' && untold.length > 0)
      throw new PgorbitError(
        'host-unreachable',
        `only this machine is stopped: the members on ${untold.join(', ')} could not be told, and may elect a primary and take writes`,
        { hint: 'run `pgorbit down` on each of those machines, too' },
      );
    progress.done();
    return { cluster, stopped, untold };
  });
}

/** @throws `locked` if processes of the cluster use this home that can't be stopped from here */
export async function refuseOtherContainers(home: string, cluster: string): Promise<void> {
  for (const { host } of (await readCluster(home, cluster))?.agents ?? [])
    await refuseOthers(agentDir(home, cluster, host));
}

/** What the cluster's document says, as far as this machine can find out. */
type Mark = 'stopped' | 'running' | 'unknown';

/**
 * Stops all members and the agents of this machine. Agents on other machines keep running, unless
 * `leave` is set. The operation can be repeated. Throws `timed-out`, `postgres-failed`.
 * @param leave whether the agents on other machines leave the cluster and stop
 */
export async function stopCluster(
  control: Control,
  file: ClusterFile,
  spec: ClusterSpec | null,
  deadline: Deadline,
  leave = false,
): Promise<Mark> {
  let mark: Mark = 'unknown';
  await refuseOtherContainers(control.home, file.cluster);
  await endStarting(control.home, file.cluster);
  const cluster = await Cluster.openWhole(control, file.cluster);
  // The agents can't be called without the administrator's certificate.
  if (cluster instanceof Cluster) {
    try {
      const isTold = await markStopped(control, cluster);
      mark = isTold ? 'stopped' : await ownMark(control, file.cluster);
      if (file.remote.length > 0 && (isTold || leave))
        await stopRemote(control, cluster, deadline, leave);
      await Promise.all(file.agents.map(({ host }) => stopHost(control, cluster, host, deadline)));
    } finally {
      cluster.close();
    }
  }
  // This includes an agent that has died, and is about to be started again.
  await Promise.all(
    file.agents.map(({ host }) => stopAgent(agentDir(control.home, file.cluster, host))),
  );
  const attachments = await attachmentsOf(file);
  await stopStrays(control, file, spec, deadline, attachments);
  if (spec !== null) await killDisplaced(control, file, spec);
  for (const folder of attachments) await ATTACHMENTS.forget(folder);
  for (const { host } of file.agents)
    killExporters(exportsDir(agentDir(control.home, file.cluster, host)));
  await stopStrayServices(control, file);
  return mark;
}

async function ownMark(control: Control, cluster: string): Promise<Mark> {
  const [own] = await ownAgents(control.home, cluster);
  const here = own && (await askOwnAgent(control, own, () => true).catch(() => null));
  if (here?.document == null) return 'unknown';
  return here.document.stopped ? 'stopped' : 'running';
}

/**
 * Marks the cluster as stopped, so that no replica is promoted when the primary stops.
 * @returns false if no majority of the agents has confirmed it
 */
async function markStopped(control: Control, cluster: Cluster): Promise<boolean> {
  // Without a majority of the agents no replica can be promoted anyway. Agents on other machines
  // are assumed to be running.
  const { awake, total } = await countVotes(control.home, cluster.file);
  if (awake * 2 <= total) return false;
  try {
    const { revision, document } = await cluster.call('GET /v1/cluster', {});
    if (document !== null && !document.stopped)
      await cluster.call('POST /v1/apply', { revision, document: { ...document, stopped: true } });
    return true;
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    control.progress.note(
      `the agents could not be told that the cluster goes down (${error.message}); those of this machine are stopped anyway`,
    );
    return false;
  }
}

/**
 * Waits for the members on other machines, which stop because the cluster is marked as stopped. The
 * agents of this machine must keep running until then, because the members' reports pass through
 * them.
 */
async function stopRemote(
  control: Control,
  cluster: Cluster,
  deadline: Deadline,
  leave: boolean,
): Promise<void> {
  const elsewhere = cluster.file.remote.map((agent) => agent.host);
  for (;;) {
    let running: string[];
    try {
      const { groups, agents } = await cluster.status();
      const answering = new Set(
        agents.filter((agent) => agent.state !== 'unreachable').map((agent) => agent.host),
      );
      running = groups
        .flatMap((group) => group.members)
        .filter(
          (member) =>
            elsewhere.includes(member.host) && answering.has(member.host) && member.pid !== null,
        )
        .map((member) => member.name);
    } catch (error) {
      if (!(error instanceof PgorbitError)) throw error;
      control.progress.warn(
        `the members on ${elsewhere.join(', ')} can't be watched as they stop: ${error.message}`,
      );
      return;
    }
    if (running.length === 0) break;
    control.progress.detail(`${running.join(', ')} still run`);
    await deadline.rest(POLL_MS * 4, () => ({
      message: `${running.join(', ')} have not stopped within ${Math.round(deadline.limitMs / 1000)} s`,
      hint: 'wait, and run the command again; --timeout waits longer',
    }));
  }
  if (leave) for (const host of elsewhere) await dismiss(control, cluster, host);
}

async function stopHost(
  control: Control,
  cluster: Cluster,
  host: string,
  deadline: Deadline,
): Promise<void> {
  const dir = agentDir(control.home, cluster.name, host);
  if ((await runningAgent(dir)) === null) return;
  control.progress.note(`stopping the members of ${host}, then its agent`);
  try {
    await cluster.callHost(host, 'POST /v1/shutdown', { stopMembers: true });
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    // stopStrays() stops the members of an agent that no longer answers.
    control.progress.warn(`${error.message} Its process is ended instead`);
    await stopAgent(dir);
    return;
  }
  while ((await runningAgent(dir)) !== null) {
    await deadline.rest(POLL_MS, () => ({
      message: `the members of ${host} have not stopped within ${Math.round(deadline.limitMs / 1000)} s`,
      hint: 'a large checkpoint takes a long time: wait, and run the command again; --timeout waits longer',
    }));
  }
}

/** The hosts of a cluster on this machine. */
interface OwnHosts {
  cluster: string;
  agents: readonly { host: string }[];
}

/** Stops what still runs on hosts whose agents have exited. */
export async function stopWithoutAgents(control: Control, hosts: OwnHosts): Promise<void> {
  const spec = (await readApplied(control.home, hosts.cluster))?.spec ?? null;
  await stopStrays(control, hosts, spec, new Deadline(control, DEFAULT_TIMEOUT_MS), []);
  await stopStrayServices(control, hosts);
}

/** Stops PostgreSQL servers and loggers that have no running agent. */
async function stopStrays(
  control: Control,
  file: OwnHosts,
  spec: ClusterSpec | null,
  deadline: Deadline,
  attachments: readonly string[],
): Promise<void> {
  const account = await postgresAccount();
  const attached = attachments
    .filter((folder) => ATTACHMENTS.stateOf(folder).is === 'working')
    .map((folder) => join(memberDirIn(folder), 'data'));
  for (const dataDir of [...(await dataDirs(control, file, spec)), ...attached]) {
    // A restore that was interrupted while it copied has not given the folder to the account yet.
    // The account can't enter it, so nothing runs there.
    if (account.user !== null && (await lstat(dataDir).catch(() => null))?.uid === 0) continue;
    // A link that another account has planted must not keep the other servers running.
    const refusal = await realpath(dataDir).catch((error: unknown) => error);
    if (errnoOf(refusal) === 'ENOENT') continue;
    if (hasCode(refusal, 'unsafe')) {
      control.progress.warn(refusal.message);
      continue;
    }
    // After `standby follow`, a folder on this cluster's volume is a member of another.
    const marker = await readMarker(dirname(dataDir)).catch(() => null);
    if (marker !== null && marker.cluster !== file.cluster) continue;
    const logger = await adoptLogger(dataDir, account);
    if (logger !== null) {
      control.progress.note(
        `stopping the logger in ${dataDir} (process ${logger.id.pid}), which has no agent`,
      );
      logger.release();
      await stopLogger(logger);
    }
    const postmaster = await adoptPostgres(dataDir, account);
    if (postmaster === null) continue;
    control.progress.note(
      `stopping the PostgreSQL in ${dataDir} (process ${postmaster.id.pid}), which has no agent`,
    );
    // A watchdog would suspend the server in the middle of its shutdown.
    for (const watchdog of findWatchdogs(postmaster.id)) watchdog.dismiss();
    // A primary that is suspended may have been replaced, and must not run again.
    if (activityOf(postmaster.id.pid)?.state === 'stopped') killPostgres(postmaster);
    const stopped = await stopPostgres(postmaster, 'fast', deadline.leftMs, control.signal);
    postmaster.release();
    if (!stopped)
      throw new PgorbitError(
        'timed-out',
        `the PostgreSQL in ${dataDir} (process ${postmaster.id.pid}) has not stopped`,
        { hint: 'wait, and run the command again; --timeout waits longer' },
      );
  }
}

/** Kills the servers whose folders were moved away while they ran, so that only a cgroup finds them. */
async function killDisplaced(
  { home, progress }: Control,
  file: ClusterFile,
  spec: ClusterSpec,
): Promise<void> {
  for (const group of Object.values(spec.groups))
    for (const member of Object.values(group.members)) {
      const { dir, cgroupOf, isInImage } = placeIn(home, file.clusterId, spec, group, member);
      if (isInImage || !file.agents.some(({ host }) => host === member.host)) continue;
      const cgroup = await findCgroup(cgroupOf(member.name));
      if (!(await cgroup?.pids())?.some((pid) => runsProgram(pid, 'postgres'))) continue;
      if ((await readMarker(dir).catch(() => null)) !== null) continue;
      progress.warn(
        `${dir} was moved or replaced while ${member.name} ran, so its server is killed`,
      );
      await cgroup?.kill();
    }
}

/** The folders of the images that this machine's hosts have attached. */
async function attachmentsOf({ agents, cluster, clusterId }: ClusterFile): Promise<string[]> {
  const found: string[] = [];
  for (const { host } of agents) {
    const top = attachmentsDir(cluster, clusterId, host);
    found.push(...(await names(top)).map((name) => join(top, name)));
  }
  return found;
}

/** Stops archivers and routers that have no running agent. */
async function stopStrayServices({ home }: Control, { agents, cluster }: OwnHosts): Promise<void> {
  const account = await postgresAccount();
  for (const { host } of agents) {
    const archives = archivesDir(home, cluster, host);
    for (const group of await names(archives)) {
      const archiver = adoptArchiver(join(archives, group));
      archiver?.release();
      if (archiver !== null) await stopArchiver(archiver);
    }
    const routers = routersDir(home, cluster, host);
    for (const group of await names(routers)) {
      const router = await adoptRouter({ dir: join(routers, group), account });
      router?.release();
      await stopRouter(join(routers, group), router);
    }
  }
}

/**
 * Returns the data directories of the cluster's members: on its volumes, in PGORBIT_HOME and in the
 * members' own folders, including copies that were set aside.
 */
async function dataDirs(
  control: Control,
  file: OwnHosts,
  spec: ClusterSpec | null,
): Promise<string[]> {
  const shared = volumesOf(spec).filter(({ traits }) => !traits.hasMemberImages);
  const dirs = (await Promise.all(shared.map(({ path }) => memberDirs(path, file.cluster)))).flat();
  const local = (await Promise.all((spec === null ? [] : ownFolders(spec)).map(ownDirs))).flat();
  for (const { host } of file.agents)
    for (const member of await memberDirs(
      join(clusterDir(control.home, file.cluster), host),
      'members',
    ))
      local.push(join(member, 'storage'));
  return [...dirs, ...local].map((dir) => join(dir, 'data'));
}

/** Returns a member's own folder, and the set-aside or unfinished copies beside it. */
export async function ownDirs(folder: string): Promise<string[]> {
  const name = basename(folder);
  const mine = (entry: string): boolean =>
    entry === name ||
    entry.startsWith(`${name}.aside-`) ||
    entry === `${name}.drill` ||
    entry === `.${name}.pgorbit-new` ||
    entry === `.${name}.pgorbit-gone`;
  return (await names(dirname(folder))).filter(mine).map((entry) => join(dirname(folder), entry));
}

export async function memberDirs(volume: string, cluster: string): Promise<string[]> {
  const top = join(volume, cluster);
  const dirs: string[] = [];
  for (const group of await names(top))
    dirs.push(...(await names(join(top, group))).map((member) => join(top, group, member)));
  return dirs;
}
