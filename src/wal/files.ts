/** Reads the files of a WAL directory: segments and timeline history files. */
import { join } from 'node:path';
import { constants, open, readdir, type FileHandle } from '../system/paths/fs.ts';
import { messageOf, PgorbitError, errnoOf } from '../system/errors.ts';
import { type TimelineHistory, historyFileName, parseHistory, timelineSpans } from './history.ts';
import {
  type Lsn,
  isSegmentSize,
  parseSegmentName,
  segmentName,
  segmentNumber,
  segmentOffset,
  segmentStart,
} from '../system/lsn.ts';
import { LONG_HEADER, type PageHeader, decodePageHeader, versionOfMagic } from './page.ts';

/**
 * Reads the history of `timeline`. If the history file does not exist, the timeline has no parents,
 * as in PostgreSQL.
 */
export async function readHistory(walDir: string, timeline: number): Promise<TimelineHistory> {
  const file = join(walDir, historyFileName(timeline));
  const handle = await openFile(file);
  if (handle === null) return { timeline, parents: [] };
  try {
    return parseHistory(timeline, await handle.readFile('utf8'), file);
  } catch (error) {
    throw error instanceof PgorbitError ? error : unreadable(file, error);
  } finally {
    await handle.close();
  }
}

/**
 * The timeline in the name of the segment file that contains `lsn`, for a reader that follows
 * `history`. This is the newest timeline that begins in this segment or earlier, because the first
 * segment of a new timeline also contains a copy of its parent's WAL (XLogFileReadAnyTLI).
 */
export function segmentTimeline(history: TimelineHistory, lsn: Lsn, segmentSize: number): number {
  const number = segmentNumber(lsn, segmentSize);
  let timeline = history.timeline;
  for (const span of timelineSpans(history)) {
    if (span.begin === 0n || segmentNumber(span.begin, segmentSize) <= number)
      timeline = span.timeline;
  }
  return timeline;
}

/**
 * The sorted file names of a WAL directory.
 * @throws PgorbitError `wal-invalid` if the directory cannot be read
 */
export async function walNames(walDir: string): Promise<string[]> {
  try {
    return (await readdir(walDir)).sort();
  } catch (error) {
    throw unreadable(walDir, error);
  }
}

/**
 * Reads the header of a segment file's first page. Returns null if the file is missing or shorter
 * than a header.
 */
export async function readFirstHeader(file: string): Promise<PageHeader | null> {
  const handle = await openFile(file);
  if (handle === null) return null;
  try {
    const bytes = Buffer.alloc(LONG_HEADER);
    const { bytesRead } = await handle.read(bytes, 0, LONG_HEADER, 0);
    return bytesRead < LONG_HEADER ? null : decodePageHeader(bytes);
  } catch (error) {
    throw unreadable(file, error);
  } finally {
    await handle.close();
  }
}

/**
 * Reads the segment size, the system identifier and the major version from the first segment with a
 * valid header. Returns null if there is none.
 */
export async function identifyWal(
  walDir: string,
): Promise<{ segmentSize: number; systemIdentifier: bigint; version: number } | null> {
  for (const name of await walNames(walDir)) {
    if (!/^[0-9A-F]{24}$/.test(name)) continue;
    const header = await readFirstHeader(join(walDir, name));
    const version = header ? versionOfMagic(header.magic) : null;
    if (header?.long && version !== null && isSegmentSize(header.long.segmentSize)) {
      return {
        segmentSize: header.long.segmentSize,
        systemIdentifier: header.long.systemIdentifier,
        version,
      };
    }
  }
  return null;
}

/**
 * Reads WAL from the segments of one timeline history. The last segment that was read stays open.
 */
export class SegmentReader {
  readonly walDir: string;
  readonly history: TimelineHistory;
  readonly segmentSize: number;
  #start: Lsn | null = null;
  #handle: FileHandle | null = null;

  constructor(walDir: string, history: TimelineHistory, segmentSize: number) {
    this.walDir = walDir;
    this.history = history;
    this.segmentSize = segmentSize;
  }

  /** The path of the segment file that contains `lsn`. */
  path(lsn: Lsn): string {
    return join(
      this.walDir,
      segmentName(segmentTimeline(this.history, lsn, this.segmentSize), lsn, this.segmentSize),
    );
  }

  /**
   * Reads WAL from `lsn` on into `into`, at most to the end of the segment. Resolves to the number
   * of bytes read, which is lower than requested if the file is too short, or to null if the file
   * does not exist.
   * @throws PgorbitError `wal-invalid` on any other error, because an unreadable block must not be
   * mistaken for the end of the WAL
   */
  async read(lsn: Lsn, into: Uint8Array): Promise<number | null> {
    const start = segmentStart(lsn, this.segmentSize);
    if (this.#start !== start) {
      await this.close();
      this.#handle = await openFile(this.path(lsn));
      this.#start = start;
    }
    if (this.#handle === null) return null;
    const offset = segmentOffset(lsn, this.segmentSize);
    const wanted = Math.min(into.length, this.segmentSize - offset);
    let got = 0;
    while (got < wanted) {
      const { bytesRead } = await this.#handle
        .read(into, got, wanted - got, offset + got)
        .catch((error: unknown) => {
          throw unreadable(this.path(lsn), error);
        });
      if (bytesRead === 0) break;
      got += bytesRead;
    }
    return got;
  }

  async close(): Promise<void> {
    const handle = this.#handle;
    this.#handle = null;
    this.#start = null;
    await handle?.close();
  }
}

/**
 * The segments of the directory that belong to the reader's history, ordered by position. Files
 * with the suffix `.partial` are not included.
 */
export async function segmentsOn(reader: SegmentReader): Promise<{ name: string; start: Lsn }[]> {
  const found: { name: string; start: Lsn }[] = [];
  for (const name of await walNames(reader.walDir)) {
    const id = parseSegmentName(name, reader.segmentSize);
    if (id && id.timeline === segmentTimeline(reader.history, id.start, reader.segmentSize))
      found.push({ name, start: id.start });
  }
  return found.sort((a, b) => (a.start < b.start ? -1 : 1));
}

/** Returns null if the file does not exist. Does not wait for a writer if it is a named pipe. */
async function openFile(file: string): Promise<FileHandle | null> {
  let handle: FileHandle;
  try {
    handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return null;
    throw unreadable(file, error);
  }
  try {
    if ((await handle.stat()).isFile()) return handle;
    throw new Error('it is not a regular file');
  } catch (error) {
    await handle.close();
    throw unreadable(file, error);
  }
}

/** A WAL file could not be read, so nothing is known about its contents. */
export class UnreadableWal extends PgorbitError {}

function unreadable(file: string, cause: unknown): PgorbitError {
  return new UnreadableWal('wal-invalid', `cannot read ${file}: ${messageOf(cause)}`, {
    hint: 'look at the permissions, and at the kernel log for errors of the disk below',
    cause,
  });
}
