/**
 * A switchover needs an election if the old primary did not shut down cleanly, or if its successor
 * lacks WAL. Unlike a failover, it can't do without the old primary, whose WAL may have commits that
 * no other member has.
 */
import type { Promotion } from '../../model/record.ts';
import { type Context, covers, leaseOverMs } from './context.ts';
import { arePromisesAFence, askedMembers } from './witnesses.ts';

/** After this time without its promise, the old primary counts as lost, as with a hung disk. */
export const PROMISE_MS = 15_000;
/** After this time without serving its WAL, the old primary is promoted itself. */
const SERVE_MS = 60_000;
/** After this many failed promotions, the others do without the old primary. */
const ATTEMPTS = 3;

/** Whether the election belongs to a switchover, and the old primary can still take part. */
export function isHandOver(context: Context, { operation, primary, attempts }: Promotion): boolean {
  const asked = context.record.operation;
  if (asked?.kind !== 'switchover' || asked.id !== operation || primary === null) return false;
  // It can't start to send the rest, and the other voters have all acknowledged commits.
  if (context.report(primary)?.disk?.full === true) return !arePromisesAFence(context);
  return (
    attempts < ATTEMPTS && context.silence(primary) < leaseOverMs(context.spec, context.record)
  );
}

const waited = (context: Context): number => context.heldFor(`pause:${context.record.term}`, true);

/** Whether the old primary's disk is full, and no other member is known to have all its WAL. */
export function awaitsFullPrimary(context: Context, promotion: Promotion): boolean {
  const old = context.report(promotion.primary ?? '');
  if (old?.disk?.full !== true || !isHandOver(context, promotion)) return false;
  const { term } = context.record;
  const end = old.promised;
  return (
    end?.term !== term ||
    !askedMembers(context).some(({ name, incarnation, stoppedSince }) => {
      const report = name === old.member || stoppedSince ? null : context.report(name);
      const own = report?.incarnation === incarnation ? report.promised : null;
      return own?.term === term && !own.astray && covers(own, end);
    })
  );
}

/** Whether the old primary has yet to say where its WAL ends, or can't send the rest. */
export const awaitsOldPrimary = (context: Context, promotion: Promotion): boolean =>
  awaitsFullPrimary(context, promotion) ||
  (isHandOver(context, promotion) &&
    context.report(promotion.primary ?? '')?.promised?.term !== context.record.term &&
    waited(context) < PROMISE_MS);

/** Whether the old primary is to start as a standby, so that its successor can stream the rest. */
export const oldPrimaryServes = (context: Context, promotion: Promotion, best: string): boolean =>
  isHandOver(context, promotion) &&
  best === promotion.primary &&
  promotion.attempts === 0 &&
  context.report(best)?.failures === 0 &&
  waited(context) < SERVE_MS;
