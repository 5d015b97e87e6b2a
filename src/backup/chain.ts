/** Determines which WAL a restore of a backup would replay, and which WAL is missing. Pure. */
import { PgorbitError } from '../system/errors.ts';
import { segmentTimeline } from '../wal/files.ts';
import { type TimelineHistory, isAncestor, parseHistory } from '../wal/history.ts';
import { type ArchiveIndex, startIn } from './archive-index.ts';
import { type Moment, abandonmentIn, timelineOf } from './restore/abandoned.ts';
import {
  type Lsn,
  minLsn,
  parseLsn,
  parseSegmentName,
  segmentName,
  segmentStart,
} from '../system/lsn.ts';

export interface ChainInput {
  backup: { timeline: number; startLsn: string; stopLsn: string; segmentSize: number };
  /** Names of the files in the backup's own pg_wal. */
  own: readonly string[];
  archive: ArchiveIndex;
  /** The text of each history file in the backup or the archive, by timeline. */
  histories: ReadonlyMap<number, string>;
  /** After a restore in place, the target decides which timeline is followed. */
  moment?: Moment | undefined;
}

export interface Segment {
  name: string;
  start: Lsn;
  /** False for a segment that only the backup itself has. */
  archived: boolean;
  /** True for an incomplete segment. */
  partial: boolean;
}

/** Consecutive segments of the same kind. `to` is the end of the last one. */
type Run = Pick<Segment, 'archived' | 'partial'> & { from: Lsn; to: Lsn };

export interface Chain {
  /** The newest timeline whose history contains the backup's end. */
  history: TimelineHistory;
  /** Present if the cluster was on a timeline without this backup at `ChainInput.moment`. */
  abandoned?: true;
  /** Where the WAL of `history` ends for good, if a restore in place came after that moment. */
  closedAt?: Lsn;
  segmentSize: number;
  /** What a restore replays, in order. segmentsOf() names the segments, which may be very many. */
  runs: Run[];
  /**
   * Segments that neither the archive nor the backup has in full, except an incomplete newest one.
   */
  missing: string[];
  /**
   * No WAL at or after this position can be replayed: the start of the first missing segment, or
   * the end of the newest segment.
   */
  end: Lsn;
  /** Set if the chain ends early because retention has removed the WAL that followed. */
  pruned?: true;
}

/**
 * Throws PgorbitError `wal-invalid` for a history file that cannot be read, and `backup-damaged` if
 * the history of the backup's timeline is missing.
 */
export function walChain(input: ChainInput): Chain {
  const { backup, archive } = input;
  const size = backup.segmentSize;
  const { history, ...fate } = newestHistory(input);
  const own = new Set(input.own);
  const line = archive.lineOf(history, size);
  // An interrupted removal leaves some of these segments, and the next one takes them away.
  const isPruned = (start: Lsn): boolean =>
    start < (archive.horizon.get(segmentTimeline(history, start, size)) ?? 0n);
  const stretchEnds = new Map(line.stretches.map(({ from, to }) => [from, to]));
  const runs: Run[] = [];
  const missing: string[] = [];
  let end: Lsn | null = null;
  const first = segmentStart(parseLsn(backup.startLsn), size);
  // A backup that ends at a segment boundary does not need the segment that begins there.
  const least = segmentStart(parseLsn(backup.stopLsn) - 1n, size);
  // Without the first segment after a restore in place, PostgreSQL would replay the abandoned one.
  const fork = history.parents.findLast((entry) => abandonmentIn(entry) !== null)?.switchpoint;
  const stop = [
    ...input.own.map((name) => startIn(history, name, size) ?? 0n),
    line.last,
    least,
    segmentStart(fork ?? 0n, size),
  ].reduce((a, b) => (a > b ? a : b));
  const around = line.stretches.find(({ from, to }) => from < first && first < to);
  if (around !== undefined) stretchEnds.set(first, around.to);
  // The backup's copy of its last segment may be incomplete, so only a new timeline continues it.
  const isCutOff = (start: Lsn): boolean =>
    start > least &&
    !own.has(nameAt(history, start, size)) &&
    (isPruned(start) ||
      (isPruned(start - BigInt(size)) &&
        !history.parents.some(({ switchpoint }) => switchpoint === start)));
  const known = { history, ...fate, segmentSize: size, runs, missing };
  for (let from = first, to; from <= stop; from = to) {
    if (isCutOff(from)) return { ...known, end: end ?? from, pruned: true };
    const name = nameAt(history, from, size);
    to = stretchEnds.get(from) ?? from + BigInt(size);
    const archived = stretchEnds.has(from);
    if (archived || own.has(name)) {
      runs.push({ from, to, archived, partial: false });
      continue;
    }
    const partial = archive.has(`${name}.partial`);
    if (partial) runs.push({ from, to, archived: true, partial });
    if (partial && from === stop) continue;
    missing.push(name);
    end ??= from;
  }
  const next = stop + BigInt(size);
  return { ...known, end: end ?? next, ...(isCutOff(next) && { pruned: true }) };
}

