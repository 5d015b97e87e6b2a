/** Reads the WAL records of a stopped server in order. */
import { PgorbitError } from '../system/errors.ts';
import { type SegmentReader, readFirstHeader } from './files.ts';
import { timelineSpans } from './history.ts';
import { type Lsn, formatLsn, segmentEnd, segmentStart } from '../system/lsn.ts';
import { WAL_PAGE, decodePageHeader, firstRecordOffset } from './page.ts';
import { type ScanStop, feedWalker } from './scan.ts';
import { RecordWalker, type WalkedRecord } from './walker.ts';

export interface ReadRecordsOptions {
  /** The start of a record. */
  start: Lsn;
  systemIdentifier: bigint;
  onRecord: (record: WalkedRecord) => void;
  /**
   * Reading may stop at a record that begins at or after this position. `onRecord` may still be
   * called for some later records.
   */
  until?: Lsn;
  signal: AbortSignal;
}

/**
 * Reads the records from `start` to the last valid record.
 * @throws PgorbitError `wal-invalid` if no record begins at `start`, or if a file cannot be read;
 * the reason of `signal` if it is aborted
 */
export async function readRecords(
  reader: SegmentReader,
  options: ReadRecordsOptions,
): Promise<{ end: Lsn; stop: ScanStop | null }> {
  const { start, systemIdentifier, onRecord } = options;
  const header = await readFirstHeader(reader.path(start));
  const walker = new RecordWalker({
    start,
    segmentSize: reader.segmentSize,
    magic: header?.magic ?? 0,
    systemIdentifier,
    onRecord,
    timelines: new Set(timelineSpans(reader.history).map((span) => span.timeline)),
  });
  const stop = await feedWalker(reader, walker, options);
  if (walker.records === 0) {
    throw new PgorbitError(
      'wal-invalid',
      `${reader.path(start)} holds no valid WAL record at ${formatLsn(start)}`,
      {
        hint: 'the WAL there was recycled or damaged: reinitialize this member',
      },
    );
  }
  return { end: walker.end, stop };
}

/**
 * The start of the first record that begins in the segment that contains `lsn`. The end of the
 * segment if no record begins in it, because an earlier record fills it. Null if the segment is
 * missing or was recycled.
 */
export async function firstRecordIn(reader: SegmentReader, lsn: Lsn): Promise<Lsn | null> {
  const page = Buffer.allocUnsafe(WAL_PAGE);
  const end = segmentEnd(lsn, reader.segmentSize);
  for (
    let address = segmentStart(lsn, reader.segmentSize);
    address < end;
    address += BigInt(WAL_PAGE)
  ) {
    if ((await reader.read(address, page)) !== WAL_PAGE) return null;
    const header = decodePageHeader(page);
    if (header.address !== address) return null;
    const offset = firstRecordOffset(header);
    if (offset < WAL_PAGE) return address + BigInt(offset);
  }
  return end;
}
