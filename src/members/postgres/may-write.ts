/** Whether a member's server may start and accept writes. */
import type { Goal } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Member } from './member.ts';

/**
 * Whether the member may accept writes, because no other member can have been promoted, on this
 * site or on the other one. On shared storage no lease is needed, because a new primary fences the
 * old one.
 */
export function mayWrite(member: Member): boolean {
  const { environment, orders, place } = member;
  const needsLease = traitsOf(place).needsLease && orders.spec.withoutMajority === 'stop';
  return !environment.superseded() && (!needsLease || environment.leased());
}

/**
 * Whether a running server may continue to accept writes. Unlike mayWrite(), this allows an agent
 * that has just started the duration of one lease to reach the leading agent.
 */
export function mayKeepWriting(member: Member): boolean {
  return mayWrite(member) || (member.environment.justStarted() && !member.environment.superseded());
}

/** Whether the server accepts writes without the lease. If so, no query may delay its shutdown. */
export function mustStop(member: Member): boolean {
  const { goal, leaves } = member.orders;
  const { observation, server } = member;
  // A server that does not answer the agent may still serve its clients.
  const isSilentPrimary = goal.kind === 'primary' && server.postmaster !== null;
  return (
    (observation === null ? isSilentPrimary : !observation.inRecovery) &&
    !server.stopping &&
    goal.kind !== 'create' &&
    leaves !== true &&
    !mayKeepWriting(member)
  );
}

/**
 * Checks again that a server that is started as a primary may accept writes. The agent may have
 * been suspended after it decided on the start, and another member may have been promoted
 * meanwhile.
 * @throws `unsafe`
 */
export function refuseUnleased(member: Member, as: 'primary' | 'standby', goal: Goal): void {
  if (
    as === 'standby' ||
    goal.kind === 'create' ||
    member.orders.leaves === true ||
    mayWrite(member)
  )
    return;
  const why = whyNoWrites(member);
  throw new PgorbitError('unsafe', `${member.place.member} does not accept writes: ${why}`);
}

/**
 * Checks that the data have the incarnation that the orders ask for. The agent may have been
 * suspended after it decided on the start.
 * @throws `unsafe`
 */
export function refuseOutdated({ orders, place }: Member, incarnation: number): void {
  if (orders.goal.kind === 'follow' && incarnation < orders.record.incarnation)
    throw new PgorbitError('unsafe', `${place.member} is not started, because it needs new data`);
}

/** The reason for which mayWrite() is false. */
export const whyNoWrites = ({ environment }: Member): string =>
  environment.superseded()
    ? 'the other site is the primary one now'
    : 'its lease has expired, because a majority of the agents is out of reach, so another member may be promoted';
