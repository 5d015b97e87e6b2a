/** What each action would do now. The checks are those of the agents and of the commands. */
import { onFirstGap } from '../../../backup/gaps.ts';
import { reportGap } from '../../../control/backup/gaps.ts';
import { chooseRestore } from '../../../jobs/restore/choose.ts';
import { archivedTo } from '../../../jobs/repository.ts';
import { listStored } from '../../../jobs/stored.ts';
import { chooseSource } from '../../../jobs/backup/take.ts';
import { planEdit } from '../../../control/change/change.ts';
import type { Cluster } from '../../../common/client/cluster.ts';
import type { Control } from '../../../common/control.ts';
import { lossesOf } from '../../../decide/cluster/losses.ts';
import { chooseClientGroup, chooseMember, groupAmong } from '../../../decide/cluster/names.ts';
import { volumeOf } from '../../../decide/group/on-volume.ts';
import type { Rehearsed } from '../../../decide/group/rehearsal.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../../model/api.ts';
import type { BranchOrigin, BranchStatus } from '../../../model/branch.ts';
import type { GroupSpec, Role } from '../../../model/spec.ts';
import { hasCode, PgorbitError } from '../../../system/errors.ts';
import type { ActionKind, ActionRequest, Effect, RequestOf } from '../../api/actions.ts';
import { FIRST_BRANCH, memberOf, targetOf } from './table.ts';
import { countFound, prepareFound } from './undo.ts';

export interface Scene {
  control: Control;
  cluster: Cluster;
  status: StatusDocument;
}

export interface Plan<Request = ActionRequest> {
  /** The request with everything that the cluster has chosen for it. */
  request: Request;
  effect: Effect;
  /** What the action itself changes, so that an order that has run is refused by every console. */
  mark?: unknown;
}

/** Thrown for an action that has to wait until the group has its new primary. */
export class Waiting extends Error {
  readonly group: string;
  readonly successor: string;

  constructor(group: string, successor: string) {
    super(`${successor} is taking over as the primary of group ${group}`);
    this.group = group;
    this.successor = successor;
  }
}

type Sessions = Record<string, number | null>;

/** @throws Waiting, or the reason for which the agents would refuse the request */
async function dryRun(
  { cluster, control: { signal } }: Scene,
  { name: group }: GroupStatus,
  kind: Rehearsed | null = null,
  member: string | null = null,
): Promise<{ to: string | null; sessions: Sessions }> {
  const answer = await cluster.call('POST /v1/dry-run', { group, kind, member }, { signal });
  // A promotion may be waiting for the very member that is to be started.
  if (answer.successor !== null && kind !== 'start') throw new Waiting(group, answer.successor);
  if (answer.refusal !== null) throw PgorbitError.fromReport(answer.refusal);
  return answer;
}

const effectOn = (group: GroupStatus | null, rest: Partial<Effect> = {}): Effect => ({
  group: group?.name ?? null,
  primary: group?.primary ?? null,
  routed: (group?.routers.length ?? 0) > 0,
  subject: null,
  stops: [],
  warnings: [],
  ...rest,
});

const subjectOf = ({ name, role, host }: MemberStatus): Effect['subject'] => ({ name, role, host });

/** A logger has no clients, and a server that does not run has lost them. */
const stopsOf = (members: readonly MemberStatus[], sessions: Sessions): Effect['stops'] =>
  members
    .filter(({ role, state }) => role !== 'logger' && state !== 'stopped')
    .map(({ name }) => ({ name, connections: sessions[name] ?? null }));

/** Present only for a member of a quorum group that votes or will vote. */
function votesOf({ commit, members }: GroupStatus, change: number): Pick<Effect, 'votes'> {
  const before = members.filter(({ voter }) => voter).length;
  return commit === 'quorum' && change !== 0 ? { votes: { before, after: before + change } } : {};
}

