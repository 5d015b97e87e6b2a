/**
 * Timeline histories. The `.history` file of a timeline has one line for each ancestor, oldest
 * first: the number of the ancestor, the position at which it ended, and the reason
 * (backend/access/transam/timeline.c).
 */
import { PgorbitError } from '../system/errors.ts';
import { type Lsn, formatLsn, minLsn, parseLsn } from '../system/lsn.ts';

export interface HistoryEntry {
  timeline: number;
  /** The end of this timeline: the first position that belongs to the next timeline. */
  switchpoint: Lsn;
  reason: string;
}

export interface TimelineHistory {
  timeline: number;
  /** The ancestors, oldest first. Empty for a timeline that began with initdb. */
  parents: HistoryEntry[];
}

/** A position on a timeline. */
export interface WalPoint {
  timeline: number;
  lsn: Lsn;
}

export function historyFileName(timeline: number): string {
  return `${timeline.toString(16).toUpperCase().padStart(8, '0')}.history`;
}

/**
 * The timeline that a history file belongs to, or null if `name` is not the name of a history file.
 */
export function parseHistoryFileName(name: string): number | null {
  const match = /^([0-9A-F]{8})\.history$/.exec(name);
  const timeline = match ? Number.parseInt(match[1]!, 16) : 0;
  return timeline === 0 ? null : timeline;
}

const LINE = /^(\d+)\s+([0-9A-Fa-f]{1,8}\/[0-9A-Fa-f]{1,8})(?:\s+(.*))?$/;

/**
 * Parses a history file as readTimeLineHistory() does. `where` names the file in errors.
 * @throws PgorbitError `wal-invalid` with the number of the invalid line
 */
export function parseHistory(
  timeline: number,
  text: string,
  where = historyFileName(timeline),
): TimelineHistory {
  const parents: HistoryEntry[] = [];
  for (const [index, raw] of text.split('\n').entries()) {
    const line = raw.trim();
    if (line === '' || line.startsWith('#')) continue;
    const refuse = (why: string): never => {
      throw new PgorbitError('wal-invalid', `${where}, line ${index + 1}: ${why}: "${line}"`, {
        hint: 'copy the file again from the node that made it; PostgreSQL writes it at promotion',
      });
    };
    const match = LINE.exec(line);
    if (!match) return refuse('expected a timeline number, a WAL position and a reason');
    const parent = Number(match[1]);
    const before = parents.at(-1);
    if (parent === 0 || parent > 0xffff_ffff) refuse('not a timeline number');
    if (parent >= timeline) refuse(`a parent's number must be less than ${timeline}`);
    if (before && parent <= before.timeline) refuse('timeline numbers must increase');
    const switchpoint = parseLsn(match[2]!);
    if (before && switchpoint < before.switchpoint) refuse('switch points must not go backwards');
    parents.push({ timeline: parent, switchpoint, reason: match[3] ?? '' });
  }
  return { timeline, parents };
}

/** Formats a history file, byte for byte as writeTimeLineHistory() does. */
export function formatHistory(history: TimelineHistory): string {
  return history.parents
    .map((entry) => `${entry.timeline}\t${formatLsn(entry.switchpoint)}\t${entry.reason}\n`)
    .join('\n');
}

/**
 * All timelines of the history, oldest first, with the position where each begins (0 for the first
 * timeline) and ends (null for the last timeline).
 */
export function timelineSpans(
  history: TimelineHistory,
): { timeline: number; begin: Lsn; end: Lsn | null }[] {
  let begin: Lsn = 0n;
  const spans: { timeline: number; begin: Lsn; end: Lsn | null }[] = [];
  for (const parent of history.parents) {
    spans.push({ timeline: parent.timeline, begin, end: parent.switchpoint });
    begin = parent.switchpoint;
  }
  spans.push({ timeline: history.timeline, begin, end: null });
  return spans;
}

/** The histories of all timelines of this one, oldest first. */
export function withAncestors(history: TimelineHistory): TimelineHistory[] {
  const { parents } = history;
  return [
    ...parents.map(({ timeline }, i) => ({ timeline, parents: parents.slice(0, i) })),
    history,
  ];
}

