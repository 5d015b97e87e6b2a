/**
 * Writes archived WAL to an object store (S3), or compressed or encrypted to a folder. Segments are
 * buffered in memory until they are complete, and then uploaded, several at a time (pending.ts). The
 * incomplete segment is uploaded from time to time as `.partial`. WAL counts as flushed only when
 * the store has it and all WAL before it; until then, the replication slot retains it on the server.
 * A complete segment is never replaced with different content.
 */
import { PgorbitError } from '../../system/errors.ts';
import { Bell, Lifecycle, sleep } from '../../system/lifecycle.ts';
import { historyFileName, type TimelineHistory, type WalPoint } from '../../wal/history.ts';
import { type Lsn, segmentName, segmentStart } from '../../system/lsn.ts';
import { ifDamaged } from '../info.ts';
import { compress } from '../pack/zstd.ts';
import type { SystemFolder } from '../repository.ts';
import { sumOf } from '../sums.ts';
import { MOST_UPLOADS, PENDING } from './pending.ts';
import { type ArchiveWriter, PARTIAL, archiveEnd } from './writer.ts';
import { requireNext } from '../../wal/receive.ts';

/** No more WAL is received while this many bytes wait to be uploaded, or are on their way. */
const MOST_WAITING = { folder: 64 * 1024 * 1024, bucket: 128 * 1024 * 1024 };
/** The default of `partialMs`. The upload happens sooner if the server requests a reply. */
const PARTIAL_MS = 10_000;
const IDLE_MS = 500;
const DRAIN_POLL_MS = 20;
/** Smaller frames would compress badly. */
const FRAME_BYTES = 256 * 1024;

export interface StoredArchiveOptions {
  system: SystemFolder;
  segmentSize: number;
  /** The level at which segments are compressed, or null. */
  zstd?: number | null | undefined;
  /** Names of the files in the archive, or at least the newest of each timeline. */
  names: readonly string[];
  /** The segments for which earlier archivers have left a mark. */
  pending?: readonly string[];
  /** Whether a segment may be stored before an earlier one. By default it may not. */
  mayOvertake?: (() => boolean) | undefined;
  /** Aborts when another process may be writing to the archive. */
  lost: AbortSignal;
  /** How often the incomplete segment is uploaded. */
  partialMs?: number | undefined;
}

interface Task {
  name: string;
  bytes: Buffer;
  /** Where the segment ends; null for a history file. */
  end: Lsn | null;
  /** Whether this is the first segment since begin(). */
  isFirst: boolean;
  /** Set when the upload begins. Resolves when the file is stored. */
  storing?: Promise<void>;
  isStored?: true;
  /** Set if the segment has a mark, or is about to get one. */
  marking?: Promise<void> | undefined;
  isDone?: true;
}

/** Nothing is uploaded beside such a file, so that a hole is never at the start of a timeline. */
const goesAlone = ({ end, isFirst }: Task): boolean => end === null || isFirst;

