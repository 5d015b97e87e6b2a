/**
 * Operations on one group of a running cluster. The agents perform them, one at a time in each
 * group. This file plans an operation from the cluster's status, requests it, and waits until it
 * has ended.
 */
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { OperateRequest } from '../../model/record.ts';
import { lossByForce } from '../../decide/cluster/losses.ts';
import { PgorbitError } from '../../system/errors.ts';
import { requireConsentKnown } from '../../common/change.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { chooseMember, groupAmong } from '../../decide/cluster/names.ts';
import { Follower, seenIn } from '../observe/follow.ts';
import { awaitReclones } from '../observe/reclones.ts';
import { checkedStatus } from '../observe/wait.ts';

/**
 * A switchover may have to wait for the checkpoint of a large primary, and a restart for every
 * member in turn.
 */
const DEFAULT_TIMEOUT_MS = 300_000;

export interface Operated {
  operation: OperateRequest['kind'];
  group: string;
  /** The result reported by the group, without a full stop. */
  message: string;
  primary: string | null;
  status: StatusDocument;
}

/**
 * Makes `member` the primary, by default the replica with the most WAL. No transactions are lost.
 * Without `acceptLoss`, throws `unsafe` if unlogged tables or logical slots would be.
 */
export function switchover(
  control: Control,
  { acceptLoss, ...which }: Which & { acceptLoss?: boolean | undefined },
): Promise<Operated> {
  return operate(control, (groups, status) => {
    if (acceptLoss) requireConsentKnown(status, '`--accept-loss`');
    const { group, member } = choose(groups, which);
    if (member !== null && member === group.primary)
      throw new PgorbitError('usage', `${member} is the primary already`, {
        hint: 'see `pgorbit status`',
      });
    return {
      request: {
        kind: 'switchover',
        group: group.name,
        to: member,
        ...(acceptLoss && { acceptLoss }),
      },
      step: `switch over from ${group.primary ?? 'the primary'}${member === null ? '' : ` to ${member}`}`,
    };
  });
}

/**
 * Makes a member the primary after the old primary has failed. The old primary is fenced
 * permanently. Throws `unsafe` without `force`.
 */
export function promote(
  control: Control,
  wanted: string,
  { force, acceptLoss }: { force: boolean; acceptLoss: boolean },
): Promise<Operated> {
  return operate(control, (groups) => {
    const { group, member } = chooseMember(groups, wanted);
    const old = group.primary ?? 'the old primary';
    const loss = lossByForce(group, member);
    if (force && loss !== null) control.progress.warn(loss);
    if (!force)
      throw new PgorbitError(
        'unsafe',
        `promoting ${member.name} by hand fences ${old} permanently: it will be reinitialized as a replica${loss === null ? '' : `; ${loss}`}`,
        {
          hint: `if ${old} is dead: pgorbit promote ${wanted} --force${acceptLoss ? ' --accept-loss' : ''}; if it is still running: pgorbit switchover --to ${wanted}`,
        },
      );
    return {
      request: { kind: 'promote', group: group.name, member: member.name, force, acceptLoss },
      step: `promote ${member.name}`,
    };
  });
}

/** Restarts one member, or all members of a group one at a time, the primary last. */
export function restart(control: Control, which: Which): Promise<Operated> {
  return operate(control, (groups) => {
    const { group, member } = choose(groups, which);
    const { name, primary } = group;
    return {
      request: { kind: 'restart', group: name, members: member === null ? null : [member] },
      step:
        member === null
          ? `restart group ${name}, replicas first, one member at a time`
          : `restart ${member}`,
      warning:
        primary !== null && (member === null || member === primary)
          ? `${primary} is the primary: writes wait while it restarts, and its clients are cut off`
          : undefined,
    };
  });
}

/** Makes one member, or all members of a group, reload their settings. */
export function reload(control: Control, which: Which): Promise<Operated> {
  return operate(control, (groups) => {
    const { group, member } = choose(groups, which);
    return {
      request: { kind: 'reload', group: group.name, members: member === null ? null : [member] },
      step: `reload ${member ?? `group ${group.name}`}`,
      // Not refused, because a reload is also what mends it.
      warning: group.reasons?.find(({ code }) => code === 'certificate-unverified')?.message,
    };
  });
}

/**
 * Selects a member (`n1` or `main/n1`) or a whole group. If both are undefined, the only group is
 * selected.
 */
export interface Which {
  member?: string | undefined;
  group?: string | undefined;
}

function choose(
  groups: readonly GroupStatus[],
  { member, group }: Which,
): { group: GroupStatus; member: string | null } {
  if (member !== undefined && group === undefined) {
    const chosen = chooseMember(groups, member);
    return { group: chosen.group, member: chosen.member.name };
  }
  const chosen = groupAmong(groups, group);
  return {
    group: chosen,
    member: member === undefined ? null : chooseMember([chosen], member).member.name,
  };
}

export interface Planned {
  request: OperateRequest;
  /** The text for the progress display. */
  step: string;
  /** A warning that is shown before the operation begins. */
  warning?: string | undefined;
}

/** Reads the status, plans the operation, requests it, and waits until it has ended. */
export async function operate(
  control: Control,
  plan: (groups: GroupStatus[], status: StatusDocument) => Planned,
  timeoutMs = DEFAULT_TIMEOUT_MS,
): Promise<Operated> {
  const { progress } = control;
  return withCluster(control, async (cluster) => {
    const before = await cluster.status();
    const { request, step, warning } = plan(before.groups, before);
    if (warning !== undefined) progress.warn(warning);
    if (request.kind === 'switchover') {
      const { name, members } = groupAmong(before.groups, request.group);
      const replicas = members.filter(({ role }) => role === 'replica');
      const needed = request.to ?? (replicas.length === 1 ? replicas[0]!.name : null);
      await awaitReclones(control, cluster, (one) => one.group === name && one.subject === needed);
    }
    progress.step(step);
    const message = await runOperation(control, cluster, request, new Deadline(control, timeoutMs));
    const status = await (request.kind === 'reload'
      ? cluster.status()
      : checkedStatus(control, cluster));
    progress.done();
    return {
      operation: request.kind,
      group: request.group,
      message,
      primary: status.groups.find((one) => one.name === request.group)?.primary ?? null,
      status,
    };
  });
}

/**
 * Requests an operation and waits for it. Returns its message. Throws the reason if the operation
 * is refused or fails.
 */
export async function runOperation(
  control: Control,
  cluster: Cluster,
  request: OperateRequest,
  deadline: Deadline,
): Promise<string> {
  const { signal, progress } = control;
  const { id } = await cluster.call('POST /v1/operate', request, { signal });
  // A reload is done at once by each agent, and has no recorded result.
  if (request.kind === 'reload') return 'reloaded';
  const before = progress.background;
  progress.background = `The ${request.kind} of group ${request.group} continues without this command: \`pgorbit status\` and \`pgorbit events -f\` show it.`;
  const { detail } = await new Follower(control, cluster, {
    id,
    deadline,
    look: (status) => seenIn(status, request.group, id),
  }).result();
  progress.background = before;
  return detail;
}
