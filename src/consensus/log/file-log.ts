/**
 * The durable log, a folder with these files:
 *
 *   control            term, vote, and whether entries are lost: one frame, always replaced as a whole
 *   snapshot-<index>   the newest snapshot: one frame, always replaced as a whole
 *   log-<number>       segments: sequences of frames that are only appended to
 *
 * When save() resolves, everything that it was given with `mustSync` is on disk. After a failed
 * write the log refuses all calls until it is opened again, because after a failed fsync nobody
 * knows what is on disk. A full disk is the exception: the write is undone, and repeated as a whole
 * with the reserve. If that is used up, save() and compact() wait for space.
 */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { mkdir, open, readdir, readFile, rm, type FileHandle } from '../../system/paths/fs.ts';
import { ifMissing, isFull, PgorbitError } from '../../system/errors.ts';
import {
  EMPTY_HARD_STATE,
  EMPTY_SNAPSHOT,
  type HardState,
  type RaftStart,
  type Ready,
  type Snapshot,
} from '../core/types.ts';
import { syncFolder, TEMPORARY, writeDurably } from '../../system/durable.ts';
import { encodeFrame, scanFrames } from './frame.ts';
import { joinSnapshot, LOG_VERSION, replay, type LogRecord, type Recovered } from './recover.ts';
import type { RaftStorage } from './storage.ts';
import { refuseNewer } from '../../contract/format.ts';
import { withReserve } from '../../system/reserve.ts';
import { sleep } from '../../system/lifecycle.ts';

export interface FileLogOptions {
  /** Size after which a new segment is started, in bytes. */
  segmentBytes?: number;
}

type Control = Omit<HardState, 'commit'>;

interface Segment {
  number: number;
  /** The highest index of an entry in the segment. */
  maxIndex: number;
}

const RETRY_MS = 200;
const NUMBER_WIDTH = 12;
const nameOf = (prefix: string, number: number): string =>
  `${prefix}-${String(number).padStart(NUMBER_WIDTH, '0')}`;
const numbered = (names: string[], prefix: string): number[] =>
  names
    .filter((name) => new RegExp(`^${prefix}-\\d{${NUMBER_WIDTH}}$`).test(name))
    .map((name) => Number(name.slice(prefix.length + 1)))
    .sort((a, b) => a - b);

export class FileLog implements RaftStorage {
  readonly dir: string;
  start: RaftStart = { hardState: EMPTY_HARD_STATE, snapshot: EMPTY_SNAPSHOT, entries: [] };
  /** Messages about the repairs that open() has made: truncating an incomplete last write. */
  readonly notes: string[] = [];
  readonly #segmentBytes: number;
  #segments: Segment[] = [];
  #handle: FileHandle | undefined;
  #size = 0;
  #control: Control | null = null;
  #commit = 0;
  #failure: PgorbitError | undefined;
  #mayWait = false;

  private constructor(dir: string, options: FileLogOptions) {
    this.dir = dir;
    this.#segmentBytes = options.segmentBytes ?? 1024 * 1024;
  }

  /** @throws PgorbitError `state-corrupt` if the files are damaged */
  static async open(dir: string, options: FileLogOptions = {}): Promise<FileLog> {
    const log = new FileLog(dir, options);
    try {
      await log.#load();
    } catch (error) {
      await log.close();
      throw error;
    }
    return log;
  }

  /** The stored term and vote in their encoded form, for comparisons. The log may be in use. */
  static termAndVote(dir: string): Promise<Buffer | null> {
    return readFile(join(dir, 'control')).catch(ifMissing(null));
  }

  get blank(): boolean {
    return this.#control === null;
  }

