/**
 * Finds a member on this machine that can be detached from its cluster, and connects to its agent.
 */
import { readStatus } from '../observe/status.ts';
import { launchAgent, runningAgent } from '../../common/process/launch.ts';
import { readIdentity } from '../../common/identity/files.ts';
import { RpcClient } from '../../common/rpc/client.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ClusterRef } from '../../model/report.ts';
import type { ClusterSpec, GroupSpec, MemberSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { agentDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import { listAgents, listClusters, readCluster } from '../../common/client/admin.ts';
import { isLeaderless, chooseCluster, withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { Calls } from '../../common/api/calls.ts';

/** The time that a newly started agent may take to load the cluster's state. */
const LOAD_MS = 10_000;
const POLL_MS = 100;

export interface Detachable {
  document: ClusterDocument;
  /** What the agent of the member's host knows. */
  here: Calls['GET /v1/here']['answer'];
  spec: ClusterSpec;
  group: GroupSpec;
  member: MemberSpec;
  /** The new cluster of an earlier, interrupted attempt to detach the member, or null. */
  owner: ClusterRef | null;
  /** Null if no agent answers for the cluster, or this machine has no permission to manage it. */
  status: StatusDocument | null;
  /** The client for the agent of the member's host. The caller must close it. */
  agent: RpcClient;
}

/**
 * Finds the standby `wanted` (`s1` or `main/s1`). If its cluster has no leading agent, any member
 * with its own data can be detached.
 * @throws `no-such-member`, `usage` for a member that can't be detached, `host-unreachable` if the
 * member is on another machine
 */
export async function findDetachable(control: Control, wanted: string): Promise<Detachable> {
  const agents = await listAgents(control.home);
  const clusters = new Set([
    ...(await listClusters(control.home)),
    ...agents.map((one) => one.cluster),
  ]);
  const name = chooseCluster([...clusters].sort(), control.wantedCluster, control.home);
  const here = agents.filter((one) => one.cluster === name);
  const status = await askStatus(control, name);
  // Running agents are asked first, so that no agent is started unnecessarily.
  const runs = await Promise.all(
    here.map(async ({ host }) => ({
      host,
      agent: await runningAgent(agentDir(control.home, name, host)),
    })),
  );
  for (const { host } of runs.toSorted(
    (a, b) => Number(a.agent === null) - Number(b.agent === null),
  )) {
    const { document } = await knownTo(control, name, host);
    if (document === null) continue;
    const { group, member } = memberOf(document.spec, wanted, status === null);
    if (!here.some((one) => one.host === member.host)) continue;
    const known = await knownTo(control, name, member.host);
    const owner =
      known.detached.find((one) => one.group === group.name && one.member === member.name)?.owner ??
      null;
    return {
      document,
      here: known,
      spec: document.spec,
      group,
      member,
      owner,
      status,
      agent: await openAgent(control, name, member.host),
    };
  }
  throw new PgorbitError(
    'host-unreachable',
    `${wanted} of cluster ${name} is not on this machine`,
    { hint: 'run the command on the machine of its host; `pgorbit status` names the host' },
  );
}

/**
 * Returns whether `wanted` can be detached from this machine. Returns false also if this machine
 * can't tell; the member's cluster then decides whether the operation is allowed.
 */
export async function isDetachable(control: Control, wanted: string): Promise<boolean> {
  try {
    (await findDetachable(control, wanted)).agent.close();
    return true;
  } catch (error) {
    if (
      error instanceof PgorbitError &&
      (error.code === 'usage' ||
        error.code.startsWith('no-such') ||
        error.code === 'host-unreachable')
    )
      return false;
    throw error;
  }
}

/** Returns an agent's local copy of the cluster's state, waiting for the agent to load it. */
async function knownTo(
  control: Control,
  cluster: string,
  host: string,
): Promise<Calls['GET /v1/here']['answer']> {
  const agent = await openAgent(control, cluster, host);
  try {
    for (const end = performance.now() + LOAD_MS; ; await sleep(POLL_MS, control.signal)) {
      const answer = await agent.call('GET /v1/here', {}, { signal: control.signal });
      if (answer.document !== null || performance.now() > end) return answer;
    }
  } finally {
    agent.close();
  }
}

function memberOf(
  spec: ClusterSpec,
  wanted: string,
  lost: boolean,
): { group: GroupSpec; member: MemberSpec } {
  const name = wanted.slice(wanted.indexOf('/') + 1);
  const groups = Object.values(spec.groups).filter(
    (group) => !wanted.includes('/') || group.name === wanted.slice(0, wanted.indexOf('/')),
  );
  const group = groups.find((one) => Object.hasOwn(one.members, name));
  const member = group?.members[name];
  if (group === undefined || member === undefined) {
    const standbys = Object.values(spec.groups)
      .flatMap((one) => Object.values(one.members))
      .filter((one) => one.role === 'standby')
      .map((one) => one.name);
    throw new PgorbitError(
      'no-such-member',
      `cluster ${spec.cluster} has no member ${JSON.stringify(wanted)}`,
      { hint: `its standbys are: ${standbys.join(', ') || 'none'}` },
    );
  }
  const free =
    member.role === 'standby' || (lost && !traitsOf(group).onVolume && member.role !== 'logger');
  if (!free)
    throw new PgorbitError('usage', `${member.name} is a ${member.role}, not a standby`, {
      hint: `while the agents of ${spec.cluster} have a majority: pgorbit switchover --to ${member.name}, or pgorbit promote ${member.name} --force`,
    });
  return { group, member };
}

/** Returns the status of the cluster, or null if no agent answers for it. */
async function askStatus(control: Control, name: string): Promise<StatusDocument | null> {
  const file = await readCluster(control.home, name);
  if (file === null || (await isLeaderless(control.home, file))) return null;
  const status = await withNamedCluster(control, name, (cluster) =>
    readStatus({ ...control, timeoutMs: undefined }, cluster),
  );
  return status.agents.some(({ state }) => state === 'leader') ? status : null;
}

/**
 * Connects to the agent of a host on this machine, and starts it if it is not running. The agent's
 * own certificate is used, because this machine may not have the administrator's.
 */
async function openAgent(control: Control, cluster: string, host: string): Promise<RpcClient> {
  const dir = agentDir(control.home, cluster, host);
  if ((await runningAgent(dir)) === null) await launchAgent({ home: control.home, cluster, host });
  const listens = (await runningAgent(dir))?.listens ?? null;
  if (listens === null)
    throw new PgorbitError(
      'agent-unreachable',
      `the agent of host ${host} of cluster ${cluster} does not listen`,
      { hint: '`pgorbit agent --background` starts it' },
    );
  return new RpcClient({ ...listens, host }, await readIdentity(dir));
}
