/**
 * Archived WAL: segment files as a server would archive them. The incomplete one has the suffix
 * `.partial`. A complete one is durable, and its checksum is stored, before it gets its final name.
 * With a folder all calls are synchronous, because the archiver is a process of its own.
 */
import {
  closeSync,
  fdatasyncSync,
  fsyncSync,
  ftruncateSync,
  fstatSync,
  openSync,
  readFileSync,
  readdirSync,
  renameSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { errnoOf } from '../../system/errors.ts';
import { historyFileName, type TimelineHistory, type WalPoint } from '../../wal/history.ts';
import { type Lsn, parseSegmentName, segmentName, segmentStart } from '../../system/lsn.ts';
import { formatSum } from '../sums.ts';
import { flushSync, writeDurablySync } from '../../system/durable.ts';
import { crc32c } from '../../wal/crc32c.ts';
import { requireNext } from '../../wal/receive.ts';

export const PARTIAL = '.partial';

/**
 * Where an archive continues, by the names in it: after the last complete segment of its newest
 * timeline, or at its incomplete one. With `history` only timelines of that history count, because
 * another may be that of a promotion that was abandoned. Pure.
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

export interface ArchiveWriter {
  /** For messages. */
  readonly dir: string;
  readonly segmentSize: number;
  readonly timeline: number;
  readonly written: Lsn;
  /** Everything before this is durable. */
  readonly flushed: Lsn;
  /** Whether the backlog is so large that no more WAL should be received now. */
  readonly full: boolean;

  /** Where the archive continues, on `history` if given. Null for an empty archive. */
  end(history?: TimelineHistory): WalPoint | null;
  /** Begins at the start of the segment that holds `at`: an incomplete segment is written again. */
  begin(at: WalPoint): void;
  /**
   * Appends WAL at `lsn`, which must be the end of the last write. Throws `wal-invalid`, and the
   * errors of writing.
   */
  write(lsn: Lsn, data: Uint8Array): void;
  /** Makes what was written durable, at once or soon. */
  flush(): void;
  /** Makes what was written durable as soon as possible: the server waits for it. */
  hurry(): void;
  saveHistory(timeline: number, text: string): void;
  close(): void;
}

export class FolderArchive implements ArchiveWriter {
  readonly full = false;
  readonly dir: string;
  readonly #sumsDir: string;
  readonly segmentSize: number;
  timeline = 0;
  #fd: number | null = null;
  #start: Lsn = 0n;
  written: Lsn = 0n;
  flushed: Lsn = 0n;
  #sum = 0;

  constructor(dir: string, sumsDir: string, segmentSize: number) {
    this.dir = dir;
    this.#sumsDir = sumsDir;
    this.segmentSize = segmentSize;
  }

  end(history: TimelineHistory | null = null): WalPoint | null {
    return archiveEnd(readdirSync(this.dir), this.segmentSize, history);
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
    try {
      if (readFileSync(file, 'utf8') === text) return;
    } catch (error) {
      if (errnoOf(error) !== 'ENOENT') throw error;
    }
    writeDurablySync(file, text);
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
      // WAL that an earlier server wrote after a fork stays until it is overwritten.
      this.#fd = openSync(file, 'r+');
    } catch (error) {
      if (errnoOf(error) !== 'ENOENT') throw error;
      this.#fd = openSync(file, 'w+', 0o600);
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
