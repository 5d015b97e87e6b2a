/**
 * A restore as a new cluster says so in the history of the timeline that it begins, as a part of the
 * reason. PostgreSQL copies that line into all later histories. Pure.
 */
import type { HistoryEntry, TimelineHistory } from '../../wal/history.ts';
import { PgorbitError } from '../../system/errors.ts';

export const copyNote = (at: Date): string => `; restored as a copy at ${at.toISOString()}`;

/** The time of the restore, if one has begun the timeline after this entry. */
export const copyNoteIn = (entry: HistoryEntry | undefined): string | undefined =>
  /; restored as a copy at ([^\s;]+)/.exec(entry?.reason ?? '')?.[1];

/** For a copy that has only some databases of `cluster`. */
export const partialNote = (cluster: string): string => `; a part of cluster ${cluster}`;

/** The cluster of which the timeline after this entry has only some databases. */
export const partialNoteIn = (entry: HistoryEntry | undefined): string | undefined =>
  /; restored as a copy at \S+; a part of cluster ([^\s;]+)/.exec(entry?.reason ?? '')?.[1];

export const onlyAPart = (cluster: string): PgorbitError =>
  new PgorbitError(
    'unsafe',
    `a copy with only some databases of cluster ${cluster} can take neither its name nor its place`,
    { hint: `restore a backup of ${cluster} without --db` },
  );

/** Two clusters may each begin a timeline with the same number. */
export const isSameHistory = (a: TimelineHistory, b: TimelineHistory): boolean =>
  outline(a) === outline(b);

const outline = ({ timeline, parents }: TimelineHistory): string =>
  [timeline, ...parents.map((one) => [one.timeline, one.switchpoint, copyNoteIn(one)])].join(' ');
