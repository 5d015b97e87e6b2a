/** The numbers of a group's timelines, and where each forks from its parent. */
import { same } from '../../system/same.ts';
import {
  isUnknownTimeline,
  lsnNumber,
  TIMELINES_KEPT,
  type Context,
  type Seen,
} from './context.ts';
import type {
  GroupRecord,
  PromisedPosition,
  TimelineFork,
  WalPosition,
} from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';

type Timelines = GroupRecord['timelines'];

/**
 * Merges the forks that a primary reports (`begun`) into `known`, oldest first. If both contain a
 * timeline, `begun` wins. Returns `known` itself if nothing changes.
 */
export function withTimelines(known: Timelines, begun: Timelines): Timelines {
  const others = known.filter((one) => !begun.some(({ timeline }) => timeline === one.timeline));
  const all = [...others, ...begun].sort((a, b) => a.timeline - b.timeline).slice(-TIMELINES_KEPT);
  return same(all, known) ? known : all;
}

/**
 * The rule that records the primary's timeline history or, on a standby site, the other site's.
 * That history may be older than this cluster. A member with WAL from a timeline outside it cannot
 * stream from the primary.
 */
export function learnTimelines(context: Context): boolean {
  const { record, input } = context;
  const primary = record.primary === null ? null : context.report(record.primary);
  const begun =
    record.standbySite === true
      ? input.site?.upstream?.timelines
      : record.promotion === null && primary?.inRecovery === false
        ? primary.history
        : null;
  const timelines = withTimelines(record.timelines, begun ?? []);
  if (timelines === record.timelines) return false;
  context.change({ timelines });
  // The members here may have commits that the other site's new primary lacks.
  const timeline = input.site?.upstream?.lossyTimeline ?? 0;
  if (record.standbySite === true && timeline > (record.lastLoss?.timeline ?? 0))
    context.change({ lastLoss: { term: record.lastLoss?.term ?? 0, timeline } });
  return true;
}

/**
 * The position at which the first unknown timeline in `forks` branched off its parent.
 * @param forks the forks of the timeline and its ancestors, oldest first
 */
export function beforeUnknownTimeline(
  timelines: Timelines,
  forks: readonly TimelineFork[],
): WalPosition {
  const at = forks.findIndex(({ timeline }) => isUnknownTimeline(timelines, timeline));
  return { timeline: forks[at - 1]?.timeline ?? 1, lsn: forks[at]?.begin ?? '0/0' };
}

/**
 * The first timeline that is newer than `timeline` and began before `lsn`, if there is one. WAL
 * beyond that fork on an older timeline was abandoned. All newer timelines are checked, because a
 * timeline need not be the child of the one before it: without a quorum, the promoted member may
 * never have received the preceding timeline.
 */
export const forkBefore = (
  timelines: Timelines,
  { timeline, lsn }: WalPosition,
): TimelineFork | undefined =>
  timelines.find((one) => one.timeline > timeline && lsnNumber(lsn) > lsnNumber(one.begin));

/** Whether WAL that ends at `own` certainly can't be continued to `wanted`, which is further ahead. */
export function cannotReach(
  timelines: Timelines,
  own: WalPosition,
  wanted: PromisedPosition,
): boolean {
  const ancestors = wanted.forks ?? timelines.filter((one) => one.timeline === wanted.timeline);
  return forkBefore(ancestors, own) !== undefined;
}

/** The highest timeline that was assigned or reported in this group. */
export function newestTimeline(record: GroupRecord, seen: Readonly<Record<string, Seen>>): number {
  const reported = Object.values(seen).map(({ report }) =>
    Math.max(report.timeline ?? 1, report.promised?.timeline ?? 1),
  );
  return Math.max(
    1,
    record.promotion?.timeline ?? 1,
    record.strayTimeline ?? 1,
    ...record.timelines.map(({ timeline }) => timeline),
    ...reported,
  );
}

/**
 * A timeline that no promotion has used yet. If two promotions began the same one, nobody could
 * tell their WAL apart. With two sites, one uses the odd and the other the even numbers, because
 * neither knows what the other began while they were disconnected.
 */
export function nextTimeline({ record, input }: Context): number {
  const newest = Math.max(newestTimeline(record, input.seen), input.site?.upstream?.newest ?? 1);
  // Skip the number that a replica would use if somebody promoted it by hand. Such a promotion is
  // always detected on the replica itself. But if a member with the role `standby` has streamed
  // from it, only the timeline number shows that this member has diverged too. The old primary's
  // standbys are also at risk: they keep streaming from it after it becomes a replica.
  const hasStandby = Object.values(record.members).some(({ role }) => role === 'standby');
  const next = newest + (hasStandby ? 2 : 1);
  return input.site === null || next % 2 === input.site.side ? next : next + 1;
}

/**
 * The timeline for a new promotion, or null if PostgreSQL may choose it. On a shared volume the
 * candidate knows the timelines of all its predecessors. It does not know those of another site, or
 * one that a member began when somebody promoted it by hand.
 */
export function assignTimeline(context: Context): number | null {
  const { spec, input, record } = context;
  const knowsAll =
    traitsOf(spec).readsLeftWal && input.site === null && record.strayTimeline === undefined;
  return knowsAll ? null : nextTimeline(context);
}
