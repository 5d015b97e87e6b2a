/** Finds out from a data directory's WAL whether clients have written after a position. */
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { toReport } from '../system/errors.ts';
import { formatLsn, parseLsn } from '../system/lsn.ts';
import { readHistory, SegmentReader } from '../wal/files.ts';
import { firstRecordIn, readRecords } from '../wal/records.ts';
import { ClientCommits } from '../wal/writes.ts';
import { readControlFile } from './control.ts';
import { unloggedWriter } from './left-in-files.ts';
import { OWN_MARK } from './own-transaction.ts';
import { positionOnDisk } from './wal-end.ts';

export type LaterWrites =
  | { kind: 'none' }
  /** `at` is the time of the first commit, in ISO 8601. */
  | { kind: 'written'; at: string }
  | { kind: 'unknown'; why: string };

/**
 * Reads the WAL up to the first commit of a client. The server may be running; what it commits
 * meanwhile may be missed, and so may rows of unlogged tables that are only in its memory.
 * @param since the end of a record at which no transaction is open, as `X/Y`
 */
export async function laterWrites(
  dataDir: string,
  since: string,
  signal: AbortSignal,
): Promise<LaterWrites> {
  try {
    return await search(dataDir, since, signal);
  } catch (error) {
    signal.throwIfAborted();
    return { kind: 'unknown', why: toReport(error).message };
  }
}

async function search(dataDir: string, since: string, signal: AbortSignal): Promise<LaterWrites> {
  const { walSegmentSize, systemIdentifier } = await readControlFile(dataDir);
  const position = await positionOnDisk(dataDir, null, signal);
  const [start, until] = [parseLsn(since), parseLsn(position.lsn)];
  if (start === until) return { kind: 'none' };
  if (start > until) return { kind: 'unknown', why: `the WAL ends before ${since}` };
  const walDir = join(dataDir, 'pg_wal');
  const history = await readHistory(walDir, position.timeline);
  const reader = new SegmentReader(walDir, history, walSegmentSize);
  const commits = new ClientCommits(OWN_MARK, true);
  const first: Date[] = [];
  try {
    if ((await firstRecordIn(reader, start)) === null)
      return { kind: 'unknown', why: `the WAL from ${since} on is no longer kept` };
    const { end } = await readRecords(reader, {
      start,
      systemIdentifier: BigInt(systemIdentifier),
      signal,
      // The first commit ends the reading.
      get until() {
        return first.length === 0 ? until : start;
      },
      onRecord: (record) => {
        const at = first.length === 0 ? commits.take(record) : null;
        if (at !== null) first.push(at);
      },
    });
    if (first[0] !== undefined) return { kind: 'written', at: first[0].toISOString() };
    if (end < until)
      return { kind: 'unknown', why: `the WAL can't be read beyond ${formatLsn(end)}` };
    const writer = await unloggedWriter(dataDir, commits.maintenance, signal);
    return writer === null
      ? { kind: 'none' }
      : { kind: 'written', at: commits.maintenance.get(writer)!.toISOString() };
  } finally {
    await reader.close();
  }
}

export const laterWritesTask = task(
  'later-writes',
  ({ dataDir, since }: { dataDir: string; since: string }, { signal }) =>
    laterWrites(dataDir, since, signal),
);
