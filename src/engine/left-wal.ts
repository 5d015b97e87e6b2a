/**
 * Checks whether the WAL that a dead primary left on the shared volume is complete. A crash, even
 * of the machine, does not remove flushed WAL. So if WAL is missing, it was damaged or deleted, and
 * acknowledged commits are lost with it.
 */
import { join } from 'node:path';
import { PgorbitError } from '../system/errors.ts';
import { formatLsn, parseLsn } from '../system/lsn.ts';
import { findWalEnd } from '../wal/scan.ts';
import { readControlFile, type ControlState } from './control.ts';
import { beginOf, historiesIn, timelinesOf } from './wal-end.ts';

/**
 * States of a server that accepts writes or has accepted them. A candidate whose promotion was
 * cancelled before it accepted writes may have less WAL than other members.
 */
const ACCEPTED_WRITES: ReadonlySet<ControlState> = new Set([
  'in production',
  'shutting down',
  'shut down',
  'in crash recovery',
]);

/** The member that takes over. */
export interface Successor {
  systemIdentifier: string | null;
  /** How far it has replayed, as `X/Y`. */
  replayed: string;
  /** The newest timeline whose WAL it has. */
  timeline: number;
}

export interface LeftWal {
  /**
   * The end of the dead primary's WAL as `X/Y`, or null if the successor is on a later timeline and
   * therefore has all of it. `laterSegment` names a segment after the end that is in use too, which
   * is a sign of damage.
   */
  end: { lsn: string; laterSegment: string | null } | null;
  /** Evidence that flushed WAL is missing, as a message, or null if there is no such evidence. */
  doubt: string | null;
}

/**
 * @throws PgorbitError `wal-invalid` or `postgres-failed` if the WAL cannot be read, `unsafe` if
 * the data belong to another database system.
 */
export async function readLeftWal(
  dataDir: string,
  successor: Successor,
  signal: AbortSignal,
): Promise<LeftWal> {
  const control = await readControlFile(dataDir);
  if (
    successor.systemIdentifier !== null &&
    control.systemIdentifier !== successor.systemIdentifier
  ) {
    throw new PgorbitError(
      'unsafe',
      `${dataDir} belongs to the database system ${control.systemIdentifier}, this member to ${successor.systemIdentifier}`,
    );
  }
  const walDir = join(dataDir, 'pg_wal');
  const [timeline = 1] = await timelinesOf(walDir, control.walSegmentSize);
  const wrote = ACCEPTED_WRITES.has(control.state);
  const begun = (await historiesIn(walDir))
    .filter((history) => history.begun)
    .map((history) => history.timeline);
  const last = Math.max(control.timeline, ...begun);
  const lost =
    wrote && last > timeline
      ? `${walDir} contains no WAL of timeline ${last}, on which that server was`
      : null;
  if (successor.timeline > timeline) return { end: null, doubt: lost };

  const begin = await beginOf(walDir, timeline);
  const replayed = parseLsn(successor.replayed);
  const from = replayed > begin ? replayed : begin;
  const found = await findWalEnd({
    walDir,
    timeline,
    from,
    signal,
    segmentSize: control.walSegmentSize,
    systemIdentifier: BigInt(control.systemIdentifier),
  });
  // A primary flushes WAL before it sends it, and before its control file refers to it.
  const checkpoint = parseLsn(control.checkpoint);
  const known = checkpoint > from ? checkpoint : from;
  const short =
    wrote && found.end < known
      ? `the WAL in ${walDir} ends at ${formatLsn(found.end)}, but that server had already reached ${formatLsn(known)}`
      : null;
  return {
    end: { lsn: formatLsn(found.end), laterSegment: found.laterSegment },
    doubt: lost ?? short,
  };
}
