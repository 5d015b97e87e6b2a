/**
 * Writes archived WAL as standard segment files. The incomplete segment has the suffix `.partial`.
 * A complete segment gets its final name only after it is durable and its checksum is stored.
 * FolderArchive can use synchronous I/O, because the archiver is a separate process.
 */
import { join } from 'node:path';
import {
  closeSync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  renameSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from '../../system/paths/fs.ts';
import { errnoOf } from '../../system/errors.ts';
import { historyFileName, type TimelineHistory, type WalPoint } from '../../wal/history.ts';
import { type Lsn, parseSegmentName, segmentName, segmentStart } from '../../system/lsn.ts';
import { decompress, isCompressed, NotZstd } from '../pack/zstd.ts';
import { formatSum } from '../sums.ts';
import { flushSync, readTextSync, TEMPORARY, writeDurablySync } from '../../system/durable.ts';
import { crc32c } from '../../wal/crc32c.ts';
import { requireNext } from '../../wal/receive.ts';

export const PARTIAL = '.partial';

/**
 * Determines from the file names where archiving resumes: after the last complete segment of the
 * newest timeline, or at the start of its incomplete segment. If `history` is given, timelines
 * outside that history are ignored, because they may come from an abandoned promotion. Pure.
 */
export function archiveEnd(
  names: readonly string[],
  segmentSize: number,
  history: TimelineHistory | null = null,
): WalPoint | null {
  let end: WalPoint | null = null;
  for (const name of names) {
    const whole = !name.endsWith(PARTIAL);
    const id = parseSegmentName(whole ? name : name.slice(0, -PARTIAL.length), segmentSize);
    if (
      id === null ||
      (history !== null &&
        id.timeline !== history.timeline &&
        !history.parents.some(({ timeline }) => timeline === id.timeline))
    )
      continue;
    const lsn = whole ? id.start + BigInt(segmentSize) : id.start;
    if (
      end === null ||
      id.timeline > end.timeline ||
      (id.timeline === end.timeline && lsn > end.lsn)
    )
      end = { timeline: id.timeline, lsn };
  }
  return end;
}

/** The names that archiveEnd() needs: the newest of each timeline. Memory does not grow with others. */
export async function newestNames(
  names: AsyncIterable<string> | Iterable<string>,
): Promise<string[]> {
  const newest = new Map<string, string>();
  for await (const name of names) {
    const match = /^([0-9A-F]{8})[0-9A-F]{16}(\.partial)?$/.exec(name);
    const kind = `${match?.[1]}${match?.[2]}`;
    if (match !== null && name > (newest.get(kind) ?? '')) newest.set(kind, name);
  }
  return [...newest.values()];
}

export interface ArchiveWriter {
  /** The location of the archive, for messages. */
  readonly dir: string;
  readonly segmentSize: number;
  readonly timeline: number;
  readonly written: Lsn;
  /** All WAL before this position is durable. */
  readonly flushed: Lsn;
  /** Whether the backlog is so large that no more WAL should be received now. */
  readonly full: boolean;
  /** Called when there is room for more WAL. */
  onRoom?: () => void;
  /**
   * Resolves when all complete segments are durable. It must precede begin() on the next timeline,
   * whose positions would otherwise release WAL that the archive still lacks.
   */
  drain?(signal: AbortSignal): Promise<void>;

  /** Where archiving resumes, within `history` if it is given. Null for an empty archive. */
  end(history?: TimelineHistory): WalPoint | null;
  /** Begins at the start of the segment that holds `at`: an incomplete segment is written again. */
  begin(at: WalPoint): void;
  /**
   * Appends WAL at `lsn`, which must be the end of the last write. Throws `wal-invalid` if it is
   * not, and passes on I/O errors.
   */
  write(lsn: Lsn, data: Uint8Array): void;
  /** Makes the written WAL durable. An object store does so later, in the background. */
  flush(): void;
  /** Makes the written WAL durable as soon as possible, because the server is waiting for that. */
  hurry(): void;
  saveHistory(timeline: number, text: string): void;
  close(): void;
}

export class FolderArchive implements ArchiveWriter {
  readonly full = false;
  readonly dir: string;
  readonly #sumsDir: string;
  readonly #names: readonly string[];
  readonly segmentSize: number;
  timeline = 0;
  #fd: number | null = null;
  #start: Lsn = 0n;
  written: Lsn = 0n;
  flushed: Lsn = 0n;
  #sum = 0;

  /** @param names those of the files in the archive, or at least the newest of each timeline */
  constructor(dir: string, sumsDir: string, segmentSize: number, names: readonly string[]) {
    this.dir = dir;
    this.#names = names;
    this.#sumsDir = sumsDir;
    this.segmentSize = segmentSize;
  }

  end(history: TimelineHistory | null = null): WalPoint | null {
    return archiveEnd(this.#names, this.segmentSize, history);
  }

  begin(at: WalPoint): void {
    this.close();
    this.timeline = at.timeline;
    this.written = this.flushed = segmentStart(at.lsn, this.segmentSize);
  }

  write(lsn: Lsn, data: Uint8Array): void {
    requireNext(lsn, this.written);
    for (let at = 0; at < data.length;) {
      const fd = this.#open();
      const offset = Number(this.written - this.#start);
      const done = writeSync(
        fd,
        data,
        at,
        Math.min(data.length - at, this.segmentSize - offset),
        offset,
      );
      this.#sum = crc32c(data.subarray(at, at + done), this.#sum);
      this.written += BigInt(done);
      at += done;
      if (offset + done === this.segmentSize) this.#finish();
    }
  }

  hurry(): void {
    this.flush();
  }

  flush(): void {
    if (this.flushed === this.written) return;
    if (this.#fd !== null) fdatasyncSync(this.#fd);
    this.flushed = this.written;
  }

  /** Stores a history file, unless it is there already. */
  saveHistory(timeline: number, text: string): void {
    const file = join(this.dir, historyFileName(timeline));
    if (readTextSync(file) !== text) writeDurablySync(file, text);
  }

  close(): void {
    if (this.#fd !== null) closeSync(this.#fd);
    this.#fd = null;
  }

  get #name(): string {
    return segmentName(this.timeline, this.#start, this.segmentSize);
  }

  #open(): number {
    if (this.#fd !== null) return this.#fd;
    this.#start = this.written;
    this.#sum = 0;
    const file = join(this.dir, `${this.#name}${PARTIAL}`);
    try {
      // An existing file is not truncated: its WAL, even from after a fork, stays until
      // overwritten.
      expand(file);
      this.#fd = openSync(file, 'r+');
    } catch (error) {
      if (errnoOf(error) !== 'ENOENT') throw error;
      // An empty segment would end a restore with an error, so it gets its size before its name.
      writeFileSync(file + TEMPORARY, '', { mode: 0o600 });
      truncateSync(file + TEMPORARY, this.segmentSize);
      flushSync(file + TEMPORARY);
      renameSync(file + TEMPORARY, file);
      flushSync(this.dir);
      this.#fd = openSync(file, 'r+');
    }
    if (fstatSync(this.#fd).size !== this.segmentSize) ftruncateSync(this.#fd, this.segmentSize);
    return this.#fd;
  }

  /** The checksum is stored first, so that no complete segment lacks one. */
  #finish(): void {
    fsyncSync(this.#fd!);
    this.close();
    writeDurablySync(join(this.#sumsDir, this.#name), `${formatSum(this.#sum)}\n`);
    renameSync(join(this.dir, `${this.#name}${PARTIAL}`), join(this.dir, this.#name));
    flushSync(this.dir);
    this.flushed = this.written;
  }
}

/** Decompresses an incomplete segment that was archived while compression was on. */
function expand(file: string): void {
  const stored = readFileSync(file);
  try {
    if (isCompressed(stored)) writeDurablySync(file, decompress(stored));
  } catch (error) {
    // The server sends the segment again from its start.
    if (!(error instanceof NotZstd)) throw error;
  }
}
