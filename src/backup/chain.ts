/** Determines which WAL a restore of a backup would replay, and which WAL is missing. Pure. */
import { PgorbitError } from '../system/errors.ts';
import { segmentTimeline } from '../wal/files.ts';
import { type TimelineHistory, isAncestor, parseHistory } from '../wal/history.ts';
import { type Moment, abandonmentIn, timelineOf } from './restore/abandoned.ts';
import { type Lsn, parseLsn, parseSegmentName, segmentName, segmentStart } from '../system/lsn.ts';

export interface ChainInput {
  backup: { timeline: number; startLsn: string; stopLsn: string; segmentSize: number };
  /** Names of the files in the backup's own pg_wal. */
  own: readonly string[];
  /** Names of the files in the archive, including `.partial` and `.history` files. */
  archived: readonly string[];
  /** The text of each history file in the backup or the archive, by timeline. */
  histories: ReadonlyMap<number, string>;
  /** For each timeline, the position before which retention has removed its archived WAL. */
  horizon?: ReadonlyMap<number, Lsn>;
  /** After a restore in place, the target decides which timeline is followed. */
  moment?: Moment | undefined;
}

export interface Chain {
  /** The newest timeline whose history contains the backup's end. */
  history: TimelineHistory;
  /** Present if the cluster was on a timeline without this backup at `ChainInput.moment`. */
  abandoned?: true;
  /** Where the WAL of `history` ends for good, if a restore in place came after that moment. */
  closedAt?: Lsn;
  /**
   * The segments that a restore replays, in order. `archived` is false for a segment that only the
   * backup itself has. `partial` is true for an incomplete segment.
   */
  segments: { name: string; start: Lsn; archived: boolean; partial: boolean }[];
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
  const { backup } = input;
  const size = backup.segmentSize;
  const { history, ...line } = newestHistory(input);
  const archived = new Set(input.archived);
  const own = new Set(input.own);
  // An interrupted removal leaves some of these segments, and the next one takes them away.
  const isPruned = (start: Lsn): boolean =>
    start < (input.horizon?.get(segmentTimeline(history, start, size)) ?? 0n);
  const find = (start: Lsn): Chain['segments'][number] | string => {
    const name = segmentName(segmentTimeline(history, start, size), start, size);
    if (archived.has(name) && !isPruned(start))
      return { name, start, archived: true, partial: false };
    if (own.has(name)) return { name, start, archived: false, partial: false };
    return archived.has(`${name}.partial`) ? { name, start, archived: true, partial: true } : name;
  };
  const last = [
    ...input.own,
    ...input.archived.map((name) => name.replace(/\.partial$/, '')),
  ].reduce<Lsn>((most, name) => {
    const id = parseSegmentName(name, size);
    return id !== null &&
      id.start > most &&
      id.timeline === segmentTimeline(history, id.start, size)
      ? id.start
      : most;
  }, 0n);
  const segments: Chain['segments'] = [];
  const missing: string[] = [];
  let end: Lsn | null = null;
  const first = segmentStart(parseLsn(backup.startLsn), size);
  // A backup that ends at a segment boundary does not need the segment that begins there.
  const least = segmentStart(parseLsn(backup.stopLsn) - 1n, size);
  // Without the first segment after a restore in place, PostgreSQL would replay the abandoned one.
  const fork = history.parents.findLast((entry) => abandonmentIn(entry) !== null)?.switchpoint;
  const stop = [last, least, segmentStart(fork ?? 0n, size)].reduce((a, b) => (a > b ? a : b));
  // The backup's copy of its last segment may be incomplete, so only a new timeline continues it.
  const isCutOff = (start: Lsn): boolean =>
    start > least &&
    !own.has(segmentName(segmentTimeline(history, start, size), start, size)) &&
    (isPruned(start) ||
      (isPruned(start - BigInt(size)) &&
        !history.parents.some(({ switchpoint }) => switchpoint === start)));
  for (let start = first; start <= stop; start += BigInt(size)) {
    if (isCutOff(start))
      return { history, ...line, segments, missing, end: end ?? start, pruned: true };
    const found = find(start);
    if (typeof found === 'string') {
      missing.push(found);
      end ??= start;
    } else {
      segments.push(found);
      if (found.partial && start < stop) {
        missing.push(found.name);
        end ??= start;
      }
    }
  }
  const next = stop + BigInt(size);
  return {
    history,
    ...line,
    segments,
    missing,
    end: end ?? next,
    ...(isCutOff(next) && { pruned: true }),
  };
}

/** The newest timeline whose history contains the backup's end. Timeline 1 has no history file. */
function newestHistory({
  backup,
  histories,
  own,
  horizon,
  moment = {},
}: ChainInput): Pick<Chain, 'history' | 'abandoned' | 'closedAt'> {
  // A timeline that begins within the backup's WAL needs its own copy of that segment.
  const isPruned = (history: TimelineHistory, name: string): boolean => {
    const id = parseSegmentName(name, backup.segmentSize);
    if (id === null) return false;
    const timeline = segmentTimeline(history, id.start, backup.segmentSize);
    return timeline > backup.timeline && id.start < (horizon?.get(timeline) ?? 0n);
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
