/** Reads and checks the WAL that a member replays after it has reused its files (reuse.ts). */
import { join } from 'node:path';
import { withFile } from '../../system/durable.ts';
import { writeFile } from '../../system/paths/fs.ts';
import type { Carried } from '../../contract/member-files.ts';
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn, parseLsn, segmentName, segmentStart, type Lsn } from '../../system/lsn.ts';
import { decodeRecord } from '../../wal/blocks.ts';
import { SegmentReader, segmentTimeline } from '../../wal/files.ts';
import { historyFileName, type TimelineHistory } from '../../wal/history.ts';
import { WAL_PAGE } from '../../wal/page.ts';
import { RM_XLOG_ID } from '../../wal/record.ts';
import { readRecords } from '../../wal/records.ts';
import type { WalkedRecord } from '../../wal/walker.ts';
import type { ControlData } from '../control.ts';
import { checkpointOf, turnsFullPageWritesOff } from '../rewind/changes.ts';
import type { RewindSource } from '../rewind/source.ts';

const PIECE = 4 << 20;

/**
 * Copies the WAL from the new system's first checkpoint to what the primary has flushed now. No
 * page on its disk is newer than that. So the member can become consistent, and be promoted with
 * the commits that it acknowledges, even if the primary is lost before it has sent anything.
 * @param control the primary's control file, read after its other files
 * @returns the end of the last complete record
 * @throws `wal-invalid` if WAL is missing; `unsafe` if replay might not repair the files
 */
export async function fetchWal(
  source: RewindSource,
  walDir: string,
  { start, systemIdentifier }: Carried,
  control: ControlData,
  timeline: number,
  signal: AbortSignal,
): Promise<{ timeline: number; lsn: Lsn }> {
  const { walSegmentSize: size } = control;
  const redo = parseLsn(start.redo);
  const flushed = await source.flushEnd();
  const { history, text } = await source.history(timeline);
  if (timeline !== 1)
    await writeFile(join(walDir, historyFileName(timeline)), text, { mode: 0o600 });
  for (let at = segmentStart(redo, size); at < flushed; at += BigInt(size)) {
    const name = segmentName(segmentTimeline(history, at, size), at, size);
    await fetchSegment(source, walDir, name, Math.min(size, Number(flushed - at)), size, signal);
  }
  const lsn = await checkedEnd(walDir, history, size, { start, systemIdentifier }, signal);
  // The last record may be incomplete, because WAL is also flushed page by page.
  const isWhole = lsn >= flushed || flushed % BigInt(WAL_PAGE) === 0n;
  if (!isWhole || lsn <= parseLsn(control.checkpoint))
    throw new PgorbitError(
      'wal-invalid',
      `the WAL of ${source.name} can be read only to ${formatLsn(lsn)}, not to ${formatLsn(flushed)}`,
    );
  return { timeline, lsn };
}

async function fetchSegment(
  source: RewindSource,
  walDir: string,
  name: string,
  bytes: number,
  segmentSize: number,
  signal: AbortSignal,
): Promise<void> {
  await withFile(join(walDir, name), 'wx', async (handle) => {
    for (let offset = 0; offset < bytes; offset += PIECE) {
      signal.throwIfAborted();
      const length = Math.min(PIECE, bytes - offset);
      const [piece] = await source.read([{ path: `pg_wal/${name}`, offset, length }]);
      if (piece?.length !== length)
        throw new PgorbitError('wal-invalid', `${source.name} has removed the WAL file ${name}`);
      await handle.writeFile(piece);
    }
    await handle.truncate(segmentSize);
  });
}

async function checkedEnd(
  walDir: string,
  history: TimelineHistory,
  segmentSize: number,
  { start, systemIdentifier }: Pick<Carried, 'start' | 'systemIdentifier'>,
  signal: AbortSignal,
): Promise<Lsn> {
  const reader = new SegmentReader(walDir, history, segmentSize);
  const first = parseLsn(start.checkpoint);
  let obstacle: string | null = 'its first checkpoint is not the recorded one';
  const { end } = await readRecords(reader, {
    start: first,
    systemIdentifier: BigInt(systemIdentifier),
    signal,
    onRecord: (record) => {
      // pg_upgrade's server has written the first checkpoint, without full_page_writes.
      if (record.start !== first) obstacle ??= obstacleIn(record);
      else if (checkpointOf(record)?.redo === first) obstacle = null;
    },
  }).finally(() => reader.close());
  if (obstacle === null) return end;
  throw new PgorbitError('unsafe', `the WAL of the new system can't be used: ${obstacle}`);
}

/** Resource managers (access/rmgrlist.h) and types of records. */
const RM_DBASE = 4;
const RM_TBLSPC = 5;
const DBASE_FILE_COPY = 0x00;
const PARAMETER_CHANGE = 0x60;
/** The offset of wal_level in xl_parameter_change (access/xlog_internal.h). 0 is `minimal`. */
const WAL_LEVEL_AT = 20;

function obstacleIn(record: WalkedRecord): string | null {
  const rmid = record.head[17];
  const type = record.head[16]! & 0xf0;
  // Replay would copy the files as they are here, which may be later than at that record.
  if (rmid === RM_DBASE && type === DBASE_FILE_COPY) return 'a database was copied file by file';
  if (rmid === RM_TBLSPC) return 'a tablespace was created or dropped';
  if (turnsFullPageWritesOff(record) || checkpointOf(record)?.fullPageWrites === false)
    return 'full_page_writes was off';
  const isChange = rmid === RM_XLOG_ID && type === PARAMETER_CHANGE;
  return isChange && record.head[decodeRecord(record).dataAt + WAL_LEVEL_AT] === 0
    ? 'wal_level was minimal'
    : null;
}
