/**
 * A restore in place abandons a timeline, on which the cluster has nevertheless been until then. The
 * history file of the new timeline says so in its last line, as a part of the reason. PostgreSQL
 * copies that line into all later histories, and it is archived with them. Pure.
 */
import type { Abandoned } from '../../model/restore.ts';
import type { HistoryEntry, TimelineHistory } from '../../wal/history.ts';

/** `ms` is the time of the restore, in milliseconds since 1970. */
export interface Abandonment extends Abandoned {
  ms: number;
}

const NOTE = /; restored in place at (\S+) instead of timeline (\d+)(?:, which ended at (\S+))?$/;

export function withAbandonment(
  { timeline, parents }: TimelineHistory,
  left: Abandonment,
): TimelineHistory {
  const last = parents.at(-1)!;
  const end = left.lsn === null ? '' : `, which ended at ${left.lsn}`;
  const reason = `${last.reason.replace(NOTE, '') || 'recovery'}; restored in place at ${new Date(left.ms).toISOString()} instead of timeline ${left.timeline}${end}`;
  return { timeline, parents: [...parents.slice(0, -1), { ...last, reason }] };
}

/** @returns null unless a restore in place has begun the timeline after this entry */
export function abandonmentIn({ reason }: HistoryEntry): Abandonment | null {
  const [, time, timeline, lsn = null] = NOTE.exec(reason) ?? [];
  return time === undefined ? null : { ms: Date.parse(time), timeline: Number(timeline), lsn };
}

/** What selects the timeline to follow. With neither field, it is the present one. */
export interface Moment {
  ms?: number;
  timeline?: number;
}

/**
 * The last timeline of the history that the cluster had at this moment, and how it was abandoned,
 * if it was. Null if there has been no restore in place, and no timeline was named.
 */
export function timelineOf(
  histories: readonly TimelineHistory[],
  { ms = Infinity, timeline }: Moment,
): { timeline: number; left: Abandonment | undefined } | null {
  const all = histories
    .flatMap(({ parents }) => parents.flatMap((entry) => abandonmentIn(entry) ?? []))
    .sort((a, b) => a.ms - b.ms);
  const later = all.filter((one) => one.ms > ms);
  if (timeline !== undefined)
    return { timeline, left: later.find((one) => one.timeline === timeline) };
  if (all.length === 0) return null;
  const [left] = later;
  const begun = histories.filter(
    (one) => one.parents.length > 0 && one.timeline <= (left?.timeline ?? Infinity),
  );
  return { timeline: Math.max(1, ...begun.map((one) => one.timeline)), left };
}
