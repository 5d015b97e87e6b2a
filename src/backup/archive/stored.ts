/**
 * Writes archived WAL to an object store (S3), or compressed or encrypted to a folder. Segments are buffered in memory until they are
 * complete, and then uploaded in order. After an interruption, archiving resumes after the newest
 * stored segment, so uploading out of order could leave a gap. The incomplete segment is uploaded
 * from time to time as `.partial`. WAL counts as flushed only when the store has it; until then,
 * the replication slot retains it on the server. A complete segment is never replaced with
 * different content.
 */
import { PgorbitError } from '../../system/errors.ts';
import { Bell, Lifecycle } from '../../system/lifecycle.ts';
import { historyFileName, type TimelineHistory, type WalPoint } from '../../wal/history.ts';
import { type Lsn, segmentName, segmentStart } from '../../system/lsn.ts';
import { ifDamaged } from '../info.ts';
import { compress } from '../pack/zstd.ts';
import type { SystemFolder } from '../repository.ts';
import { sumOf } from '../sums.ts';
import { type ArchiveWriter, PARTIAL, archiveEnd } from './writer.ts';
import { requireNext } from '../../wal/receive.ts';

/** No more WAL is received while this many bytes wait to be uploaded. */
const MOST_WAITING = 64 * 1024 * 1024;
/** The default of `partialMs`. The upload happens sooner if the server requests a reply. */
const PARTIAL_MS = 10_000;
const IDLE_MS = 500;
/** Smaller frames would compress badly. */
const FRAME_BYTES = 256 * 1024;

export interface StoredArchiveOptions {
  system: SystemFolder;
  segmentSize: number;
  /** The level at which segments are compressed, or null. */
  zstd?: number | null | undefined;
  /** Names of the files in the archive, or at least the newest of each timeline. */
  names: readonly string[];
  /** Aborts when another process may be writing to the archive. */
  lost: AbortSignal;
  /** How often the incomplete segment is uploaded. */
  partialMs?: number | undefined;
}

type Task =
  | { kind: 'history'; name: string; bytes: Buffer }
  | { kind: 'segment'; name: string; bytes: Buffer; timeline: number; end: Lsn };

export class StoredArchive implements ArchiveWriter {
  readonly dir: string;
  readonly segmentSize: number;
  readonly #options: StoredArchiveOptions;
  readonly #life: Lifecycle;
  readonly #bell = new Bell();
  readonly #tasks: Task[] = [];
  #failure: unknown = null;
  timeline = 0;
  #segment: Buffer | null = null;
  #start: Lsn = 0n;
  written: Lsn = 0n;
  flushed: Lsn = 0n;
  #hurried = false;
  #partAt = -Infinity;
  /**
   * Caches the current segment's `.partial` file as an earlier connection left it. `bytes` is null
   * if there was no such file.
   */
  #earlier: { key: string; bytes: Buffer | null } | null = null;
  /** The beginning of the current segment, compressed, so that each upload compresses only the rest. */
  #frames: { of: Buffer; bytes: number; list: Buffer[] } | null = null;

