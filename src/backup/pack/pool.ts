/** Runs the threads that pack or unpack the pieces of one bundled backup (worker.ts). */
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import { type ErrorReport, PgorbitError } from '../../system/errors.ts';
import { programFile } from '../../system/programs.ts';
import type { CodecSettings } from './codec.ts';
import type { Piece } from './pieces.ts';

/** A backup usually runs on a host of the database, which must keep cores for its clients. */
let jobs = Math.min(4, availableParallelism());

/** Sets the number of threads for each backup that this process writes or reads. */
export function useJobs(count: number): void {
  jobs = count;
}

export const jobCount = (): number => jobs;

export interface PoolSettings extends CodecSettings {
  /** The names of pieces that need not be packed again. */
  stored: string[];
  /** Files that are not unpacked. */
  kept?: ReadonlySet<string> | undefined;
}

export interface PackJob {
  kind: 'pack';
  /** It is shared, because each transfer of so much memory would cause a garbage collection. */
  memory: SharedArrayBuffer;
  length: number;
}

export interface Packed {
  name: string;
  /** What is to be stored; null if that was done before. */
  value: Uint8Array<ArrayBuffer> | null;
}

export interface UnpackJob {
  kind: 'unpack';
  piece: Piece;
  /** The piece as it is stored, and its name in messages. */
  value: Uint8Array;
  path: string;
  /** The data directory to write to, with all its folders; null only checks the piece. */
  to: string | null;
  /** The OIDs of the databases whose files are left out. */
  omitted?: readonly number[] | undefined;
}

export type Job = PackJob | UnpackJob;
export type Answer = { id: number; packed: Packed | null } | { id: number; error: ErrorReport };

interface Thread {
  worker: Worker;
  waiting: Map<
    number,
    { resolve: (packed: Packed | null) => void; reject: (error: Error) => void }
  >;
}

export class Pool {
  readonly jobs = jobs;
  readonly #settings: PoolSettings;
  readonly #threads: Thread[] = [];
  #failure: Error | null = null;
  #next = 0;

  /** Threads start when there is work for them. */
  constructor(settings: PoolSettings) {
    this.#settings = settings;
  }

  async pack(memory: SharedArrayBuffer, length: number): Promise<Packed> {
    return (await this.#run({ kind: 'pack', memory, length }, []))!;
  }

  /** Takes `value` away from the caller. Throws PgorbitError `backup-damaged`, `volume-full`. */
  async unpack(job: Omit<UnpackJob, 'kind'>): Promise<void> {
    // A small Buffer is a part of memory that others use too.
    const { buffer, length } = job.value;
    const value = buffer.byteLength === length ? job.value : new Uint8Array(job.value);
    await this.#run({ ...job, kind: 'unpack', value }, [value.buffer as ArrayBuffer]);
  }

  async close(): Promise<void> {
    this.#fail(new Error('its threads were stopped'));
    await Promise.all(this.#threads.map(({ worker }) => worker.terminate()));
  }

  #run(job: Job, memory: ArrayBuffer[]): Promise<Packed | null> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== null) throw this.#failure;
      const [least] = this.#threads.toSorted((a, b) => a.waiting.size - b.waiting.size);
      const isWanted = least?.waiting.size !== 0 && this.#threads.length < this.jobs;
      const { worker, waiting } = isWanted ? this.#start() : least!;
      const id = this.#next++;
      waiting.set(id, { resolve, reject });
      worker.postMessage({ id, job }, memory);
    });
  }

  #start(): Thread {
    const worker = new Worker(programFile('packer'), {
      execArgv: [],
      workerData: this.#settings,
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    const thread: Thread = { worker, waiting: new Map() };
    worker.on('message', (answer: Answer) => {
      const call = thread.waiting.get(answer.id);
      thread.waiting.delete(answer.id);
      if ('error' in answer) call?.reject(PgorbitError.fromReport(answer.error));
      else call?.resolve(answer.packed);
    });
    worker.on('error', (error: Error) => this.#fail(error));
    worker.on('exit', () => this.#fail(new Error('a thread has ended')));
    this.#threads.push(thread);
    return thread;
  }

  #fail(cause: Error): void {
    this.#failure ??= new PgorbitError(
      'operation-failed',
      `a backup could not be packed or unpacked: ${cause.message}`,
      { cause },
    );
    for (const { waiting } of this.#threads) {
      for (const { reject } of waiting.values()) reject(this.#failure);
      waiting.clear();
    }
  }
}
