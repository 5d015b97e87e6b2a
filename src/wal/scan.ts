/**
 * Finds the end of a stopped server's WAL: the position up to which crash recovery would replay. A
 * standby has to replay to this position before it may be promoted. The files are not changed.
 */
import { join } from 'node:path';
import { PgorbitError } from '../system/errors.ts';
import { SegmentReader, readFirstHeader, readHistory, segmentsOn } from './files.ts';
import { timelineSpans } from './history.ts';
import { type Lsn, formatLsn, segmentEnd, segmentOffset, segmentStart } from '../system/lsn.ts';
import {
  LONG_HEADER,
  type PageHeader,
  WAL_PAGE,
  decodePageHeader,
  firstRecordOffset,
  versionOfMagic,
} from './page.ts';
import { RECORD_HEADER } from './record.ts';
import { RecordWalker, type WalStop } from './walker.ts';

/**
 * `no-segment`: the next segment file does not exist. `short`: the file is shorter than a segment.
 */
export type ScanStop = WalStop | 'no-segment' | 'short';

export interface FindWalEndOptions {
  /** A pg_wal directory to which no server writes any more. */
  walDir: string;
  /** The last timeline of the server. The ancestors are read from its history file. */
  timeline: number;
  /**
   * A position that is known to be in the WAL, for example the position up to which a standby has
   * received or replayed WAL, or the redo point in pg_control. It need not be the start of a
   * record.
   */
  from: Lsn;
  /** The segment size in bytes. */
  segmentSize: number;
  /**
   * WAL of any other database system is refused. If omitted, all WAL must belong to the same
   * database system as the first segment.
   */
  systemIdentifier?: bigint | undefined;
  /** Leaves `laterSegment` null, which saves opening every recycled segment. */
  skipLaterSegments?: boolean;
  signal?: AbortSignal | undefined;
}

export interface WalEnd {
  /** The end of the last valid record, which pg_last_wal_replay_lsn() reports after the replay. */
  end: Lsn;
  /** The start of the last valid record. */
  last: Lsn;
  /** The timeline of the last page that was read. */
  timeline: number;
  /**
   * The position at which reading began. This is a record before `from`, if its segment still
   * exists.
   */
  start: Lsn;
  /** The number of valid records from `start` on. */
  records: number;
  stop: ScanStop;
  /**
   * A segment after the end of the WAL whose first page nevertheless has the right WAL position, or
   * null. After a crash of PostgreSQL alone, there is no such segment. After a power failure, there
   * may be a segment with WAL that was never flushed. In all other cases, WAL before this segment
   * was damaged or lost.
   */
  laterSegment: string | null;
}

const CHUNK = 1 << 20;
/** A record usually begins close to a given position, so the search for it reads less at a time. */
const SEARCH_CHUNK = 1 << 16;

/**
 * Reads WAL from `from` to the last valid record. If the returned end is before `from`, there is no
 * complete record at `from`.
 * @throws PgorbitError `wal-invalid` if no record is found, if a file cannot be read, or if the WAL
 * belongs to another database system; the reason of `signal` if it is aborted
 */
export async function findWalEnd(options: FindWalEndOptions): Promise<WalEnd> {
  const found = await scan(options, [startsBefore, startsAfter]);
  if (found !== null) return found;
  throw new PgorbitError(
    'wal-invalid',
    `${options.walDir} has no valid WAL record at or before ${formatLsn(options.from)} on timeline ${options.timeline}`,
    {
      hint: 'check that this is the pg_wal folder of the right server, and the timeline',
    },
  );
}

/**
 * Does the same as findWalEnd, but begins with the first record at or after `from`. Returns null if
 * there is no such record.
 */
export async function scanAfter(options: FindWalEndOptions): Promise<WalEnd | null> {
  return await scan(options, [startsAfter]);
}

type Starts = (reader: SegmentReader, options: FindWalEndOptions) => AsyncGenerator<Start>;

async function scan(options: FindWalEndOptions, ways: Starts[]): Promise<WalEnd | null> {
  const reader = new SegmentReader(
    options.walDir,
    await readHistory(options.walDir, options.timeline),
    options.segmentSize,
  );
  try {
    for (const starts of ways) {
      for await (const start of starts(reader, options)) {
        const found = await walk(reader, options, start);
        if (found === null) continue;
        if (options.skipLaterSegments) return { ...found, laterSegment: null };
        return { ...found, laterSegment: await laterSegment(reader, found.end, start) };
      }
    }
    return null;
  } finally {
    await reader.close();
  }
}