  constructor(options: StoredArchiveOptions) {
    this.#options = options;
    this.dir = options.system.path('wal');
    this.segmentSize = options.segmentSize;
    this.#life = new Lifecycle((error) => {
      this.#failure ??= error;
    });
    this.#life.run('archiving', (signal) => this.#ship(signal));
  }

  get full(): boolean {
    return (
      this.#tasks.reduce((sum, { bytes }) => sum + bytes.length, 0) >=
      Math.max(MOST_WAITING, this.segmentSize)
    );
  }

  end(history: TimelineHistory | null = null): WalPoint | null {
    return archiveEnd(this.#options.names, this.segmentSize, history);
  }

  /**
   * Complete segments of the previous timeline are still uploaded, but no longer change `flushed`.
   */
  begin(at: WalPoint): void {
    this.timeline = at.timeline;
    this.#segment = null;
    this.#start = this.written = this.flushed = segmentStart(at.lsn, this.segmentSize);
    this.#partAt = -Infinity;
    this.#earlier = null;
  }

  write(lsn: Lsn, data: Uint8Array): void {
    this.#check();
    requireNext(lsn, this.written);
    for (let at = 0; at < data.length;) {
      if (this.#segment === null) {
        this.#segment = Buffer.allocUnsafeSlow(this.segmentSize);
        this.#start = this.written;
      }
      const offset = Number(this.written - this.#start);
      const count = Math.min(data.length - at, this.segmentSize - offset);
      this.#segment.set(data.subarray(at, at + count), offset);
      this.written += BigInt(count);
      at += count;
      if (offset + count === this.segmentSize) {
        this.#add({
          kind: 'segment',
          name: segmentName(this.timeline, this.#start, this.segmentSize),
          bytes: this.#segment,
          timeline: this.timeline,
          end: this.written,
        });
        this.#segment = null;
      }
    }
  }

  flush(): void {
    this.#check();
    this.#bell.ring();
  }

  hurry(): void {
    this.#hurried = true;
    this.flush();
  }

  saveHistory(timeline: number, text: string): void {
    this.#add({ kind: 'history', name: historyFileName(timeline), bytes: Buffer.from(text) });
  }

  close(): void {
    this.#life.stop().catch(() => {});
  }

  /** Resolves when nothing is uploaded any more. */
  stop(): Promise<void> {
    return this.#life.stop();
  }

  #add(task: Task): void {
    this.#tasks.push(task);
    this.#bell.ring();
  }

  #check(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  async #ship(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      this.#options.lost.throwIfAborted();
      const [task] = this.#tasks;
      if (task !== undefined) {
        await this.#put(task);
        this.#tasks.shift();
        if (task.kind === 'segment' && task.timeline === this.timeline && task.end > this.flushed)
          this.flushed = task.end;
      } else if (this.#partIsDue()) await this.#putPart();
      else await this.#bell.wait(IDLE_MS, signal);
    }
  }

  #partIsDue(): boolean {
    if (this.flushed === this.written) this.#hurried = false;
    return (
      this.flushed < this.written &&
      this.#segment !== null &&
      (this.#hurried || performance.now() - this.#partAt >= (this.#options.partialMs ?? PARTIAL_MS))
    );
  }

  async #putPart(): Promise<void> {
    const { system } = this.#options;
    const [timeline, end] = [this.timeline, this.written];
    const segment = this.#segment!;
    const bytes = segment.subarray(0, Number(end - this.#start));
    this.#partAt = performance.now();
    const name = `${segmentName(timeline, this.#start, this.segmentSize)}${PARTIAL}`;
    const key = system.key('wal', name);
    // A new connection receives the segment from its start. Skip the upload if the stored file
    // already begins with these bytes, because a shorter copy would discard archived WAL.
    if (this.#earlier?.key !== key)
      this.#earlier = { key, bytes: await system.wal(name).catch(ifDamaged(null)) };
    const isStored = this.#earlier.bytes?.subarray(0, bytes.length).equals(bytes) ?? false;
    if (!isStored) await system.store.put(key, this.#packPart(segment, bytes.length));
    if (timeline === this.timeline && end > this.flushed) this.flushed = end;
  }

  #packPart(segment: Buffer, length: number): Buffer {
    const { zstd = null } = this.#options;
    if (zstd === null) return segment.subarray(0, length);
    if (this.#frames?.of !== segment) this.#frames = { of: segment, bytes: 0, list: [] };
    const frames = this.#frames;
    const rest = Buffer.from(compress(segment.subarray(frames.bytes, length), zstd));
    const packed = Buffer.concat([...frames.list, rest]);
    if (length - frames.bytes >= FRAME_BYTES) {
      frames.list.push(rest);
      frames.bytes = length;
    }
    return packed;
  }

  /** The checksum is uploaded first, so that no complete segment lacks one. */
  async #put(task: Task): Promise<void> {
    const { system } = this.#options;
    const { store } = system;
    const { name, bytes } = task;
    const zstd = task.kind === 'segment' ? (this.#options.zstd ?? null) : null;
    if (task.kind === 'segment') {
      const [key, sum] = [system.key('sums', name), Buffer.from(`${sumOf(bytes)}\n`)];
      if (!(await store.create(key, sum))) this.#requireSame(key, await store.get(key), sum);
    }
    const key = system.key('wal', name);
    if (!(await store.create(key, zstd === null ? bytes : compress(bytes, zstd))))
      this.#requireSame(key, await system.wal(name), bytes);
    if (task.kind === 'segment') await store.delete(`${key}${PARTIAL}`);
  }

  #requireSame(key: string, there: Buffer | null, bytes: Buffer): void {
    const { store } = this.#options.system;
    if (there === null || there.equals(bytes)) return;
    throw new PgorbitError(
      'wal-invalid',
      `${store.path(key)} is there already, and it differs from what the server sends`,
      {
        hint: 'two clusters with the same system identifier and name may not share a repository: archive this one to another. If a copy of the cluster was archived here by mistake, move that file away',
      },
    );
  }
}
