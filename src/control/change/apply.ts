/**
 * Carries out a planned change. Every step can be repeated, so the next `up` continues after an
 * interruption.
 */
import { isDeepStrictEqual } from 'node:util';
import { stopAgent } from '../../agent/process/launch.ts';
import { choosePorts } from '../../agent/host/ports.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec, SecretsDocument } from '../../model/spec.ts';
import type { Change } from '../../manifest/diff.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir, agentDir } from '../../system/home.ts';
import {
  type ClusterFile,
  readApplied,
  sha256,
  listClusters,
  writeApplied,
  writeCluster,
  writeManifest,
} from '../machine/admin.ts';
import { forgetKeyHolders } from '../hosts/rotate.ts';
import { chooseAgents, retireAgents, startAgents } from '../machine/agents.ts';
import { isHalfRestored } from '../backup/restoring.ts';
import { Cluster } from '../cluster.ts';
import { type Control, Deadline, Interrupted } from '../control.ts';
import type { DemoVolume } from './demo.ts';
import { clearDestroyMark } from '../machine/destroy.ts';
import { foundSite } from '../sites/found-site.ts';
import { awaitHosts, noteRemote } from '../hosts/remote-hosts.ts';
import { certifyAgents, drawSecrets, ownAuthority } from '../machine/identity.ts';
import { inForce, type Manifest, updateSource } from './manifest.ts';
import { COPY_TIMEOUT_MS, runOperation } from '../operate/operate.ts';
import { type Plan, primaryFirst } from '../plan/change.ts';
import { pendingRestarts } from '../../decide/cluster/health.ts';
import { unaskedPort, usedPorts } from '../../decide/cluster/ports.ts';
import { makeVolumes, noteVolumes } from '../machine/volumes.ts';
import { waitHealthy } from '../observe/wait.ts';
import { datanodeChanges } from '../../decide/cluster/shards.ts';
import { awaitCitus } from '../shards/citus.ts';
import { drainDatanodes } from '../../agent/shards/drain.ts';
import { reachShards } from '../shards/servers.ts';
import type { Calls } from '../../agent/api/calls.ts';

const PORT_TRIES = 3;
/** Allows the leading agent to check in every database that a removed datanode is unused. */
const APPLY_MS = 60_000;

export interface ChangeOptions {
  /**
   * The command that makes the change, such as `add replica`. It is shown to other processes that
   * find the cluster locked.
   */
  command: string;
  /** Whether to restart members, one at a time, if a changed setting requires it. Default: true. */
  restart?: boolean;
  /** The time limit in milliseconds, used if `Control.timeoutMs` is not set. */
  timeoutMs?: number;
  /** Hosts that will join from another machine, whatever their address is. */
  invited?: readonly string[];
}

export interface ApplyOptions extends ChangeOptions {
  /** Report the planned changes without making them. */
  dryRun?: boolean;
  /** How to create the volume of the demo cluster; set only for its first `up`. */
  demo?: DemoVolume | null;
  /** Report how the hosts on other machines join the cluster, and wait until they have joined. */
  awaitHosts?: boolean;
  /** Set for a new cluster whose first member already has data. */
  seed?: Seed;
}

/**
 * The existing data that a new cluster starts with: a restored backup, or the data of a detached
 * member.
 */
export interface Seed {
  /** The PostgreSQL accounts that exist in the data, or will be created there. */
  secrets: SecretsDocument;
  /**
   * The cluster id in the marker file of the data. If it is absent, `prepare` creates and marks the
   * data.
   */
  clusterId?: string;
  /** Called before anything is created. */
  begin?: () => Promise<void>;
  /** Creates the data. Called before the agent of the first member starts. */
  prepare?: (clusterId: string) => Promise<void>;
}

export interface Outcome {
  changes: Change[];
  /** Null for a dry run. */
  status: StatusDocument | null;
  /**
   * The user's manifest file and whether the edit was written to it; null if there is no such file.
   */
  file: { path: string; updated: boolean } | null;
}

/**
 * Applies the plan and waits until every member is healthy. Throws `timed-out` with a list of the
 * members that are not healthy yet.
 */
