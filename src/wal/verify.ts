/** Reads all WAL of a directory and reports gaps and damage, for `pgorbit wal verify`. */
import { PgorbitError } from '../system/errors.ts';
import { readHistory, segmentTimeline } from './files.ts';
import type { TimelineHistory } from './history.ts';
import type { Lsn } from '../system/lsn.ts';
import { type WalListing, type WalSegment, listWal } from './ls.ts';
import { type ScanStop, scanAfter } from './scan.ts';

export interface WalGap {
  timeline: number;
  /** The first missing position, and the first position after the gap. */
  from: Lsn;
  to: Lsn;
}

export interface WalDamage {
  segment: string;
  /**
   * The end of the last valid record before the damage, or the start of the segment if it contains
   * no valid record.
   */
  lsn: Lsn;
  /** `unreadable`: no valid record begins in the segment. */
  reason: ScanStop | 'unreadable';
}

export interface WalVerdict {
  listing: WalListing;
  /** The timeline that was checked, together with its ancestors as far as their segments exist. */
  timeline: number;
  /** The end of the last valid record; null if there is none. */
  end: Lsn | null;
  records: number;
  gaps: WalGap[];
  damaged: WalDamage[];
}

/**
 * Checks every record of the directory's newest timeline and its ancestors. The end of the WAL,
 * after which no segment has been written, is neither a gap nor damage.
 */
export async function verifyWal(dir: string, signal?: AbortSignal): Promise<WalVerdict> {
  const listing = await listWal(dir);
  const written = listing.segments.filter((segment) => segment.state === 'written');
  const timeline = Math.max(...written.map((segment) => segment.timeline));
  if (!Number.isFinite(timeline))
    throw new PgorbitError('wal-invalid', `${dir} holds no written WAL segment`);
  const history = await readHistory(dir, timeline);
  const runs = runsOf(segmentsFor(listing, history), listing.segmentSize);
  const verdict: WalVerdict = {
    listing,
    timeline,
    end: null,
    records: 0,
    gaps: gapsBetween(runs, listing.segmentSize),
    damaged: [],
  };
  for (const [index, run] of runs.entries())
    await verifyRun(verdict, run, index === runs.length - 1, signal);
  return verdict;
}

/** The written segments that belong to `history`, ordered by position. */
function segmentsFor(listing: WalListing, history: TimelineHistory): WalSegment[] {
  return listing.segments
    .filter((s) => s.kind === 'segment' && s.state !== 'recycled' && s.state !== 'empty')
    .filter((s) => s.timeline === segmentTimeline(history, s.start, listing.segmentSize))
    .sort((a, b) => (a.start < b.start ? -1 : 1));
}

function runsOf(segments: WalSegment[], segmentSize: number): WalSegment[][] {
  const runs: WalSegment[][] = [];
  let expected: Lsn | null = null;
  for (const segment of segments) {
    if (segment.start === expected) runs.at(-1)!.push(segment);
    else runs.push([segment]);
    expected = segment.start + BigInt(segmentSize);
  }
  return runs;
}

function gapsBetween(runs: WalSegment[][], segmentSize: number): WalGap[] {
  return runs.slice(1).map((run, index) => {
    const before = runs[index]!.at(-1)!;
    return {
      timeline: run[0]!.timeline,
      from: before.start + BigInt(segmentSize),
      to: run[0]!.start,
    };
  });
}

/** Checks a run of adjacent segments. After damage, continues with the next segment. */
async function verifyRun(
  verdict: WalVerdict,
  run: WalSegment[],
  isLast: boolean,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { dir, segmentSize, systemIdentifier } = verdict.listing;
  let index = 0;
  while (index < run.length) {
    const first = run[index]!;
    const found = await scanAfter({
      walDir: dir,
      timeline: verdict.timeline,
      from: first.start,
      segmentSize,
      systemIdentifier,
      signal,
    });
    if (found === null) {
      verdict.damaged.push({ segment: first.name, lsn: first.start, reason: 'unreadable' });
      index += 1;
      continue;
    }
    verdict.records += found.records;
    verdict.end = found.end;
    const where = run.findIndex((segment) => found.end < segment.start + BigInt(segmentSize));
    // There is no damage if the run was read to its end, if its last record continues in a missing
    // segment, or if this is the end of the WAL.
    if (where === -1 || found.stop === 'no-segment' || (isLast && where === run.length - 1)) return;
    verdict.damaged.push({ segment: run[where]!.name, lsn: found.end, reason: found.stop });
    index = Math.max(where, index) + 1;
  }
}
