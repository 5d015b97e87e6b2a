/**
 * Reads the status of a cluster from its agents, or from the processes of this machine if no agent
 * answers.
 */
import { join } from 'node:path';
import { isStandby } from '../../engine/data-directory.ts';
import { postgresAccount } from '../../system/account.ts';
import type { AgentStatus, GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import { runningAgent } from '../../common/process/launch.ts';
import { blankStatus, NO_ENDPOINTS } from '../../common/blank-status.ts';
import { adoptPostgres } from '../../engine/postmaster.ts';
import { adoptLogger } from '../../members/logger/process.ts';
import type { ClusterSpec, GroupSpec, MemberSpec, Role } from '../../model/spec.ts';
import { agentDir } from '../../system/home.ts';
import { CONTROL_HOSTS } from '../../model/agents.ts';
import { traitsOf } from '../../model/storage.ts';
import { hasCode } from '../../system/errors.ts';
import { readApplied } from '../../common/client/admin.ts';
import { appliedHosts, type Cluster, isLeaderless } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { placeIn } from '../../common/storage.ts';
import type { ClusterFile } from '../../contract/home.ts';
import { activityOf } from '../../system/activity.ts';
import { MEND_CERTIFICATES } from '../../common/identity/validity.ts';
import { invalidCertificates } from '../machine/invalid-certificates.ts';
import { lacksDescriptors } from '../../system/descriptors.ts';
import { isOnReadOnlyDisk } from '../../system/disk-space.ts';
import { HostView } from './host-view.ts';
import { degradedIf, healthOf, reason, type Reason } from '../../model/health.ts';
import { lostReason } from '../../model/lock-out.ts';
import { readKeptLockOut } from '../../common/process/lock-out-file.ts';
import { judged } from '../../decide/health/reasons.ts';
import { askOwnAgent, ownAgents } from '../../common/client/joined.ts';
import type { Calls } from '../../common/api/calls.ts';
import { firstVoters } from '../../decide/cluster/control-hosts.ts';
import { mayLackMajority, nextStepWithoutLeader } from '../../decide/cluster/no-majority.ts';
import { sleep } from '../../system/lifecycle.ts';

/** How long an agent on another machine may take to say that it runs. */
const PING_MS = 1_500;
/** A status that takes longer than this may be waiting for a majority that does not exist. */
const USUAL_MS = 300;
/** How long the agents that answer get to show that one of them leads after all. */
const SECOND_OPINION_MS = 1_500;
const POLL_MS = 100;

/** Throws the errors of Cluster.call(); `agent-unreachable` only for a HostView. */
export async function readStatus(control: Control, cluster: Cluster): Promise<StatusDocument> {
  const status = await askForStatus(control, cluster);
  const agents = await Promise.all(
    status.agents.map(async (agent): Promise<AgentStatus> => {
      // Only a command on its machine can tell why such an agent does not start.
      const lock = join(agentDir(control.home, status.cluster, agent.host), 'agent.pid');
      const isReadOnly = agent.state === 'unreachable' && (await isOnReadOnlyDisk(lock));
      return isReadOnly ? { ...agent, cause: 'read-only' } : agent;
    }),
  );
  return agents.some(({ cause }) => cause === 'read-only') ? judged({ ...status, agents }) : status;
}

async function askForStatus(control: Control, cluster: Cluster): Promise<StatusDocument> {
  const { home, timeoutMs } = control;
  const isView = cluster instanceof HostView;
  if (!isView && (await isLeaderless(home, cluster.file))) return readLocalStatus(control, cluster);
  control.signal.throwIfAborted();
  const ending = new AbortController();
  const { signal } = ending;
  const interrupt = (): void => ending.abort(control.signal.reason);
  control.signal.addEventListener('abort', interrupt);
  const asked = cluster
    .status(timeoutMs === undefined ? { signal } : { signal, timeoutMs })
    .catch((error: unknown) => {
      if (isView || !hasCode(error, 'agent-unreachable')) throw error;
      return readLocalStatus({ ...control, signal }, cluster);
    });
  try {
    // If this machine can't be examined, the agents may still answer.
    const alone = awaitMinority({ ...control, signal }, cluster).catch(() => asked);
    return await Promise.race([asked, alone]);
  } finally {
    control.signal.removeEventListener('abort', interrupt);
    ending.abort();
  }
}

/**
 * Agents hold a call while they wait for an election, and a lost machine lets it time out. This
 * resolves once too few hosts answer for an election, and otherwise runs until the signal aborts.
 */
async function awaitMinority(control: Control, cluster: Cluster): Promise<StatusDocument> {
  const { signal } = control;
  for (;;) {
    await sleep(USUAL_MS, signal);
    signal.throwIfAborted();
    const agents = await readAgents(control, cluster);
    signal.throwIfAborted();
    const answering = agents.filter(({ pid }) => pid !== null);
    const silent = agents.filter(({ pid }) => pid === null).map(({ host }) => host);
    const hosts = await appliedHosts(control.home, cluster.name);
    if (
      !mayLackMajority(
        hosts,
        silent,
        agents.map(({ host }) => host),
      )
    )
      continue;
    // The silent hosts may have no vote, or be cut off only from this machine.
    const [local, isLed] = await Promise.all([
      describe(control, cluster, agents),
      knowsLeader(control, cluster, answering),
    ]);
    signal.throwIfAborted();
    if (!isLed) return local;
  }
}

async function knowsLeader(
  control: Control,
  cluster: Cluster,
  answering: readonly AgentStatus[],
): Promise<boolean> {
  const { signal } = control;
  // An agent notices the loss of the leading one only after some seconds.
  const end = performance.now() + SECOND_OPINION_MS;
  for (
    let here = await askHere(control, cluster);
    here?.status !== undefined;
    here = await askHere(control, cluster)
  ) {
    if (here.status === null || performance.now() > end) return here.status !== null;
    await sleep(POLL_MS, signal);
  }
  const options = { signal, timeoutMs: SECOND_OPINION_MS };
  return Promise.any(
    answering.map(({ host }) => cluster.callHost(host, 'GET /v1/status', {}, options)),
  ).then(
    () => true,
    () => false,
  );
}

/** What the first agent of this machine that answers knows. */
async function askHere(
  control: Control,
  { name }: Cluster,
): Promise<Calls['GET /v1/here']['answer'] | null> {
  const own = await ownAgents(control.home, name).catch(() => []);
  for (const config of own) {
    const here = await askOwnAgent(control, config, () => true).catch(() => null);
    if (here !== null) return here;
  }
  return null;
}

/** What can be seen without a leading agent. */
export const readLocalStatus = async (
  control: Control,
  cluster: Cluster,
): Promise<StatusDocument> => describe(control, cluster, await readAgents(control, cluster));

async function readAgents({ home, signal }: Control, cluster: Cluster): Promise<AgentStatus[]> {
  const { file } = cluster;
  // In a small cluster all hosts vote that may. Otherwise assume that the founders still do.
  const all = [...file.agents, ...cluster.remote].map(({ host }) => host);
  const isSmall = all.length <= CONTROL_HOSTS;
  const voters = isSmall ? firstVoters(await appliedHosts(home, file.cluster), all) : file.founders;
  const isVoter = (host: string): boolean => voters.includes(host);
  const agents = await Promise.all(
    file.agents.map(async (agent): Promise<AgentStatus> => {
      const running = await runningAgent(agentDir(home, file.cluster, agent.host));
      const pid = running?.pid ?? null;
      return {
        ...agent,
        ...(pid !== null &&
          (await lacksDescriptors(pid)) && {
            notices: [reason('descriptors-used-up', agent.host, { programs: 'the agent' })],
          }),
        ...(running?.recovering === true && { recovering: true }),
        pid,
        state: pid === null ? 'unreachable' : 'follower',
        voter: isVoter(agent.host),
        release: null,
      };
    }),
  );
  const remote = cluster.remote.map(async ({ host, address, port }): Promise<AgentStatus> => {
    const { pid = null, release = null } =
      (await cluster.ping({ host, address, port }, { signal, timeoutMs: PING_MS })) ?? {};
    const state = pid === null ? 'unreachable' : 'follower';
    return { host, address, port, pid, state, voter: isVoter(host), release };
  });
  return [...agents, ...(await Promise.all(remote))];
}

async function describe(
  control: Control,
  cluster: Cluster,
  agents: AgentStatus[],
): Promise<StatusDocument> {
  const { home } = control;
  const file = { ...cluster.file, remote: [...cluster.remote] };
  // Another machine may have changed the manifest since this one applied it.
  const here = file.remote.length === 0 ? null : await askHere(control, cluster);
  const spec = here?.document?.spec ?? (await readApplied(home, file.cluster))?.spec ?? null;
  const cause = await knownCause(home, file.cluster).catch(() => null);
  const groups =
    spec === null
      ? []
      : await Promise.all(
          Object.values(spec.groups).map((group) =>
            readGroup(home, file, spec, group, agents, cause),
          ),
        );
  return judged({
    cluster: file.cluster,
    agents,
    groups,
    volumes: [],
    endpoints: NO_ENDPOINTS,
  });
}

/** What this machine's files show. It replaces the advice to give up the hosts that do not answer. */
async function knownCause(home: string, cluster: string): Promise<Reason | null> {
  for (const { host } of await ownAgents(home, cluster)) {
    const lockOut = await readKeptLockOut(agentDir(home, cluster, host));
    if (lockOut !== null) return lostReason(lockOut);
  }
  const [invalid] = await invalidCertificates(home, cluster);
  if (invalid === undefined) return null;
  const detail = `the agents can't be asked, because ${invalid.why}: ${MEND_CERTIFICATES}`;
  return reason('certificate-invalid', '', { detail });
}

async function readGroup(
  home: string,
  file: ClusterFile,
  spec: ClusterSpec,
  group: GroupSpec,
  agents: readonly AgentStatus[],
  cause: Reason | null,
): Promise<GroupStatus> {
  const members = await Promise.all(
    Object.values(group.members).map((member) => readMember(home, file, spec, group, member)),
  );
  const primary =
    members.find((member) => member.role === 'primary' && member.pid !== null) ?? null;
  // The manifest's primary must not look like a second one.
  for (const member of members)
    if (primary !== null && member.role === 'primary' && member.state === 'unknown')
      member.role = 'replica';
  const alive = agents.filter((agent) => agent.pid !== null).length;
  const verb = file.remote.length === 0 ? 'run' : 'answer';
  const deciding =
    alive === 0
      ? `no agent ${verb}s`
      : `${alive} of ${agents.length} agents ${verb}${alive === 1 ? 's' : ''}, and none leads`;
  const alone = primary === null && traitsOf(group).needsLease && group.withoutMajority === 'stop';
  const watched = !members.some((member) => member.pid !== null)
    ? 'no member runs on this machine'
    : primary?.state === 'suspended'
      ? 'the primary is suspended, because another might take over where it cannot see it; the others still serve reads'
      : primary === null && members.some(({ state }) => state === 'unknown')
        ? 'no primary runs on this machine, and nothing is known about the members on the others'
        : alone
          ? 'the primary has stopped, because another might take over where it cannot see it; the others still serve reads'
          : 'PostgreSQL keeps running, but nothing is repaired';
  const roles =
    file.remote.length === 0
      ? ''
      : "; unless a member runs on this machine, its role is the manifest's and may be outdated";
  const mend = nextStepWithoutLeader(
    spec,
    group,
    agents.map(({ host, pid }) => ({
      host,
      isHere: file.agents.some((one) => one.host === host),
      answers: pid !== null,
    })),
  );
  const why =
    cause ?? reason('no-leader', '', { detail: `${deciding}: ${watched}${roles}; ${mend}` });
  return {
    name: group.name,
    storage: group.storage,
    commit: group.commit,
    term: 0,
    primary: primary?.name ?? null,
    ...healthOf([degradedIf(primary?.state === 'running', why)]),
    engine: null,
    operation: null,
    results: [],
    archive: null,
    routers: [],
    endpoints: NO_ENDPOINTS,
    members,
  };
}

async function readMember(
  home: string,
  file: ClusterFile,
  spec: ClusterSpec,
  group: GroupSpec,
  member: MemberSpec,
): Promise<MemberStatus> {
  if (file.remote.some(({ host }) => host === member.host))
    return { ...blankStatus(member, spec), state: 'unknown' };
  const { dataDir } = placeIn(home, file.clusterId, spec, group, member);
  const account = await postgresAccount();
  const postmaster = await (member.role === 'logger' ? adoptLogger : adoptPostgres)(
    dataDir,
    account,
  );
  postmaster?.release();
  const standby =
    postmaster !== null && member.role !== 'logger' && (await isStandby(dataDir, account));
  // The manifest may still name an earlier primary. The absence of standby.signal, which a
  // promotion removes, is reliable.
  const role: Role =
    postmaster === null || member.role === 'logger'
      ? member.role
      : !standby
        ? 'primary'
        : member.role === 'primary'
          ? 'replica'
          : member.role;
  const isSuspended =
    role === 'primary' && activityOf(postmaster?.id.pid ?? 0)?.state === 'stopped';
  return {
    ...blankStatus(member, spec),
    role,
    pid: postmaster?.id.pid ?? null,
    state: postmaster === null ? 'stopped' : isSuspended ? 'suspended' : 'running',
  };
}
