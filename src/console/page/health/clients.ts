/** What the clients of a group get at present. Pure. */
import { proxiesOf, type ProxyStatus } from '../../../contract/proxies.ts';
import type { GroupStatus, MemberStatus, RouterStatus } from '../../../model/api.ts';
import type { Live } from '../../../model/live.ts';
import { isUnheard } from '../../../decide/cluster/health.ts';

/**
 * Routers outlive their agents. An agent tests its router by a login to the primary, so an error
 * says nothing about the router while the group is down.
 */
export function routerState(
  { status }: Pick<Live, 'status'>,
  group: GroupStatus,
  { host, pid, error }: RouterStatus,
): 'up' | 'down' | 'unknown' {
  if (isUnheard(status, host)) return 'unknown';
  return pid !== null && (error === null || group.state === 'down') ? 'up' : 'down';
}

export const failedRouters = (live: Pick<Live, 'status'>, group: GroupStatus): ProxyStatus[] =>
  proxiesOf(group).filter((one) => routerState(live, group, one) === 'down');

/** Whether the group has routers, and none of them accepts clients. */
export const isShut = (live: Live, group: GroupStatus): boolean =>
  proxiesOf(group).length > 0 && failedRouters(live, group).length === proxiesOf(group).length;

/** Whether clients are known to reach the group. */
export const isOpen = (live: Live, group: GroupStatus): boolean =>
  proxiesOf(group).length === 0 ||
  proxiesOf(group).some((one) => routerState(live, group, one) === 'up');

/** The primary, if its agent is silent but replicas still stream from it. */
export function unwatchedWriterOf({
  state,
  primary,
  members,
}: GroupStatus): MemberStatus | undefined {
  const streams = members.some((one) => one.upstream === primary && one.state === 'streaming');
  return members.find(
    (one) => streams && state !== 'down' && one.name === primary && one.state === 'unknown',
  );
}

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
