/**
 * Ends an election by giving the group back to its old primary. Nobody is promoted: the server is
 * started in place, so it keeps its timeline and the contents of its unlogged tables.
 */
import { comparePositions, positionOf, type Context } from './context.ts';
import { proveByPromise, startNewIncarnation } from './proof.ts';
import { repairRecalled } from './recall.ts';
import { awaitedWriters } from './sole-copy.ts';
import { ABSENT_MS, askedMembers, hasAnswered, hasSeveralDisks } from './witnesses.ts';
import type { MemberRecord, Promotion, WalPosition } from '../../model/record.ts';

interface Promised {
  member: MemberRecord;
  position: WalPosition;
}

/**
 * Resumes the old primary if no member has more WAL. With voters, all members must have answered: if
 * an absent one had more, the timeline would get two histories, which PostgreSQL can't tell apart.
 * Without them, it resumes if it has WAL that no replica has.
 * @param promised the members whose promise counts
 */
export function resume(
  context: Context,
  promotion: Promotion,
  promised: readonly Promised[],
): boolean {
  const { record } = context;
  const old = promised.find(({ member }) => member.name === promotion.primary);
  if (old === undefined || promotion.attempts > 0) return false;
  const { name, stoppedSince } = old.member;
  if (stoppedSince !== undefined) return false;
  if (record.timelines.some(({ timeline }) => timeline > old.position.timeline)) return false;
  if (!hasSeveralDisks(context)) {
    // As a standby it could send the rest, but might never open, and would take as long to recover.
    const hasSoleCopy =
      promotion.operation === null &&
      awaitedWriters(context, promotion).includes(name) &&
      promised.every((one) => one === old || comparePositions(one.position, old.position) < 0);
    if (hasSoleCopy) giveBack(context, promotion, old, promised);
    return hasSoleCopy;
  }
  // A failover also ends here if the primary turns out to have been shut down, as for a reboot.
  const rebooted = promotion.operation === null && context.report(name)?.cleanStop === true;
  const hasMore = (other: string): boolean => {
    const report = context.report(other);
    const position = report?.promised?.term === record.term ? report.promised : positionOf(report);
    return comparePositions(position, old.position) > 0;
  };
  if (
    !(promotion.restart === true || rebooted) ||
    !askedMembers(context).every((member) => hasAnswered(context, member.name)) ||
    Object.keys(record.members).some(hasMore)
  )
    return false;
  // Nobody waits for a member that has not joined, although it may have received WAL already.
  for (const { name: other, former, incarnation, automatic } of unjoinedAbsentees(context)) {
    startNewIncarnation(context, other, { reinitMethod: 'copy', ...(automatic && { automatic }) });
    // Data from before a fork have no WAL of the timeline that continues now.
    if (former?.forked && former.replacedBy === incarnation)
      context.changeMember(other, { former: { ...former, replacedBy: incarnation + 1 } });
  }
  giveBack(context, promotion, old, promised);
  return true;
}

function giveBack(
  context: Context,
  promotion: Promotion,
  old: Promised,
  promised: readonly Promised[],
): void {
  const { name, restarts } = old.member;
  proveByPromise(context, promised, old.position);
  context.change({ primary: name, promotion: null });
  repairRecalled(context, promotion);
  context.changeMember(name, { restarts: restarts + 1 });
  context.tell({
    level: 'info',
    kind: 'primary-resumed',
    member: name,
    message: `no member has more WAL than ${name}, which remains the primary in term ${context.record.term}`,
  });
}

export const unjoinedAbsentees = (context: Context): MemberRecord[] =>
  Object.values(context.record.members).filter(
    ({ name, role, joined, goal }) =>
      !joined && role !== 'standby' && goal.kind !== 'remove' && !hasAnswered(context, name),
  );

/**
 * With `failover: manual` and during a pause, calls off the election for a restart if the old
 * primary's agent falls silent. The new term keeps that member from starting on the strength of its promise.
 */
export function callOff(context: Context, promotion: Promotion): boolean {
  const { restart, primary, attempts } = promotion;
  const isManual = context.spec.failover === 'manual';
  if (!isManual && context.record.pausedSince === undefined) return false;
  if (restart !== true || primary === null || attempts > 0) return false;
  if (context.silence(primary) < ABSENT_MS) return false;
  context.change({ term: context.record.term + 1, primary, promotion: null });
  repairRecalled(context, promotion);
  context.tell({
    level: 'warning',
    kind: 'primary-lost',
    member: primary,
    message: `lost contact with the primary ${primary} before it was restarted; no replica is promoted, because ${isManual ? 'failover is manual' : 'the cluster is paused'}`,
  });
  return true;
}