export async function applyPlan(
  control: Control,
  plan: Plan,
  options: ApplyOptions,
  deadline: Deadline,
): Promise<Outcome> {
  const { home, progress, signal } = control;
  const { manifest, changes, remote } = plan;
  const { spec } = manifest;
  const { seed } = options;
  const step = (text: string): void => {
    if (signal.aborted) throw new Interrupted();
    progress.step(text);
  };
  if (seed?.begin === undefined && (await isHalfRestored(home, spec.cluster)))
    throw new PgorbitError('unsafe', `cluster ${spec.cluster} is only half restored`, {
      hint: 'run `pgorbit restore` again, or `pgorbit destroy`',
    });
  await seed?.begin?.();
  step('identity');
  let file = await settle(control, plan, options, plan.present.file);
  let changed = await certifyAgents(control, file);
  step('volumes');
  await makeVolumes(control, spec.cluster);
  if (seed?.prepare !== undefined) {
    await seed.prepare(file.clusterId);
    // The time limit applies to the start of the cluster, not to the copying of its data.
    deadline = new Deadline(control, deadline.limitMs);
  }
  step(file.agents.length === 1 ? 'agent' : `${file.agents.length} agents`);
  for (let left = PORT_TRIES; ; left -= 1) {
    try {
      await startAgents(control, file, changed);
      break;
    } catch (error) {
      // Another program may have taken a port since it was chosen. The agents may use other ports
      // as long as no manifest is in force.
      const again = plan.before === null ? await settle(control, plan, options, file) : file;
      if (left === 0 || isDeepStrictEqual(again, file)) throw error;
      file = again;
      changed = await certifyAgents(control, file);
    }
  }
  progress.done(
    file.agents.map((agent) => `${agent.host} on ${agent.address}:${agent.port}`).join(', '),
  );
  const cluster = await Cluster.open(control, spec.cluster);
  try {
    step('apply');
    const { present } = plan;
    // If the agents were not running when the plan was made, their document has not been read yet.
    const current =
      present.revision === null
        ? await cluster.call('GET /v1/cluster', {}, { signal })
        : { revision: present.revision, document: present.document };
    const latest = inForce(manifest, current.document);
    const settled = await settlePorts(control.home, cluster, latest.spec, file);
    if (current.document !== null && datanodeChanges(current.document.spec, settled).length > 0) {
      const mover = { progress, signal, timeoutMs: control.timeoutMs ?? COPY_TIMEOUT_MS };
      await drainDatanodes(
        mover,
        await reachShards(control, cluster),
        current.document.spec,
        settled,
      );
      deadline = new Deadline(control, deadline.limitMs);
    }
    const source = await handOver(control, cluster, { ...latest, spec: settled }, current, seed);
    // An invited host gets its token from the caller, so nothing may wait for that host here.
    if (options.invited !== undefined)
      return { changes, status: await cluster.status(), file: source };
    if (options.awaitHosts === true) await awaitHosts(control, cluster, remote, deadline);
    progress.background =
      'The agents continue in the background: `pgorbit status` shows how far they are, and `pgorbit up` waits for them again.';
    step('wait until every member is healthy');
    // Tolerate the members' warnings for now: the restart in followUp() may resolve them.
    let status = await waitHealthy(control, cluster, settled, deadline, true);
    progress.done();
    if (
      (await followUp(control, cluster, plan, options, status, deadline)) ||
      status.groups.some((group) => group.state !== 'healthy')
    )
      status = await waitHealthy(control, cluster, settled, deadline);
    await awaitCitus(control, cluster, settled, deadline);
    const gone = await retireAgents(control, cluster, file, settled, deadline);
    await noteRemote(control, cluster, settled);
    // Control hosts knew the CA key. After an interrupted attempt, the agents may no longer list a
    // removed host, which is then assumed to have been a control host.
    const keyHolders = gone.filter(
      (name) => present.hosts?.agents.find(({ host }) => host === name)?.control !== false,
    );
    if (keyHolders.length > 0) await forgetKeyHolders(control, file.cluster, keyHolders);
    return { changes, status, file: source };
  } finally {
    cluster.close();
  }
}

/**
 * Chooses the agents and the id of the cluster, and records them together with the volumes that
 * will be created outside PGORBIT_HOME. cluster.json is written last: if it exists, the other files
 * are complete.
 * @param known the cluster file of an earlier attempt
 */
async function settle(
  { home }: Control,
  { manifest, before, remote }: Plan,
  { seed, demo = null }: ApplyOptions,
  known: ClusterFile | null,
): Promise<ClusterFile> {
  const { spec } = manifest;
  const file = await chooseAgents(home, { known, before, spec, remote }, seed?.clusterId);
  if (known === null) await clearDestroyMark(home, spec.cluster);
  await noteVolumes(home, spec, remote, demo);
  if (before === null) await noteApplied(home, manifest, null);
  if (!isDeepStrictEqual(file, known)) await writeCluster(home, file);
  for (const { host } of known?.agents ?? [])
    if (!file.agents.some((agent) => agent.host === host))
      await stopAgent(agentDir(home, spec.cluster, host));
  return file;
}