/** Whether commits wait while this replica is down, for which the decider refuses to stop it. */
const holdsCommits = (scene: Scene, group: GroupStatus, member: string): Promise<boolean> =>
  dryRun(scene, group, 'stop', member).then(
    () => false,
    (error: unknown) => {
      if (!hasCode(error, 'unsafe', 'state-conflict', 'older-release')) throw error;
      return error.code === 'unsafe';
    },
  );

function measured(
  { volumes }: StatusDocument,
  spec: GroupSpec,
  member: Pick<MemberStatus, 'name' | 'role'>,
): { name: string; clones: boolean; exclusive: number; logical: number } | undefined {
  const wanted = volumeOf(spec, { name: member.name, role: member.role as Role });
  const volume = volumes.find(({ name }) => name === wanted);
  if (volume === undefined) return undefined;
  const [only, ...namesakes] = volume.members.filter(({ name }) => name === member.name);
  const sizes = only === undefined || namesakes.length > 0 ? { exclusive: 0, logical: 0 } : only;
  return { ...sizes, name: volume.name, clones: volume.driver !== 'copy' };
}

const sized = (bytes: number | undefined): Pick<Effect, 'bytes'> => (bytes ? { bytes } : {});

/** How a member gets its data. A logger has none. */
function copyFor(
  status: StatusDocument,
  group: GroupStatus,
  spec: GroupSpec,
  member: Pick<MemberStatus, 'name' | 'role'> & { upstream?: string | null },
): Pick<Effect, 'copy' | 'bytes'> {
  const withData = group.members.filter(({ role }) => role !== 'logger');
  const source =
    withData.find(({ name }) => name === member.upstream) ??
    withData.find(({ name }) => name === group.primary);
  if (member.role === 'logger' || source === undefined || source.name === member.name) return {};
  const from = measured(status, spec, source);
  const clones = from?.clones === true && from.name === measured(status, spec, member)?.name;
  return {
    copy: { how: clones ? 'clone' : 'copy', source: source.name },
    ...(!clones && sized(from?.logical)),
  };
}

function memberIn(
  { status }: Scene,
  request: { group?: string; member: string },
): { group: GroupStatus; member: MemberStatus } {
  return chooseMember(status.groups, memberOf(request));
}

async function branchNamed(
  { cluster, control: { signal } }: Scene,
  { kind: _kind, ...which }: RequestOf<'branch-reset' | 'branch-remove'>,
): Promise<BranchStatus> {
  const { branch } = await cluster.call('GET /v1/branch', which, { signal });
  if (branch !== null) return branch;
  throw new PgorbitError('no-such-branch', `there is no branch ${which.name}`);
}

/** Where a branch on `host` would get its data. */
async function branchSource(
  scene: Scene,
  host: string,
  { group, from, at }: BranchOrigin & { group: string },
): Promise<Pick<Effect, 'copy' | 'bytes'>> {
  const { control, cluster, status } = scene;
  // A branch of the past needs no primary.
  if (at === null) await dryRun(scene, groupAmong(status.groups, group));
  const { member, clones, restores } = await cluster.callHost(
    host,
    'POST /v1/host/branch-source',
    { group, from, at },
    { signal: control.signal },
  );
  const stopReports = onFirstGap((gap) => void reportGap(control, gap));
  try {
    if (restores) {
      const { parts } = await chooseRestore(
        control,
        { group },
        { backup: 'latest', to: at ?? 'latest' },
      );
      return { copy: { how: 'backup', source: parts[0]!.info.label } };
    }
  } catch (error) {
    if (member === null || !hasCode(error, 'no-such-backup')) throw error;
  } finally {
    stopReports();
  }
  return { copy: { how: clones ? 'clone' : 'copy', source: member! } };
}

const onBranch = ({ status }: Scene, branch: BranchStatus, rest: Partial<Effect>): Effect =>
  effectOn(status.groups.find(({ name }) => name === branch.group) ?? null, {
    subject: { name: branch.name, role: 'branch', host: branch.host },
    ...rest,
  });

