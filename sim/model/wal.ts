/**
 * The model of WAL: a list of records, whose length is the LSN. Timelines fork as in PostgreSQL.
 */

import type { TimelineFork } from '../../src/model/record.ts';

export interface WalRecord {
  timeline: number;
  /** The number of the commit, or null for other records (checkpoint, end of recovery). */
  commit: number | null;
}
export type Wal = WalRecord[];

/**
 * The number of records in a segment. After a reconnection, a WAL receiver reports the start of its
 * segment as its position.
 */
const SEGMENT = 16;
export const segmentStart = (position: number): number => position - (position % SEGMENT);

export const timelineOf = (wal: Wal): number => wal.at(-1)?.timeline ?? 0;
const lsns: string[] = [];
export const lsnOf = (position: number): string =>
  (lsns[position] ??= `0/${position.toString(16).toUpperCase()}`);

/** The end of the last valid record, which the server itself may not report. */
export const positionOnDisk = (wal: Wal): { timeline: number; lsn: string } => ({
  timeline: timelineOf(wal),
  lsn: lsnOf(wal.length),
});

/** The position at which a timeline starts in this WAL, or -1. */
export const beginOf = (wal: Wal, timeline: number): number =>
  wal.findIndex((record) => record.timeline === timeline);

/** The starting points of all timelines except the first. */
export function historyOf(wal: Wal): TimelineFork[] {
  const forks: TimelineFork[] = [];
  for (let i = 1; i < wal.length; i += 1) {
    const { timeline } = wal[i]!;
    if (wal[i - 1]!.timeline !== timeline) forks.push({ timeline, begin: lsnOf(i) });
  }
  return forks;
}

/**
 * Checks whether a server with the WAL `own` can continue from `source`, of which `end` records are
 * available. Like PostgreSQL (StartReplication in walsender.c, and timeline.c), this compares only
 * timelines and positions, not contents.
 * @param asked the position from which the server requests WAL. A receiver requests its whole last
 * segment again.
 */
export function admits(
  own: Wal,
  source: Wal,
  end = source.length,
  asked = own.length,
): 'ok' | 'ahead' | 'behind-timeline' | 'forked' {
  const mine = timelineOf(own);
  const theirs = source[end - 1]?.timeline ?? 0;
  if (mine > theirs) return 'behind-timeline';
  // The server requests its last segment from the start.
  if (mine === theirs) return segmentStart(own.length) > end ? 'ahead' : 'ok';
  const fork = source.findIndex((record) => record.timeline > mine);
  return asked <= fork && (own.length === 0 || source.some((record) => record.timeline === mine))
    ? 'ok'
    : 'forked';
}