async function noteApplied(
  home: string,
  { text, source, baseDir, spec: { cluster } }: Manifest,
  spec: ClusterSpec | null,
): Promise<void> {
  await writeManifest(home, cluster, text);
  await writeApplied(home, cluster, { source, baseDir, sha256: sha256(text), spec });
}

/**
 * Returns `wanted` with all ports filled in. A port that the manifest leaves open is chosen by the
 * agent of the host, or from the manifest alone if the host has not joined yet.
 */
async function settlePorts(
  home: string,
  cluster: Cluster,
  wanted: ClusterSpec,
  file: ClusterFile,
): Promise<ClusterSpec> {
  const spec = structuredClone(wanted);
  for (const agent of [...file.agents, ...file.remote]) {
    const host = spec.hosts[agent.host];
    if (host !== undefined) host.port = agent.port;
  }
  // A port of a stopped cluster seems to be free, but that cluster needs it to start again. Damaged
  // files of another cluster must not prevent a change of this one.
  const others = await Promise.all(
    (await listClusters(home))
      .filter((name) => name !== spec.cluster)
      .map((name) => readApplied(home, name).catch(() => null)),
  );
  await choosePorts(spec, async (host, wish) => {
    if (!cluster.hosts.includes(host)) return unaskedPort(wish);
    const taken = others.flatMap((other) =>
      other?.spec ? usedPorts(other.spec, wish.address) : [],
    );
    const except = [...wish.except, ...taken];
    return (await cluster.callHost(host, 'POST /v1/port', { ...wish, except })).port;
  });
  return spec;
}

/**
 * Sends the manifest to the agents by compare-and-set, unless it is already in force, and records
 * it on this machine. Throws `state-conflict` if the cluster was changed by another process since
 * it was read.
 */
async function handOver(
  control: Control,
  cluster: Cluster,
  manifest: Manifest,
  { revision, document }: Calls['GET /v1/cluster']['answer'],
  seed: Seed | undefined,
): Promise<Outcome['file']> {
  const { home } = control;
  const { text, spec } = manifest;
  const id = cluster.file.clusterId;
  if (document !== null && document.id !== id)
    throw new PgorbitError('other-cluster', `the agents run another cluster (id ${document.id})`);
  if (
    document === null ||
    document.stopped ||
    document.manifest !== text ||
    !isDeepStrictEqual(document.spec, spec)
  ) {
    const authority = await ownAuthority(adminDir(home, cluster.name));
    const site =
      document === null && spec.standbyOf !== undefined
        ? await foundSite(control, spec, cluster.file)
        : null;
    await cluster.call(
      'POST /v1/apply',
      {
        revision,
        document: { id, manifest: text, spec, stopped: false },
        ...(document === null ? { secrets: site?.secrets ?? seed?.secrets ?? drawSecrets() } : {}),
        ...(authority === null ? {} : { authority }),
        ...(site === null ? {} : { site: site.site }),
      },
      { timeoutMs: APPLY_MS },
    );
  }
  const applied = await readApplied(home, cluster.name);
  const source =
    manifest.edited === true && applied !== null ? await updateSource(applied, text) : null;
  await noteApplied(home, manifest, spec);
  return source;
}

/**
 * Performs the switchovers and restarts that the changes require. Returns whether there were any.
 */
async function followUp(
  control: Control,
  cluster: Cluster,
  { changes }: Plan,
  { restart = true }: ApplyOptions,
  status: StatusDocument,
  deadline: Deadline,
): Promise<boolean> {
  const { progress } = control;
  let done = false;
  for (const { needs, after, group, name } of changes) {
    if (needs !== 'switchover' || after !== 'primary' || group === null) continue;
    if (status.groups.find((one) => one.name === group)?.primary === name) continue;
    progress.step(`switch over to ${name}`);
    await runOperation(control, cluster, { kind: 'switchover', group, to: name }, deadline);
    done = true;
  }
  const restarts = changes.filter((change) => change.needs === 'restart');
  for (const group of status.groups) {
    const pending = pendingRestarts(group);
    const all = restarts.some(
      ({ kind, name }) => kind === 'engine' || (kind === 'group' && name === group.name),
    );
    if (!all && pending.length === 0) continue;
    if (!restart) {
      progress.warn(
        `group ${group.name} needs a restart for what was changed: \`pgorbit restart\` does it, one member at a time`,
      );
      continue;
    }
    const reversed = primaryFirst(changes, group.name);
    progress.step(
      `restart group ${group.name}, ${reversed ? 'the primary' : 'replicas'} first, one member at a time`,
    );
    await runOperation(
      control,
      cluster,
      {
        kind: 'restart',
        group: group.name,
        members: all ? null : pending.map((one) => one.member),
        primaryFirst: reversed,
      },
      deadline,
    );
    done = true;
  }
  progress.done();
  return done;
}
