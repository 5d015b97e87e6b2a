/** Finds the end of the WAL in a data directory, and the timelines in it. */
import { join } from 'node:path';
import { readdir, readFile } from '../system/paths/fs.ts';
import type { PromisedPosition, TimelineFork } from '../model/record.ts';
import { PgorbitError } from '../system/errors.ts';
import { replaceFile } from '../system/files.ts';
import { formatLsn, parseLsn, parseSegmentName, type Lsn } from '../system/lsn.ts';
import { readHistory } from '../wal/files.ts';
import {
  formatHistory,
  historyFileName,
  isAncestor,
  straightened,
  parseHistory,
  parseHistoryFileName,
  timelineSpans,
} from '../wal/history.ts';
import { findWalEnd } from '../wal/scan.ts';
import { readControlFile } from './control.ts';

/**
 * The timelines of the segments in `walDir`, newest first. A server writes only to the newest one.
 */
export async function timelinesOf(walDir: string, segmentSize: number): Promise<number[]> {
  const found = new Set<number>();
  for (const name of await readdir(walDir)) {
    const segment = parseSegmentName(name, segmentSize);
    if (segment !== null) found.add(segment.timeline);
  }
  if (found.size === 0) throw new PgorbitError('wal-invalid', `${walDir} contains no WAL segment`);
  return [...found].sort((a, b) => b - a);
}

/**
 * The timelines whose history files are in `walDir`. A history file without a parent timeline only
 * reserves a number (reserve-timelines.ts), and has `begun: false`.
 */
export async function historiesIn(walDir: string): Promise<{ timeline: number; begun: boolean }[]> {
  const found: { timeline: number; begun: boolean }[] = [];
  for (const name of await readdir(walDir)) {
    const timeline = parseHistoryFileName(name);
    if (timeline === null) continue;
    const file = join(walDir, name);
    const { parents } = parseHistory(timeline, await readFile(file, 'utf8'), file);
    found.push({ timeline, begun: parents.length > 0 });
  }
  return found;
}

/** Where a timeline starts according to its history file, or 0 for the first timeline. */
export async function beginOf(walDir: string, timeline: number): Promise<Lsn> {
  if (timeline === 1) return 0n;
  const spans = timelineSpans(await readHistory(walDir, timeline));
  return spans.find((span) => span.timeline === timeline)?.begin ?? 0n;
}

/** The starting points of a timeline and its ancestors, except the first timeline. */
export async function historyOf(walDir: string, timeline: number): Promise<TimelineFork[]> {
  if (timeline === 1) return [];
  return timelineSpans(await readHistory(walDir, timeline))
    .slice(1)
    .map((span) => ({ timeline: span.timeline, begin: formatLsn(span.begin) }));
}

/**
 * Corrects the history of a timeline that a promotion has begun. A standby fetches history files before
 * their WAL, and names the newest one as the parent even if it has never reached that timeline.
 */
export async function straightenPromotion(walDir: string, timeline: number): Promise<void> {
  if (timeline === 1) return;
  const file = join(walDir, historyFileName(timeline));
  const text = await readFile(file, 'utf8');
  const lines = text.trimEnd().split('\n');
  const parent = Number.parseInt(lines.pop()!);
  if (!(parent > 1)) return;
  const followed = parseHistory(parent, lines.join('\n'), file);
  const right = straightened(timeline, text, followed);
  const fork = followed.parents.at(-1)?.switchpoint ?? 0n;
  if (right.parents.at(-1)!.switchpoint < fork) await replaceFile(file, formatHistory(right));
}

/**
 * The end of the last valid record, and its timeline. The server itself may report less: with every
 * new connection, the position of its WAL receiver starts again at the beginning of the segment,
 * although the later WAL is still on disk.
 * @param replayed the end of a record that is known to be in the WAL, or null to start at the redo
 * point
 */
export async function positionOnDisk(
  dataDir: string,
  replayed: string | null,
  signal: AbortSignal,
): Promise<PromisedPosition> {
  const control = await readControlFile(dataDir);
  const walDir = join(dataDir, 'pg_wal');
  const from = parseLsn(replayed ?? control.redo);
  const timelines = await timelinesOf(walDir, control.walSegmentSize);
  for (const timeline of timelines) {
    const begin = await beginOf(walDir, timeline);
    const found = await findWalEnd({
      walDir,
      timeline,
      signal,
      skipLaterSegments: true,
      from: from > begin ? from : begin,
      segmentSize: control.walSegmentSize,
      systemIdentifier: BigInt(control.systemIdentifier),
    });
    // The first segment of a timeline begins with a copy of its parent's WAL. If the segment
    // contains nothing else, the end is on the parent timeline.
    if (found.end > begin || timeline === timelines.at(-1))
      return {
        timeline,
        lsn: formatLsn(found.end > from ? found.end : from),
        forks: await historyOf(walDir, timeline),
      };
  }
  throw new PgorbitError(
    'wal-invalid',
    `${walDir} contains no valid WAL from ${formatLsn(from)} on`,
  );
}

/**
 * The timeline on which the WAL of a stopped server ends. A standby notes a new timeline in pg_control
 * only when it first writes a page, so after a crash that file may name an ancestor.
 */
export async function lastTimeline(dataDir: string, signal: AbortSignal): Promise<number> {
  const control = await readControlFile(dataDir);
  const noted =
    control.minRecoveryTimeline >= control.timeline
      ? { timeline: control.minRecoveryTimeline, lsn: parseLsn(control.minRecoveryPoint) }
      : { timeline: control.timeline, lsn: parseLsn(control.checkpoint) };
  const walDir = join(dataDir, 'pg_wal');
  const [newest = 0] = await timelinesOf(walDir, control.walSegmentSize);
  if (newest <= noted.timeline) return noted.timeline;
  const { timeline } = await positionOnDisk(dataDir, null, signal);
  return isAncestor(await readHistory(walDir, timeline), noted) ? timeline : noted.timeline;
}