async function freeBranchName({ cluster, control: { signal } }: Scene): Promise<string> {
  const { branches } = await cluster.call('GET /v1/branches', {}, { signal });
  let name = FIRST_BRANCH;
  const taken = new Set(branches.map((branch) => branch.name));
  for (let number = 2; taken.has(name); number += 1) name = `${FIRST_BRANCH}-${number}`;
  return name;
}

type Planner<Request> = { plan(scene: Scene, request: Request): Promise<Plan<Request>> }['plan'];

const PLANS: { [K in ActionKind]: Planner<RequestOf<K>> } = {
  async switchover(scene, request) {
    const group = groupAmong(scene.status.groups, request.group);
    const { to, sessions } = await dryRun(scene, group, 'switchover', request.to ?? null);
    const { member } = chooseMember([group], to!);
    const old = group.members.filter(({ name }) => name === group.primary);
    return {
      request: { ...request, to: member.name },
      effect: effectOn(group, { subject: subjectOf(member), stops: stopsOf(old, sessions) }),
    };
  },

  async add(scene, request) {
    const { control, cluster, status } = scene;
    const group = groupAmong(status.groups, request.group);
    await dryRun(scene, group);
    const command = `add ${request.role}`;
    const { asked } = await planEdit(control, cluster.name, { command }, request);
    const spec = asked.spec.groups[group.name]!;
    const { name, host, role } = spec.members[asked.added[0]!]!;
    return {
      request: { ...request, name, host },
      effect: effectOn(group, {
        subject: { name, role, host },
        ...copyFor(status, group, spec, { name, role }),
        ...votesOf(group, role === 'standby' ? 0 : 1),
        warnings: asked.warnings,
      }),
    };
  },

  async restart(scene, request) {
    const one = request.member === undefined ? null : memberIn(scene, { member: '', ...request });
    const group = one?.group ?? groupAmong(scene.status.groups, request.group);
    const { sessions } = await dryRun(scene, group, 'restart', request.member ?? null);
    const isPrimary = ({ name }: MemberStatus): number => Number(name === group.primary);
    const members = one === null ? group.members : [one.member];
    return {
      request,
      effect: effectOn(group, {
        subject: one && subjectOf(one.member),
        stops: stopsOf(
          members.toSorted((a, b) => isPrimary(a) - isPrimary(b)),
          sessions,
        ),
        ...(one !== null &&
          !isPrimary(one.member) &&
          (await holdsCommits(scene, group, one.member.name)) && { holdsCommits: true }),
      }),
      mark: members.map(({ pid }) => pid),
    };
  },

  async remove(scene, request) {
    const { control, cluster, status } = scene;
    const { group, member } = memberIn(scene, request);
    const { sessions } = await dryRun(scene, group);
    const edit = { kind: 'remove' as const, members: [memberOf(request)] };
    const { plan, asked } = await planEdit(control, cluster.name, { command: 'remove' }, edit);
    const losses = lossesOf(plan.before, asked.spec, edit);
    return {
      request,
      effect: effectOn(group, {
        subject: subjectOf(member),
        stops: stopsOf([member], sessions),
        ...sized(measured(status, plan.before!.groups[group.name]!, member)?.exclusive),
        ...votesOf(group, member.voter ? -1 : 0),
        warnings: [...losses, ...asked.warnings],
      }),
      mark: losses,
    };
  },

  async reinit(scene, request) {
    const { group, member } = memberIn(scene, request);
    const { sessions } = await dryRun(scene, group, 'reinit', member.name);
    const { spec } = await scene.cluster.document();
    return {
      request,
      effect: effectOn(group, {
        subject: subjectOf(member),
        stops: stopsOf([member], sessions),
        ...copyFor(scene.status, group, spec.groups[group.name]!, member),
      }),
      mark: group.results.find(({ kind }) => kind === 'reclone')?.id,
    };
  },

  async stop(scene, request) {
    const { group, member } = memberIn(scene, request);
    const { sessions } = await dryRun(scene, group, 'stop', member.name);
    return {
      request,
      effect: effectOn(group, { subject: subjectOf(member), stops: stopsOf([member], sessions) }),
    };
  },

  async start(scene, request) {
    const { group, member } = memberIn(scene, request);
    await dryRun(scene, group, 'start', member.name);
    return { request, effect: effectOn(group, { subject: subjectOf(member) }) };
  },

  async pause(scene, request) {
    for (const group of scene.status.groups) await dryRun(scene, group, 'pause');
    return { request, effect: effectOn(null) };
  },

  async resume({ status }, request) {
    return { request, effect: effectOn(null), mark: status.paused?.since };
  },

  async backup(scene, request) {
    const { control, cluster, status } = scene;
    const group = chooseClientGroup(status.groups, request.group);
    const parts = [group.name, ...(group.sharding?.datanodes ?? [])];
    for (const name of parts) await dryRun(scene, groupAmong(status.groups, name));
    const { where } = archivedTo((await cluster.document()).spec, group.name);
    const source = chooseSource(group, undefined).name;
    const { backups } = await listStored(control, { group: group.name });
    const stored = backups.toSorted((a, b) => a.info.stoppedAt.localeCompare(b.info.stoppedAt));
    const isIncremental = request.incremental === true;
    const last = stored.findLast(({ info }) => (info.parent !== undefined) === isIncremental)?.info;
    // The backup of a gtm is only a part of that of the cluster.
    const compared = last !== undefined &&
      parts.length === 1 && {
        bytes: last.bytes,
        last: { ms: Date.parse(last.stoppedAt) - Date.parse(last.startedAt), time: last.stoppedAt },
      };
    return {
      request,
      effect: effectOn(group, {
        repository: where,
        ...(parts.length === 1 && { copy: { how: 'copy', source } }),
        ...compared,
      }),
      mark: stored.at(-1)?.info.label,
    };
  },

  async 'branch-create'(scene, request) {
    const { cluster, control, status } = scene;
    const group = chooseClientGroup(status.groups, request.group);
    if (request.at !== undefined && Date.parse(request.at) > Date.now())
      throw new PgorbitError('target-unreachable', `${request.at} is in the future`, {
        hint: 'choose an earlier moment, or the present data',
      });
    const name = request.name ?? (await freeBranchName(scene));
    const origin = {
      group: group.name,
      at: request.at === undefined ? null : targetOf(request.at),
    };
    const options = { signal: control.signal };
    const { host } = await cluster.call('POST /v1/branch/plan', { name, ...origin }, options);
    return {
      request: { ...request, name },
      effect: effectOn(group, {
        subject: { name, role: 'branch', host },
        ...(await branchSource(scene, host, { ...origin, from: null })),
      }),
    };
  },

  async 'branch-reset'(scene, request) {
    const branch = await branchNamed(scene, request);
    return {
      request: { ...request, host: branch.host },
      effect: onBranch(scene, branch, await branchSource(scene, branch.host, branch)),
      mark: branch.data?.madeAt,
    };
  },

  async 'branch-remove'(scene, request) {
    const branch = await branchNamed(scene, request);
    return {
      request: { ...request, host: branch.host },
      effect: onBranch(scene, branch, {}),
      mark: branch.data?.madeAt,
    };
  },

  async undo(scene, request) {
    const group = groupAmong(scene.status.groups, request.group);
    await dryRun(scene, group);
    const plan = await prepareFound(scene.control, request);
    const { host, mistake, backup, merging = [] } = plan;
    const steps = request.merge ? merging : plan.steps;
    const changes = request.merge && (await countFound(scene.control, plan));
    return {
      request,
      effect: effectOn(group, {
        subject: { name: mistake.id, role: 'mistake', host },
        ...(backup !== null && { copy: { how: 'backup', source: backup } }),
        undo: { mistake, steps, ...(changes && { changes }) },
      }),
      mark: steps,
    };
  },
};

/** @throws Waiting, or PgorbitError with the reason for a refusal */
export function planOf(scene: Scene, request: ActionRequest): Promise<Plan> {
  const plan: Planner<ActionRequest> = PLANS[request.kind];
  return plan(scene, request);
}