interface Start {
  lsn: Lsn;
  magic: number;
  systemIdentifier: bigint;
}

/**
 * Yields the records before `from` at which reading can begin, nearest first. Reading begins before
 * `from` so that the record at `from` is checked against its predecessor. Pages without a valid
 * header are skipped, because `from` may lie in the unused rest of a segment after XLOG_SWITCH, or
 * in the unwritten rest of the last record.
 */
async function* startsBefore(
  reader: SegmentReader,
  options: FindWalEndOptions,
): AsyncGenerator<Start> {
  const chunk = Buffer.allocUnsafe(SEARCH_CHUNK);
  const page = BigInt(WAL_PAGE);
  const last = options.from === 0n ? 0n : options.from - 1n;
  let top = last - (last % page) + page;
  while (top > 0n) {
    options.signal?.throwIfAborted();
    const segment = segmentStart(top - 1n, reader.segmentSize);
    const bottom = top - segment > BigInt(SEARCH_CHUNK) ? top - BigInt(SEARCH_CHUNK) : segment;
    const got = await reader.read(bottom, chunk.subarray(0, Number(top - bottom)));
    if (got === null) return;
    for (let address = top - page; address >= bottom; address -= page) {
      const start = await startOnPage(reader, options, chunk.subarray(0, got), address, bottom);
      if (start && start.lsn < options.from) yield start;
    }
    top = bottom;
  }
}

/**
 * Yields the records at or after `from` at which reading can begin. The rest of a record that began
 * earlier is skipped (XLogFindNextRecord).
 */
async function* startsAfter(
  reader: SegmentReader,
  options: FindWalEndOptions,
): AsyncGenerator<Start> {
  const chunk = Buffer.allocUnsafe(WAL_PAGE);
  for (
    let address = options.from - (options.from % BigInt(WAL_PAGE));
    ;
    address += BigInt(WAL_PAGE)
  ) {
    options.signal?.throwIfAborted();
    if (
      (await reader.read(address, chunk)) !== WAL_PAGE ||
      decodePageHeader(chunk).address !== address
    )
      return;
    const start = await startOnPage(reader, options, chunk, address, address);
    if (start && start.lsn >= options.from) yield start;
  }
}

/**
 * The first record that begins on the page at `address`. Null if the page is invalid or no record
 * begins on it.
 */
async function startOnPage(
  reader: SegmentReader,
  options: FindWalEndOptions,
  chunk: Buffer,
  address: Lsn,
  base: Lsn,
): Promise<Start | null> {
  const at = Number(address - base);
  if (at + WAL_PAGE > chunk.length) return null;
  const header = decodePageHeader(chunk, at);
  if (header.address !== address || versionOfMagic(header.magic) === null) return null;
  const offset = firstRecordOffset(header);
  if (offset >= WAL_PAGE || chunk.readUInt32LE(at + offset) < RECORD_HEADER) return null;
  const first = header.long ? header : await firstHeader(reader, address);
  if (!first?.long) return null;
  checkSystem(reader, options, first, address);
  return {
    lsn: address + BigInt(offset),
    magic: header.magic,
    systemIdentifier: first.long.systemIdentifier,
  };
}

async function firstHeader(reader: SegmentReader, lsn: Lsn): Promise<PageHeader | null> {
  const bytes = Buffer.alloc(LONG_HEADER);
  const got = await reader.read(segmentStart(lsn, reader.segmentSize), bytes);
  return got === LONG_HEADER ? decodePageHeader(bytes) : null;
}

function checkSystem(
  reader: SegmentReader,
  options: FindWalEndOptions,
  header: PageHeader,
  lsn: Lsn,
): void {
  const file = reader.path(lsn);
  const { systemIdentifier, segmentSize } = header.long!;
  if (options.systemIdentifier !== undefined && systemIdentifier !== options.systemIdentifier) {
    throw new PgorbitError(
      'wal-invalid',
      `${file} belongs to the database system ${systemIdentifier}, not ${options.systemIdentifier}`,
      {
        hint: 'this is the WAL of another cluster',
      },
    );
  }
  if (segmentSize !== options.segmentSize) {
    throw new PgorbitError(
      'wal-invalid',
      `${file} is from a system with segments of ${segmentSize} bytes, not ${options.segmentSize}`,
      {
        hint: 'take the segment size from pg_controldata ("Bytes per WAL segment")',
      },
    );
  }
}