const nameAt = (history: TimelineHistory, start: Lsn, size: number): string =>
  segmentName(segmentTimeline(history, start, size), start, size);

export interface Selection {
  /** Only segments that end after this position. */
  from?: Lsn;
  /** Only segments that begin before this position. */
  before?: Lsn | undefined;
  /** Only so many, from the end. */
  last?: number;
}

/** The segments that a restore replays, in order. */
export function segmentsOf(
  { history, runs, segmentSize }: Chain,
  { from = 0n, before, last = Infinity }: Selection = {},
): Segment[] {
  const size = BigInt(segmentSize);
  const found: Segment[] = [];
  for (const { archived, partial, ...run } of runs.toReversed()) {
    const to = minLsn(run.to, before ?? run.to);
    if (to <= run.from) continue;
    let start = segmentStart(to - 1n, segmentSize);
    for (; start >= run.from && start + size > from && found.length < last; start -= size)
      found.push({ name: nameAt(history, start, segmentSize), start, archived, partial });
  }
  return found.toReversed();
}

/** The segment with this name, if a restore replays it. */
export function segmentNamed(chain: Chain, name: string): Segment | undefined {
  const from = startIn(chain.history, name, chain.segmentSize);
  return from === null ? undefined : segmentsOf(chain, { from, before: from + 1n })[0];
}

/** About `count` of the complete archived segments that begin before `before`, evenly spread. */
export function sampleSegments(chain: Chain, before: Lsn, count: number): Segment[] {
  const size = BigInt(chain.segmentSize);
  const runs = chain.runs
    .filter(({ archived, partial, from }) => archived && !partial && from < before)
    .map(({ from, to }) => ({
      from,
      length: Number((minLsn(to, before) - from + size - 1n) / size),
    }));
  const step = Math.ceil(runs.reduce((sum, { length }) => sum + length, 0) / count);
  const found: Segment[] = [];
  let i = 0;
  for (const { from, length } of runs) {
    for (; i < length; i += step) {
      const start = from + BigInt(i) * size;
      const name = nameAt(chain.history, start, chain.segmentSize);
      found.push({ name, start, archived: true, partial: false });
    }
    i -= length;
  }
  return found;
}

/** The newest timeline whose history contains the backup's end. Timeline 1 has no history file. */
function newestHistory({
  backup,
  histories,
  own,
  archive: { horizon },
  moment = {},
}: ChainInput): Pick<Chain, 'history' | 'abandoned' | 'closedAt'> {
  // A timeline that begins within the backup's WAL needs its own copy of that segment.
  const isPruned = (history: TimelineHistory, name: string): boolean => {
    const id = parseSegmentName(name, backup.segmentSize);
    if (id === null) return false;
    const timeline = segmentTimeline(history, id.start, backup.segmentSize);
    return timeline > backup.timeline && id.start < (horizon.get(timeline) ?? 0n);
  };
  const point = { timeline: backup.timeline, lsn: parseLsn(backup.stopLsn) };
  const parsed = [...histories]
    .map(([timeline, text]) => parseHistory(timeline, text))
    .sort((a, b) => b.timeline - a.timeline);
  const wanted = timelineOf(parsed, moment);
  const last = Math.max(backup.timeline, wanted?.timeline ?? Infinity);
  const found = parsed.find(
    (one) =>
      one.timeline <= last && isAncestor(one, point) && !own.some((name) => isPruned(one, name)),
  );
  if (found === undefined && backup.timeline > 1)
    throw new PgorbitError(
      'backup-damaged',
      `the history of timeline ${backup.timeline} is missing: nobody can tell which WAL belongs to it`,
      { hint: 'use another backup' },
    );
  const history = found ?? { timeline: backup.timeline, parents: [] };
  if (wanted === null) return { history };
  if (wanted.timeline !== history.timeline) return { history, abandoned: true };
  const end = wanted.left?.timeline === history.timeline ? wanted.left.lsn : null;
  return end === null ? { history } : { history, closedAt: parseLsn(end) };
}
