/** What a pause and members that are stopped on request mean for the whole cluster. Pure. */
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import { PgorbitError } from '../../system/errors.ts';
import { onlyFollows } from '../adoption/view.ts';
import { isMajority } from '../group/quorum.ts';

/** The time of the pause, which each group records for itself; undefined if there is none. */
export const pausedSince = (records: Iterable<GroupRecord>): string | undefined =>
  [...records].flatMap((record) => record.pausedSince ?? []).sort()[0];

/** Says for each group what becomes of the work that it has begun before the pause. */
export const pauseWarnings = (status: StatusDocument): string[] =>
  status.groups.flatMap(({ name, primary, operation, restore, reason }) => {
    if (restore?.step === 'prepare' && restore.purpose !== 'rehearsal')
      return `the ${restore.purpose} of group ${name} is still being prepared, and is canceled if the cluster is paused when its data are ready`;
    return operation !== null || (primary === null && !onlyFollows(status))
      ? `group ${name} completes what it has begun: ${operation ?? reason}`
      : [];
  });

const stoppedIn = (members: readonly MemberStatus[]): string[] =>
  members.filter(({ stoppedSince }) => stoppedSince !== undefined).map(({ name }) => name);

/** Why the cluster won't become healthy until a person acts; null if it may. */
export function heldBack({ paused, groups }: StatusDocument): PgorbitError | null {
  if (paused !== undefined) {
    const reasons = groups.flatMap(({ reason }) => (reason === '' ? [] : reason)).join('; ');
    return new PgorbitError(
      'paused',
      `the cluster is paused, so nothing is started, repaired or changed${reasons === '' ? '' : ` (${reasons})`}`,
      { hint: '`pgorbit resume` ends the pause; `pgorbit start MEMBER` starts a single member' },
    );
  }
  const group = groups.find(lacksMembers);
  if (group === undefined) return null;
  const stopped = stoppedIn(group.members);
  return new PgorbitError(
    'unhealthy',
    `group ${group.name} accepts no writes, because ${stopped.map((name) => `${name} is stopped on request`).join(' and ')}`,
    { hint: `pgorbit start ${stopped.find((name) => name === group.primary) ?? stopped[0]}` },
  );
}

function lacksMembers({ members, primary }: GroupStatus): boolean {
  const stopped = stoppedIn(members);
  const voters = members.filter(({ voter }) => voter).map(({ name }) => name);
  const left = voters.filter((name) => !stopped.includes(name));
  return (primary !== null && stopped.includes(primary)) || !isMajority(voters, left);
}