  async bootstrap(snapshot: Snapshot): Promise<void> {
    if (!this.blank)
      throw new PgorbitError('unsafe', `${this.dir} already contains the state of a group`);
    await this.#guard(async () => {
      await this.#writeSnapshot(snapshot);
      await this.#writeControl({ term: 0, vote: null });
      this.start = {
        hardState: { term: 0, vote: null, commit: snapshot.index },
        snapshot,
        entries: [],
      };
      this.#commit = snapshot.index;
    });
  }

  async save({
    hardState,
    entries,
    snapshot,
    mustSync,
  }: Pick<Ready, 'hardState' | 'entries' | 'snapshot' | 'mustSync'>): Promise<void> {
    await this.#guard(async () => {
      if (hardState !== null) {
        const { commit, ...control } = hardState;
        this.#commit = commit;
        // Write the control file before the entries, because the log must never contain an entry of
        // a term that the control file does not know yet.
        if (!isDeepStrictEqual(control, this.#control)) await this.#writeControl(control);
      }
      if (snapshot !== null) {
        await this.#writeSnapshot(snapshot);
        await this.#reset(snapshot.index);
      }
      // A change of only the commit index waits for the next frame: losing it is harmless.
      if (entries.length > 0 || (mustSync && hardState !== null && snapshot === null)) {
        await this.#append({ kind: 'save', entries, commit: this.#commit });
      }
    });
  }

  async compact(snapshot: Snapshot): Promise<void> {
    await this.#guard(async () => {
      await this.#writeSnapshot(snapshot);
      // Remove segments from the front, so that the rest is always a suffix of the log. The last
      // segment is in use.
      while (this.#segments.length > 1 && this.#segments[0]!.maxIndex <= snapshot.index)
        await this.#dropFirst();
    });
  }

  waitForSpace(waits: boolean): void {
    this.#mayWait = waits;
  }

  async close(): Promise<void> {
    await this.#handle?.close();
    this.#handle = undefined;
  }

  async #guard(work: () => Promise<void>): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    try {
      await work();
    } catch (error) {
      this.#failure =
        error instanceof PgorbitError
          ? error
          : new PgorbitError(
              isFull(error) ? 'volume-full' : 'agent-failed',
              `could not write the consensus log in ${this.dir}: ${error instanceof Error ? error.message : String(error)}`,
              {
                hint: 'Correct the problem with the disk, then start the agent again. No acknowledged change is lost.',
                cause: error,
              },
            );
      throw this.#failure;
    }
  }

  /** @param write can be repeated after it has failed */
  async #withSpace(write: () => Promise<void>): Promise<void> {
    for (; ; await sleep(RETRY_MS)) {
      try {
        return await withReserve(this.dir, write, 'vital');
      } catch (error) {
        if (!isFull(error) || !this.#mayWait) throw error;
      }
    }
  }

  #writeWhole(name: string, payload: object): Promise<void> {
    const frame = encodeFrame({ v: LOG_VERSION, ...payload });
    return this.#withSpace(() => writeDurably(join(this.dir, name), frame));
  }

  async #writeFrame(record: LogRecord): Promise<void> {
    const frame = encodeFrame(record);
    let isTorn = false;
    await this.#withSpace(async () => {
      if (isTorn) await this.#handle!.truncate(this.#size);
      isTorn = true;
      await this.#handle!.appendFile(frame);
      await this.#handle!.datasync();
    });
    this.#size += frame.length;
  }

  async #writeControl(control: Control): Promise<void> {
    await this.#writeWhole('control', control);
    this.#control = control;
  }

  async #writeSnapshot(snapshot: Snapshot): Promise<void> {
    await this.#writeWhole(nameOf('snapshot', snapshot.index), { snapshot });
    for (const index of numbered(await readdir(this.dir), 'snapshot')) {
      if (index !== snapshot.index) await rm(join(this.dir, nameOf('snapshot', index)));
    }
  }

  async #append(record: LogRecord): Promise<void> {
    if (this.#handle === undefined || this.#size >= this.#segmentBytes) await this.#rotate();
    await this.#writeFrame(record);
    const segment = this.#segments.at(-1)!;
    if (record.kind === 'save')
      for (const entry of record.entries)
        segment.maxIndex = Math.max(segment.maxIndex, entry.index);
  }

  async #rotate(): Promise<void> {
    await this.close();
    const number = (this.#segments.at(-1)?.number ?? 0) + 1;
    await this.#withSpace(async () => {
      this.#handle = await open(join(this.dir, nameOf('log', number)), 'ax', 0o600);
    });
    this.#segments.push({ number, maxIndex: 0 });
    this.#size = 0;
    await this.#writeFrame({ kind: 'segment', v: LOG_VERSION, number });
    await syncFolder(this.dir);
  }

  async #reset(index: number): Promise<void> {
    await this.#rotate();
    await this.#append({ kind: 'reset', index });
    while (this.#segments.length > 1) await this.#dropFirst();
  }

  async #dropFirst(): Promise<void> {
    await rm(join(this.dir, nameOf('log', this.#segments[0]!.number)));
    this.#segments.shift();
  }

  // ---------------------------------------------------------------- open

  async #load(): Promise<void> {
    await mkdir(this.dir, { recursive: true, mode: 0o700 });
    const names = await readdir(this.dir);
    for (const name of names) if (name.endsWith(TEMPORARY)) await rm(join(this.dir, name));
    const recovered = await this.#loadSegments(numbered(names, 'log'));
    if (!names.includes('control')) {
      if (recovered.entries.length > 0) throw this.#corrupt('control', 'it is missing');
      // The log is new, or bootstrap() crashed before it wrote the control file.
      return;
    }
    const { term, vote, lost } = await this.#readWhole<{ v: number } & Control>('control');
    this.#control = { term, vote, ...(lost && { lost }) };
    const newest = numbered(names, 'snapshot').at(-1);
    const snapshot =
      newest === undefined
        ? EMPTY_SNAPSHOT
        : (await this.#readWhole<{ v: number; snapshot: Snapshot }>(nameOf('snapshot', newest)))
            .snapshot;
    const { entries, commit, reset } = joinSnapshot(recovered, snapshot);
    if (reset) await this.#guard(() => this.#reset(snapshot.index));
    const last = entries.at(-1)?.index ?? snapshot.index;
    this.#commit = Math.min(commit, last);
    this.start = { hardState: { ...this.#control, commit: this.#commit }, snapshot, entries };
  }

  async #loadSegments(numbers: number[]): Promise<Recovered> {
    const recovered: Recovered = { entries: [], commit: 0 };
    for (const [at, number] of numbers.entries()) {
      const name = nameOf('log', number);
      if (at > 0 && number !== numbers[at - 1]! + 1)
        throw this.#corrupt(nameOf('log', number - 1), 'it is missing');
      const content = await readFile(join(this.dir, name));
      const { payloads, end, tail } = scanFrames(content);
      const last = at === numbers.length - 1;
      if (tail === 'corrupt' || (tail === 'torn' && !last))
        throw this.#corrupt(
          name,
          `the record at byte ${end} is damaged, but intact records follow it`,
        );
      replay(recovered, payloads as LogRecord[], name);
      const indexes = (payloads as LogRecord[]).flatMap((record) =>
        record.kind === 'save' ? record.entries.map(({ index }) => index) : [],
      );
      this.#segments.push({ number, maxIndex: indexes.reduce((a, b) => Math.max(a, b), 0) });
      if (last) await this.#reopen(name, content.length, end);
    }
    return recovered;
  }

  /**
   * Continues after the last intact frame of the last segment. If not even its header is intact,
   * the segment is removed.
   */
  async #reopen(name: string, size: number, end: number): Promise<void> {
    const path = join(this.dir, name);
    if (end < size) {
      this.notes.push(
        `${path}: removed an incomplete write of ${size - end} bytes at byte ${end}, which was never acknowledged`,
      );
    }
    if (end === 0) {
      this.#segments.pop();
      await rm(path);
      await syncFolder(this.dir);
      return;
    }
    this.#handle = await open(path, 'a', 0o600);
    if (end < size) {
      await this.#handle.truncate(end);
      await this.#handle.sync();
    }
    this.#size = end;
  }

  async #readWhole<T extends { v: number }>(name: string): Promise<T> {
    const { payloads, tail } = scanFrames(await readFile(join(this.dir, name)));
    const value = payloads[0] as T | undefined;
    if (tail !== 'clean' || payloads.length !== 1 || value === undefined)
      throw this.#corrupt(name, 'its checksum does not match');
    refuseNewer(join(this.dir, name), value.v, LOG_VERSION);
    if (value.v !== LOG_VERSION)
      throw this.#corrupt(
        name,
        `it has version ${value.v}, but this pgorbit reads version ${LOG_VERSION}`,
      );
    return value;
  }

  #corrupt(name: string, why: string): PgorbitError {
    return new PgorbitError('state-corrupt', `${join(this.dir, name)} is damaged: ${why}`);
  }
}