/**
 * Reads the records from `start` to the last valid record. Returns null if the first record is
 * invalid.
 */
async function walk(
  reader: SegmentReader,
  options: FindWalEndOptions,
  start: Start,
): Promise<Omit<WalEnd, 'laterSegment'> | null> {
  const walker = new RecordWalker({
    start: start.lsn,
    segmentSize: reader.segmentSize,
    magic: start.magic,
    systemIdentifier: start.systemIdentifier,
    timelines: new Set(timelineSpans(reader.history).map((span) => span.timeline)),
  });
  const first = Buffer.allocUnsafe(WAL_PAGE);
  const segment = segmentStart(start.lsn, reader.segmentSize);
  if (
    (await reader.read(segment, first)) !== WAL_PAGE ||
    walker.checkHeader(first, segment) !== null
  )
    return null;
  const stop = (await feedWalker(reader, walker, options))!;
  const { end, last, timeline, records } = walker;
  return records === 0 ? null : { end, last, timeline, start: start.lsn, records, stop };
}

/** Feeds pages to the walker. Returns why the WAL ends, or null if `until` was reached first. */
export async function feedWalker(
  reader: SegmentReader,
  walker: RecordWalker,
  options: { until?: Lsn; signal?: AbortSignal | undefined },
): Promise<ScanStop | null> {
  // The buffers grow on demand. An election reads only a few pages, and should not wait for the
  // garbage collection that large buffers trigger.
  let buffers: [Buffer, Buffer] = [Buffer.allocUnsafe(SEARCH_CHUNK), Buffer.alloc(0)];
  const room = (index: 0 | 1, bytes: number): Buffer => {
    if (buffers[index].length < bytes) buffers[index] = Buffer.allocUnsafe(CHUNK);
    return buffers[index].subarray(0, bytes);
  };
  let stop: ScanStop | null = null;
  let ahead: { at: Lsn; got: Promise<number | null> } | null = null;
  try {
    while (stop === null && (options.until === undefined || walker.end < options.until)) {
      options.signal?.throwIfAborted();
      if (walker.skipping) walker.skipToSegment();
      const at = walker.nextPage;
      const wanted = Math.min(
        chunkLength(at, reader.segmentSize),
        walker.records === 0 ? SEARCH_CHUNK : CHUNK,
      );
      const into = room(0, wanted);
      // An unneeded read-ahead has to finish first, because the next read may close its file.
      if (ahead?.at !== at) await ahead?.got.catch(() => {});
      const got: number | null = await (ahead?.at === at ? ahead.got : reader.read(at, into));
      ahead = null;
      if (got === null) return 'no-segment';
      // The next chunk of the same segment is read while the current chunk is checked, except
      // for the first one, in which the WAL often ends.
      const next: Lsn = at + BigInt(wanted);
      if (walker.records > 0 && got === wanted && segmentOffset(next, reader.segmentSize) !== 0) {
        const size = chunkLength(next, reader.segmentSize);
        const reading = reader.read(next, room(1, size));
        reading.catch(() => {}); // the next iteration awaits the read and throws its error
        ahead = { at: next, got: reading };
      }
      if (!walker.feed(buffers[0].subarray(0, got - (got % WAL_PAGE)))) stop = walker.stop;
      else if (got < wanted && !walker.skipping) stop = 'short';
      buffers = [buffers[1], buffers[0]];
    }
  } finally {
    await ahead?.got.catch(() => {});
  }
  return stop;
}

/**
 * The number of bytes to read at `at`: up to the next multiple of CHUNK, and never beyond the end
 * of the segment.
 */
function chunkLength(at: Lsn, segmentSize: number): number {
  return Math.min(CHUNK - Number(at % BigInt(CHUNK)), Number(segmentEnd(at, segmentSize) - at));
}

async function laterSegment(reader: SegmentReader, end: Lsn, start: Start): Promise<string | null> {
  for (const segment of await segmentsOn(reader)) {
    if (segment.start <= end) continue;
    const header = await readFirstHeader(join(reader.walDir, segment.name));
    if (
      header?.long &&
      header.magic === start.magic &&
      header.address === segment.start &&
      header.long.systemIdentifier === start.systemIdentifier
    )
      return segment.name;
  }
  return null;
}
