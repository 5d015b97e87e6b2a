/** Checks whether a cluster is healthy and matches its manifest. Pure. */
import { onlyFollows } from '../adoption/view.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec, Role } from '../../model/spec.ts';
import { PAGE_DAMAGED } from '../group/damage.ts';
import { backupTroubles } from './backups.ts';
import { stoppedReasons } from './maintenance.ts';
import { beingRemoved } from './hosts.ts';

/** The problems for which a group counts as degraded, one sentence for each. */
export const warnings = (members: readonly MemberStatus[]): string[] =>
  members.flatMap((member) =>
    member.problems
      .filter((problem) => problem.level === 'warning')
      .map((problem) => `${member.name}: ${problem.message}`),
  );

/** A damaged page must not hold up changes, such as a new replica, which its repair may need. */
const isOnlyDamaged = ({ members }: GroupStatus): boolean =>
  members.some(({ problems }) => problems.some(({ code }) => code === PAGE_DAMAGED)) &&
  members.every(({ problems }) =>
    problems.every(({ code, level }) => level === 'info' || code === PAGE_DAMAGED),
  );

/**
 * Lists why the cluster is not yet healthy or does not match `spec`: one phrase for each member or
 * group, none when nothing is missing. Members that are stopped on request are not missed.
 * @param despiteProblems whether members may have problems that only a person can solve
 */
export function missing(
  status: StatusDocument,
  spec: ClusterSpec,
  despiteProblems = false,
): string[] {
  if (status.leaving !== undefined)
    return status.leaving.map((name) => `datanode ${name} is being deleted`);
  return Object.values(spec.groups).flatMap((wanted) => {
    const group = status.groups.find((one) => one.name === wanted.name);
    if (group === undefined) return [`group ${wanted.name} is not known yet`];
    const members = Object.values(wanted.members).flatMap((member) => {
      const there = group.members.find((one) => one.name === member.name);
      if (there === undefined) return [`${member.name} has not been created yet`];
      if (there.stoppedSince !== undefined) return [];
      if (isUp(there)) return there.reloading ? [`${member.name} is reloading its settings`] : [];
      return [`${member.name} is ${there.state}${there.step === null ? '' : ` (${there.step})`}`];
    });
    const leaving = group.members
      .filter((member) => wanted.members[member.name] === undefined)
      .map(beingRemoved);
    const all = [...members, ...leaving];
    if (all.length > 0) return all;
    // The group counts as healthy until an archiver that has just started finds a fault.
    // A standby site has none.
    const archive = onlyFollows(status) ? null : group.archive;
    if (group.state === 'healthy' && archive !== null && archive.state !== 'streaming')
      return [`the archiver of group ${wanted.name} is ${archive.state}`];
    const tolerated = [
      ...stoppedReasons(group.members),
      ...(despiteProblems || isOnlyDamaged(group) ? warnings(group.members) : []),
      // The next change may be what mends them.
      ...backupTroubles(group.backups),
    ];
    return group.state === 'healthy' || group.reason === tolerated.join('; ')
      ? []
      : [`group ${wanted.name} is ${group.state}${group.reason === '' ? '' : `: ${group.reason}`}`];
  });
}

/** The state of the whole cluster, in a word. */
export function overallState({
  groups,
  agents,
}: StatusDocument): GroupStatus['state'] | 'not set up yet' {
  const states = new Set(groups.map((group) => group.state));
  if (states.size === 0) return 'not set up yet';
  if (states.has('down')) return 'down';
  return states.has('degraded') || agents.some((agent) => agent.state === 'unreachable')
    ? 'degraded'
    : 'healthy';
}

/** Whether something reports an error or is silent, so that waiting alone may not help. */
export const isBroken = ({ agents, groups }: StatusDocument): boolean =>
  groups.some(({ members, routers, archive }) =>
    [...members, ...routers, ...(archive === null ? [] : [archive])].some(
      ({ host, error }) =>
        error !== null ||
        (host !== null && !agents.some((one) => one.host === host && one.state !== 'unreachable')),
    ),
  ) || groups.some(({ members }) => warnings(members).length > 0);

export function isUp(member: MemberStatus): boolean {
  return member.role === ('primary' satisfies Role)
    ? member.state === 'running'
    : member.state === 'streaming' || member.state === 'running';
}

export function unhealthy(group: GroupStatus): string[] {
  return group.members.filter((member) => !isUp(member)).map((member) => member.name);
}

/** The errors that members report at present. */
export function complaints(status: StatusDocument): string[] {
  return status.groups.flatMap((group) =>
    group.members.flatMap((member) =>
      member.error === null
        ? []
        : [
            `${member.name}: ${member.error.message}${member.error.hint === undefined ? '' : ` (${member.error.hint})`}`,
          ],
    ),
  );
}

/** Members with settings that take effect at their next restart. */
export function pendingRestarts(group: GroupStatus): { member: string; settings: string[] }[] {
  return group.members
    .filter((member) => member.pendingRestart.length > 0)
    .map((member) => ({ member: member.name, settings: member.pendingRestart }));
}

/** Whether the host's agent does not report. Its processes outlive it, so their state is unknown. */
export const isUnheard = ({ agents }: Pick<StatusDocument, 'agents'>, host: string): boolean =>
  agents.some((agent) => agent.host === host && agent.state === 'unreachable');
