/** Whether a member's server may start and accept writes, and what becomes of one that may not. */
import { PROMOTING } from '../../decide/group/goals.ts';
import { isArchiveSlot } from '../../model/backups.ts';
import type { Goal } from '../../model/record.ts';
import type { LeaseGrant } from '../../model/report.ts';
import { traitsOf } from '../../model/storage.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { MemberFolder } from './folder.ts';
import type { ServerProcess } from './server-process.ts';
import type { Observation } from './observe.ts';
import type { Basics } from '../base.ts';

export type Writer = Basics & {
  server: ServerProcess;
  folder: MemberFolder;
  observation: Observation | null;
  doing: string | null;
  guard: { readonly runsOnFormerLease: boolean };
};

/** A primary that has been suspended for this long is ended, so that its clients look elsewhere. */
export const SUSPENDED_AT_MOST_MS = 30_000;

export const SUPERSEDED = 'another site or cluster has taken the place of this one';
export const NO_LEASE =
  'no leading agent has renewed its lease in time, so another member may be promoted';

/**
 * Whether only the lease keeps this member from accepting writes beside another one. On shared
 * storage a new primary fences the old one.
 */
export function needsLease({ environment, observation, orders, place }: Writer): boolean {
  if (!traitsOf(place).needsLease || orders.spec.withoutMajority === 'run') return false;
  if (orders.rivals?.exist !== false) return true;
  // The record that a new agent has stored may be from before a member was added.
  return !environment.current() && observation?.slots.some((one) => !isArchiveSlot(one)) === true;
}

/** Whether another member could be promoted while this member's agent is down. */
export function needsWatchdog(member: Writer): boolean {
  const { goal, leaves, rivals, isOnlyHost } = member.orders;
  if (goal.kind === 'create' || leaves === true || isOnlyHost === true) return false;
  return rivals?.exist !== false && needsLease(member);
}

/**
 * Whether the member may accept writes, because no other member can have been promoted, on this
 * site or on the other one.
 */
export function mayWrite(member: Writer): boolean {
  const { environment, orders } = member;
  return (
    !environment.superseded() && (!needsLease(member) || environment.lease.leftIn(orders.term) > 0)
  );
}

/**
 * Whether a running server may continue to accept writes. Unlike mayWrite(), this allows a new
 * agent time to reach the leading agent: the rest of its predecessor's lease, or a few seconds if
 * nobody else can be promoted.
 */
export function mayKeepWriting(member: Writer): boolean {
  const { lease, superseded } = member.environment;
  if (mayWrite(member)) return true;
  return (
    !superseded() && (needsWatchdog(member) ? member.guard.runsOnFormerLease : lease.isAwaited())
  );
}

/**
 * Whether the leading agent has named a later term, in which this member is not the primary. An
 * agent whose disk hangs gets no new orders, but it does get this answer.
 */
export function isDeposed({ environment, orders }: Writer): boolean {
  const grant = environment.lease.grant();
  return grant !== null && grant.term > orders.term && !grant.writes;
}

/** Whether the server accepts writes, or can begin to do so without its agent. */
export function writes({ server, observation, orders, folder, doing }: Writer): boolean {
  if (server.postmaster === null || server.stopping) return false;
  if (doing === PROMOTING) return true;
  // A server that does not answer the agent may still serve its clients.
  return observation === null
    ? orders.goal.kind === 'primary' || folder.lastLook?.standbySignal === false
    : !observation.inRecovery;
}

/** Whether the server has to serve nobody from now on. */
export function mustPause(member: Writer): boolean {
  const { goal, leaves } = member.orders;
  return writes(member) && goal.kind !== 'create' && leaves !== true && !mayKeepWriting(member);
}

export interface Suspense {
  /** How long the server has been suspended, in milliseconds. */
  forMs: number;
  /** Null while the agent's orders may be older than those on which it has acted before. */
  goal: Goal['kind'] | null;
  term: number;
  /** The newest answer of a leading agent, unless its lease has ended. */
  grant: LeaseGrant | null;
  needsLease: boolean;
}

export type Fate = { is: 'wait' } | { is: 'go-on' } | { is: 'end'; why: string };

/** The goals that a member can have while its server is the primary. */
const SERVING: ReadonlySet<Goal['kind']> = new Set(['primary', 'checkpoint', 'promote', 'stop']);

/** What becomes of a suspended server. */
export function fateOf({ forMs, goal, term, grant, needsLease: isNeeded }: Suspense): Fate {
  // A grant of an earlier term may be from before this member's promotion.
  if (grant !== null && grant.term >= term && !grant.writes)
    return { is: 'end', why: `it is not the primary of term ${grant.term}` };
  if (goal !== null && !SERVING.has(goal))
    return { is: 'end', why: `it is not the primary of term ${term}` };
  if (goal !== null && (grant?.term === term || !isNeeded)) return { is: 'go-on' };
  return forMs < SUSPENDED_AT_MOST_MS
    ? { is: 'wait' }
    : {
        is: 'end',
        why: `it has been suspended for ${SUSPENDED_AT_MOST_MS / 1000} s, and no leading agent has said that it is still the primary`,
      };
}

/**
 * Checks again that a server that is started as a primary may accept writes. The agent may have
 * been suspended after it decided on the start, and another member may have been promoted
 * meanwhile.
 * @throws `unsafe`
 */
export function refuseUnleased(member: Writer, as: 'primary' | 'standby', goal: Goal): void {
  if (
    as === 'standby' ||
    goal.kind === 'create' ||
    member.orders.leaves === true ||
    (mayWrite(member) && !isDeposed(member))
  )
    return;
  const why = member.environment.superseded() ? SUPERSEDED : NO_LEASE;
  throw new PgorbitError('unsafe', `${member.place.member} does not accept writes: ${why}`);
}

/**
 * Checks that the data have the incarnation that the orders ask for. The agent may have been
 * suspended after it decided on the start.
 * @throws `unsafe`
 */
export function refuseOutdated({ orders, place }: Writer, incarnation: number): void {
  if (orders.goal.kind === 'follow' && incarnation < orders.record.incarnation)
    throw new PgorbitError('unsafe', `${place.member} is not started, because it needs new data`);
}
