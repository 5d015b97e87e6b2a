/**
 * Reads all WAL that the recovery of a data directory will replay. PostgreSQL takes the first invalid
 * record for the end of the WAL, so this has to be known before a promotion is requested.
 */
import { join } from 'node:path';
import type { WalPosition } from '../model/record.ts';
import { PgorbitError } from '../system/errors.ts';
import { formatLsn, parseLsn, segmentOffset, type Lsn } from '../system/lsn.ts';
import { readHistory, SegmentReader } from '../wal/files.ts';
import { LONG_HEADER, SHORT_HEADER, WAL_PAGE } from '../wal/page.ts';
import { findWalEnd } from '../wal/scan.ts';
import { readControlFile } from './control.ts';
import { historiesIn, timelinesOf } from './wal-end.ts';

export interface WalNeeds {
  systemIdentifier: string | null;
  /** What another member, or an archive, has received. */
  atLeast: WalPosition | null;
}

export interface WholeWal {
  /** Where the replay begins and ends, as `X/Y`. */
  redo: string;
  end: string;
  segmentSize: number;
  /** Evidence that flushed WAL is missing, as a message; null if there is none. */
  doubt: string | null;
}

/** @throws `wal-invalid` if the WAL can't be read, or is of another database system */
export async function readWholeWal(
  dataDir: string,
  { systemIdentifier, atLeast }: WalNeeds,
  signal: AbortSignal,
): Promise<WholeWal> {
  const control = await readControlFile(dataDir);
  const { redo, walSegmentSize: segmentSize } = control;
  if (control.systemIdentifier !== (systemIdentifier ?? control.systemIdentifier))
    throw new PgorbitError(
      'wal-invalid',
      `${dataDir} belongs to the database system ${control.systemIdentifier}, not ${systemIdentifier}`,
    );
  const walDir = join(dataDir, 'pg_wal');
  // A standby has the history of a timeline before it has any of its WAL.
  const written = await timelinesOf(walDir, segmentSize);
  const begun = (await historiesIn(walDir)).filter(
    (one) => one.begun && written.includes(one.timeline),
  );
  const timeline = Math.max(control.timeline, ...begun.map((one) => one.timeline));
  const { end } = await findWalEnd({
    walDir,
    timeline,
    from: parseLsn(redo),
    segmentSize,
    systemIdentifier: BigInt(control.systemIdentifier),
    skipLaterSegments: true,
    signal,
  });
  const found = { redo, end: formatLsn(end), segmentSize };
  const doubt = (other: string): WholeWal => ({
    ...found,
    doubt: `its WAL ends at ${found.end} on timeline ${timeline}, but ${other}`,
  });
  if (end <= parseLsn(control.checkpoint) || end < parseLsn(control.minRecoveryPoint))
    return doubt('pg_control refers to later WAL');
  // A later timeline was begun by a candidate that has made the same comparison.
  if (atLeast === null || timeline > atLeast.timeline) return { ...found, doubt: null };
  const wanted = parseLsn(atLeast.lsn);
  const hasAll =
    timeline === atLeast.timeline &&
    (wanted <= end || (await isInNextRecord(walDir, { timeline, segmentSize }, end, wanted)));
  return hasAll
    ? { ...found, doubt: null }
    : doubt(`a replica or an archive has reached ${atLeast.lsn} on timeline ${atLeast.timeline}`);
}

/** A primary also flushes and sends the first pages of a record whose end it has not written yet. */
async function isInNextRecord(
  walDir: string,
  { timeline, segmentSize }: { timeline: number; segmentSize: number },
  end: Lsn,
  wanted: Lsn,
): Promise<boolean> {
  const page = BigInt(WAL_PAGE);
  if (wanted % page !== 0n) return false;
  const header = segmentOffset(end, segmentSize) === 0 ? LONG_HEADER : SHORT_HEADER;
  const start = end % page === 0n ? end + BigInt(header) : end;
  const reader = new SegmentReader(walDir, await readHistory(walDir, timeline), segmentSize);
  const length = Buffer.alloc(4);
  await reader.read(start, length).finally(() => reader.close());
  // Each page that the record continues on has a header.
  const headers = ((wanted - start) / page) * BigInt(LONG_HEADER);
  return wanted - start - headers < BigInt(length.readUInt32LE());
}