export class StoredArchive implements ArchiveWriter {
  readonly dir: string;
  readonly segmentSize: number;
  readonly #options: StoredArchiveOptions;
  readonly #life: Lifecycle;
  readonly #bell = new Bell();
  readonly #tasks: Task[] = [];
  readonly #inherited: Set<string>;
  #failure: unknown = null;
  #isFirst = true;
  onRoom: () => void = () => {};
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
    this.#inherited = new Set(options.pending);
    this.#life = new Lifecycle((error) => {
      this.#failure ??= error;
    });
    this.#life.run('archiving', (signal) => this.#ship(signal));
  }

  get full(): boolean {
    const most = MOST_WAITING[this.#options.system.store.atOnce === 1 ? 'folder' : 'bucket'];
    return this.#tasks.reduce((sum, { bytes }) => sum + bytes.length, 0) >= most;
  }

  end(history: TimelineHistory | null = null): WalPoint | null {
    return archiveEnd(this.#options.names, this.segmentSize, history);
  }

  async drain(signal: AbortSignal): Promise<void> {
    for (; this.#tasks.length > 0; await sleep(DRAIN_POLL_MS, signal)) {
      signal.throwIfAborted();
      this.#check();
    }
  }

  begin(at: WalPoint): void {
    if (this.#tasks.some(({ end }) => end !== null))
      throw new Error('segments of the previous timeline are not stored yet');
    this.timeline = at.timeline;
    this.#segment = null;
    this.#start = this.written = this.flushed = segmentStart(at.lsn, this.segmentSize);
    this.#partAt = -Infinity;
    this.#earlier = null;
    this.#isFirst = true;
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
          name: segmentName(this.timeline, this.#start, this.segmentSize),
          bytes: this.#segment,
          end: this.written,
          isFirst: this.#isFirst,
        });
        this.#isFirst = false;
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
    const [name, bytes] = [historyFileName(timeline), Buffer.from(text)];
    this.#add({ name, bytes, end: null, isFirst: false });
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
    while (!signal.aborted && this.#failure === null) {
      this.#options.lost.throwIfAborted();
      this.#startUploads();
      if (this.#tasks.length === 0 && this.#partIsDue()) await this.#putPart();
      else await this.#bell.wait(IDLE_MS, signal);
    }
  }

  #startUploads(): void {
    const tasks = this.#tasks.slice(0, Math.min(MOST_UPLOADS, this.#options.system.store.atOnce));
    for (const [i, task] of tasks.entries()) {
      if (i > 0 && (goesAlone(task) || goesAlone(tasks[0]!))) return;
      if (task.storing !== undefined) continue;
      task.storing = this.#put(task, tasks.slice(0, i));
      this.#life.run('archiving', () => this.#finish(task));
    }
  }

  async #finish(task: Task): Promise<void> {
    const { system } = this.#options;
    await task.storing;
    task.isStored = true;
    if (this.#inherited.delete(task.name)) task.marking ??= Promise.resolve();
    await settle([
      task.end === null ? null : system.store.delete(system.key('wal', `${task.name}${PARTIAL}`)),
      task.marking?.then(() => system.store.delete(system.key(PENDING, task.name))),
    ]);
    task.isDone = true;
    while (this.#tasks[0]?.isDone) {
      const { end } = this.#tasks.shift()!;
      if (end !== null && end > this.flushed) this.flushed = end;
    }
    this.#bell.ring();
    if (!this.full) this.onRoom();
  }

  /** Resolves when a later segment may be stored. */
  async #overtake(task: Task): Promise<void> {
    const { system, mayOvertake } = this.#options;
    if (task.isStored) return;
    if (mayOvertake?.() !== true) return task.storing;
    await (task.marking ??= system.store.put(system.key(PENDING, task.name), Buffer.from('\n')));
  }

  /**
   * Removes the marks before the segment `name` on its timeline. Such a segment is stored, or the
   * archiver has skipped it. Its mark would then hide the gap, and all WAL that follows.
   */
  async #dropMarksBefore(name: string): Promise<void> {
    const { system } = this.#options;
    for (const mark of this.#inherited) {
      if (mark >= name || !mark.startsWith(name.slice(0, 8))) continue;
      await system.store.delete(system.key(PENDING, mark));
      this.#inherited.delete(mark);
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
    const whole = segmentName(timeline, this.#start, this.segmentSize);
    const name = `${whole}${PARTIAL}`;
    const key = system.key('wal', name);
    await this.#dropMarksBefore(whole);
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

  /**
   * The checksum is uploaded first, so that no complete segment lacks one.
   * @param earlier the uploads that are under way
   */
  async #put({ name, bytes, end, isFirst }: Task, earlier: readonly Task[]): Promise<void> {
    const { system, lost } = this.#options;
    const zstd = end === null ? null : (this.#options.zstd ?? null);
    if (isFirst) await this.#dropMarksBefore(name);
    await settle([
      end === null ? null : this.#putSum(name, bytes),
      ...earlier.map((one) => this.#overtake(one)),
    ]);
    this.#check();
    lost.throwIfAborted();
    const key = system.key('wal', name);
    if (!(await system.store.create(key, zstd === null ? bytes : compress(bytes, zstd))))
      this.#requireSame(key, await system.wal(name), bytes);
  }

  async #putSum(name: string, bytes: Buffer): Promise<void> {
    const { system } = this.#options;
    const [key, sum] = [system.key('sums', name), Buffer.from(`${sumOf(bytes)}\n`)];
    if (!(await system.store.create(key, sum)))
      this.#requireSame(key, await system.store.get(key), sum);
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

/** Like Promise.all(), but after a failure no request is left running, for stop() to miss. */
async function settle(requests: readonly (Promise<void> | null | undefined)[]): Promise<void> {
  await Promise.allSettled(requests);
  await Promise.all(requests);
}
