/**
 * A restore as a new cluster says so in the history of the timeline that it begins, as a part of the
 * reason. PostgreSQL copies that line into all later histories. Pure.
 */
import type { HistoryEntry, TimelineHistory } from '../../wal/history.ts';

export const copyNote = (at: Date): string => `; restored as a copy at ${at.toISOString()}`;

/** The time of the restore, if one has begun the timeline after this entry. */
export const copyNoteIn = (entry: HistoryEntry | undefined): string | undefined =>
  /; restored as a copy at ([^\s;]+)/.exec(entry?.reason ?? '')?.[1];

/** Two clusters may each begin a timeline with the same number. */
export const isSameHistory = (a: TimelineHistory, b: TimelineHistory): boolean =>
  outline(a) === outline(b);

const outline = ({ timeline, parents }: TimelineHistory): string =>
  [timeline, ...parents.map((one) => [one.timeline, one.switchpoint, copyNoteIn(one)])].join(' ');
