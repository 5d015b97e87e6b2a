/** What the clients of a group get at present. Pure. */
import type { GroupStatus, MemberStatus, RouterStatus } from '../../../model/api.ts';

export const accepts = ({ pid, error }: RouterStatus): boolean => pid !== null && error === null;

/** Whether the group has routers, and none of them is known to accept clients. */
export const isShut = ({ routers }: GroupStatus): boolean =>
  routers.length > 0 && !routers.some(accepts);

/** The primary, if it is known to take writes. */
export function writerOf({ state, primary, members }: GroupStatus): MemberStatus | undefined {
  return members.find((one) => state !== 'down' && one.name === primary && one.state === 'running');
}

/** The members that are known to get the reads: the replicas, or else the primary. */
export function readersOf(group: GroupStatus): MemberStatus[] {
  const replicas = group.members.filter(
    ({ role, reads, pid, state }) =>
      role === 'replica' &&
      reads !== false &&
      pid !== null &&
      (state === 'streaming' || state === 'catching-up'),
  );
  const writer = writerOf(group);
  return replicas.length > 0 || writer === undefined ? replicas : [writer];
}
