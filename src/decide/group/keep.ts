/**
 * Has a member's data kept as `wal-lost` if a repair could erase acknowledged commits that the
 * group lacks. Only the member's agent can count these, which its rewind does before it writes. If
 * the rewind finds commits, or can't look, the data are set aside, and the member gets a new copy.
 */
import type { MemberRecord } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { hasQuorum } from './commit-safety.ts';
import { isUnknownTimeline, positionOf, type Context } from './context.ts';
import { forkBefore } from './timelines.ts';

type Kept = NonNullable<MemberRecord['kept']>;

export const nextKeptNumber = ({ record }: Context): number =>
  Math.max(0, ...Object.values(record.members).map(({ kept }) => kept?.number ?? 0)) + 1;

export const keptUnlessRewound = (context: Context, incarnation: number, why: string): Kept => ({
  number: nextKeptNumber(context),
  incarnation,
  loss: 'likely',
  message: `its former data may have acknowledged commits that the group lacks, because ${why}`,
  unlessRewound: true,
});

/** Call it before the member's incarnation is increased. */
export function keepUnlessRewound(context: Context, name: string, why: string): void {
  const { role, incarnation, joined, kept } = context.member(name);
  // A logger is never rewound: lost-wal.ts compares its WAL with the group's.
  if (role === 'logger') return;
  // On Ceph, only the overlay of a server that has left recovery has commits that the image lacks.
  const report = context.report(name);
  const isStray = isUnknownTimeline(context.record.timelines, positionOf(report).timeline);
  const hasWritten = report?.overlay !== undefined && (report.inRecovery === false || isStray);
  const leads = context.record.standbySite === true && name === context.record.primary;
  if (role === 'replica' && traitsOf(context.spec).movesImage && !hasWritten && !leads) return;
  // The data of an earlier finding may still be in the member's folder.
  if (kept !== undefined && kept.incarnation >= incarnation - Number(!joined)) return;
  context.changeMember(name, { kept: keptUnlessRewound(context, incarnation, why) });
}

/** For a member whose WAL is no part of the group's history, although no failover has left it. */
export function keepStray(context: Context, name: string, why: string): void {
  // In a quorum group, a server that pgorbit has not promoted acknowledges nothing.
  if (!hasQuorum(context.record)) keepUnlessRewound(context, name, why);
}

/** For any member that is to be repaired: keeps its data if a promotion may have gone without them. */
export function keepIfLeftBehind(context: Context, name: string): void {
  const { lastLoss, term, timelines } = context.record;
  if (lastLoss === undefined) return;
  const { provenIn, incarnation } = context.member(name);
  const report = context.report(name);
  const position = positionOf(report);
  const isKnown =
    report?.goalTerm === term && report.incarnation === incarnation && position.timeline > 0;
  const isLeft = isKnown
    ? position.timeline <= lastLoss.timeline && forkBefore(timelines, position) !== undefined
    : provenIn < lastLoss.term;
  if (isLeft) keepUnlessRewound(context, name, 'a primary was promoted without its WAL');
}