/** The history file of a skipped timeline. It names no parent, so no standby ever follows it. */
export const RESERVATION =
  '# Reserved by pgorbit: a cancelled promotion may have created this timeline.\n';

/**
 * The numbers that promotions have skipped in this history. A standby does not stream until its
 * upstream has sent it a history file for each of them too (WalRcvFetchTimeLineHistoryFiles()).
 */
export function skippedTimelines(history: TimelineHistory): number[] {
  return history.parents.flatMap(({ timeline }, index) => {
    const next = (history.parents[index + 1] ?? history).timeline;
    return Array.from({ length: next - timeline - 1 }, (_, offset) => timeline + 1 + offset);
  });
}

/** The timeline that the byte at `lsn` belongs to (tliOfPointInHistory). */
export function timelineAt(history: TimelineHistory, lsn: Lsn): number {
  return history.parents.find((parent) => lsn < parent.switchpoint)?.timeline ?? history.timeline;
}

/**
 * The position at which `timeline` ended in this history. Null for the history's own timeline, and
 * for a timeline that is not in the history.
 */
export function switchpointOf(history: TimelineHistory, timeline: number): Lsn | null {
  return history.parents.find((parent) => parent.timeline === timeline)?.switchpoint ?? null;
}

/**
 * The timeline that follows `timeline` in this history, and the position where it begins. Null if
 * there is none.
 */
export function successorOf(history: TimelineHistory, timeline: number): WalPoint | null {
  const index = history.parents.findIndex((parent) => parent.timeline === timeline);
  if (index < 0) return null;
  const next = history.parents[index + 1] ?? history;
  return { timeline: next.timeline, lsn: history.parents[index]!.switchpoint };
}

/**
 * True if a member whose WAL ends at `point` can follow this history without being rewound: the
 * member's timeline is in the history, and its WAL does not go beyond the end of that timeline.
 */
export function isAncestor(history: TimelineHistory, point: WalPoint): boolean {
  if (point.timeline === history.timeline) return true;
  const left = switchpointOf(history, point.timeline);
  return left !== null && point.lsn <= left;
}

/**
 * Finds the last position that two histories have in common. Returns null if even their first
 * timelines differ. `lsn` is null if both histories have the same newest timeline, because they
 * have not diverged.
 */
export function forkPoint(
  a: TimelineHistory,
  b: TimelineHistory,
): { timeline: number; lsn: Lsn | null } | null {
  const left = timelineSpans(a);
  const right = timelineSpans(b);
  let common: { timeline: number; lsn: Lsn | null } | null = null;
  for (const [index, mine] of left.entries()) {
    const theirs = right[index];
    if (!theirs || theirs.timeline !== mine.timeline || theirs.begin !== mine.begin) break;
    const lsn =
      mine.end === null
        ? theirs.end
        : theirs.end === null
          ? mine.end
          : minLsn(mine.end, theirs.end);
    common = { timeline: mine.timeline, lsn };
  }
  return common;
}

/**
 * The correct history of `timeline`: it branches off from the timeline in `followed` to which the
 * switch point belongs. Pure.
 */
export function straightened(
  timeline: number,
  text: string,
  followed: TimelineHistory,
): TimelineHistory {
  const line = text.split('\n').findLast((one) => one.trim() !== '' && !one.trim().startsWith('#'));
  const match = /^\s*\d+\s+([0-9A-Fa-f]+\/[0-9A-Fa-f]+)(?:\s+(.*))?$/.exec(line ?? '');
  if (match === null)
    throw new PgorbitError(
      'wal-invalid',
      `${historyFileName(timeline)} does not say where the timeline begins`,
    );
  const switchpoint = parseLsn(match[1]!);
  const parent = timelineAt(followed, switchpoint - 1n);
  return {
    timeline,
    parents: [
      ...followed.parents.filter((one) => one.timeline < parent),
      { timeline: parent, switchpoint, reason: match[2] ?? '' },
    ],
  };
}
