/** Pauses and resumes a cluster, and stops and starts its members. Each waits for its effect. */
import { isUp } from '../../decide/cluster/health.ts';
import { answers } from '../../decide/cluster/lost-hosts.ts';
import { pauseWarnings } from '../../decide/cluster/maintenance.ts';
import { chooseMember } from '../../decide/cluster/names.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { awaitReclones } from '../observe/reclones.ts';
import { checkedStatus, waitFor } from '../observe/wait.ts';

/** A shutdown checkpoint or a crash recovery takes minutes on a slow disk. */
const DEFAULT_TIMEOUT_MS = 300_000;
/** A member that has no process for this long won't get one. An election may take 10 s of it. */
const NO_PROCESS_MS = 20_000;
/** How long `start` waits for a running member to stream. */
const STREAMS_MS = 10_000;

export interface Maintained {
  /** Without a full stop. */
  message: string;
  status: StatusDocument;
}

/** Returns when every agent that answers has confirmed the pause. */
export function pause(control: Control): Promise<Maintained> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    progress.step(`pause cluster ${cluster.name}`);
    await cluster.call('POST /v1/pause', {}, { signal });
    progress.background = 'The pause is recorded: `pgorbit status` shows who has confirmed it.';
    const status = await until(control, cluster, 'for the agents to confirm the pause', (now) => {
      if (now.paused === undefined) throw overridden('resume');
      return now.paused.unconfirmed.filter((host) => answers(now, host));
    });
    for (const host of status.paused?.unconfirmed ?? [])
      progress.warn(`the agent of ${host} does not answer; it learns of the pause when it is back`);
    for (const warning of pauseWarnings(status)) progress.warn(warning);
    const message = `Cluster ${cluster.name} is paused: there is no failover, restart or repair until \`pgorbit resume\``;
    return { message, status };
  });
}

export function resume(control: Control): Promise<Maintained> {
  return withCluster(control, async (cluster) => {
    const { paused } = await cluster.status();
    if (paused !== undefined) await cluster.call('POST /v1/resume', {}, { signal: control.signal });
    const message = `Cluster ${cluster.name} is ${paused === undefined ? 'not' : 'no longer'} paused`;
    return { message, status: await cluster.status() };
  });
}

/** Starts a cluster that was declared lost. It does not wait for the members. */
export function overruleLockOut(control: Control): Promise<Maintained> {
  return withCluster(control, async (cluster) => {
    await cluster.call('POST /v1/overrule-lock-out', {}, { signal: control.signal });
    control.progress.warn(
      'if the cluster that has taken its place still runs, there are two writers now. The repository stays closed until you run `pgorbit backup --take-over`',
    );
    return { message: `Cluster ${cluster.name} starts again`, status: await cluster.status() };
  });
}

/** Returns when the member has stopped, or at once if its agent does not answer. */
export function stop(control: Control, wanted: string, force: boolean): Promise<Maintained> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    const { which, find } = await choose(cluster, wanted);
    const name = which.member;
    const ask = (): Promise<unknown> => {
      progress.step(`stop ${name}`);
      return cluster.call('POST /v1/member/stop', { ...which, force }, { signal });
    };
    await ask().catch(async (error: unknown) => {
      if (!hasCode(error, 'state-conflict')) throw error;
      // A reclone gives way only while it drains.
      await awaitReclones(control, cluster, ({ group }) => group === which.group);
      await ask();
    });
    progress.background = `${name} is stopped without this command: \`pgorbit status\` shows it.`;
    const status = await until(control, cluster, `for ${name} to stop`, (now) => {
      const { host, state, stoppedSince } = find(now).member;
      if (stoppedSince === undefined) throw overridden('start');
      return state === 'stopped' || !answers(now, host) ? [] : [`it is ${state}`];
    });
    const { host } = find(status).member;
    const message = answers(status, host)
      ? `${name} is stopped; \`pgorbit start ${wanted}\` starts it again`
      : `${name} may still be running: the agent of ${host} does not answer, and stops it when it is back`;
    return { message, status };
  });
}

/** Returns when the member works. Throws `operation-failed` if its server does not start. */
export function start(control: Control, wanted: string): Promise<Maintained> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    const { which, find } = await choose(cluster, wanted);
    const name = which.member;
    progress.step(`start ${name}`);
    await cluster.call('POST /v1/member/start', which, { signal });
    progress.background = `${name} is started without this command: \`pgorbit status\` shows it.`;
    let last = { state: '', since: 0 };
    await until(control, cluster, `for ${name} to start`, (now) => {
      const { group, member } = find(now);
      const { state, host, step, error } = member;
      if (member.stoppedSince !== undefined) throw overridden('stop');
      const isDown = ['stopped', 'failed', 'fenced', 'unknown'].includes(state);
      const kind = isDown || error !== null ? 'down' : state;
      if (kind !== last.state) last = { state: kind, since: performance.now() };
      const waited = performance.now() - last.since;
      if (isUp(member) || (state === 'catching-up' && waited >= STREAMS_MS)) return [];
      if (kind !== 'down' || waited < NO_PROCESS_MS) return [`it is ${step ?? state}`];
      const why = answers(now, host)
        ? (error?.message ?? group.reason)
        : `the agent of ${host} does not answer`;
      throw new PgorbitError('operation-failed', `${name} has not started: ${why}`, {
        hint: error?.hint ?? `see \`pgorbit status\` and \`pgorbit logs ${wanted}\``,
      });
    });
    const status = await checkedStatus(control, cluster);
    const works = isUp(find(status).member);
    return { message: `${name} is running${works ? '' : ', but does not stream yet'}`, status };
  });
}

async function choose(
  cluster: Cluster,
  wanted: string,
): Promise<{
  which: { group: string; member: string };
  find: (status: StatusDocument) => { group: GroupStatus; member: MemberStatus };
}> {
  const { group, member } = chooseMember((await cluster.status()).groups, wanted);
  return {
    which: { group: group.name, member: member.name },
    find: ({ groups }) => chooseMember(groups, `${group.name}/${member.name}`),
  };
}

async function until(
  control: Control,
  cluster: Cluster,
  what: string,
  missingIn: (status: StatusDocument) => string[],
): Promise<StatusDocument> {
  const deadline = new Deadline(control, DEFAULT_TIMEOUT_MS);
  const status = await waitFor(control, cluster, deadline, what, missingIn);
  control.progress.done();
  return status;
}

const overridden = (command: string): PgorbitError =>
  new PgorbitError('state-conflict', `somebody has run \`pgorbit ${command}\` at the same time`, {
    hint: 'see `pgorbit status`',
  });
