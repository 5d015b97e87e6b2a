/**
 * Uploads the files of a base backup to an S3 store while they are received: several files at a
 * time, large files in parts, with bounded memory.
 */
import { MANIFEST_FILE } from '../../engine/basebackup/manifest.ts';
import type { BackupTarget, Sink, Tree } from '../../engine/basebackup/target.ts';
import { PgorbitError } from '../../system/errors.ts';
import { keyOf } from '../stored-files.ts';
import type { S3Client, Upload } from './client.ts';

export const UPLOADS_AT_ONCE = 8;
/** Approximate memory that a file needs in addition to its content, in bytes. */
const FILE_COST = 4096;
/** S3 allows at most 10,000 parts in an upload. */
const MOST_PARTS = 9_999;
const MIB = 1 << 20;

export class StoredTarget implements BackupTarget {
  readonly where: string;
  readonly folders: string[] = [];
  readonly client: S3Client;
  /** The prefix of all keys. It ends with `/`. */
  readonly prefix: string;
  readonly signal: AbortSignal;

  constructor(client: S3Client, prefix: string, where: string, signal: AbortSignal) {
    this.client = client;
    this.prefix = prefix;
    this.where = where;
    this.signal = signal;
  }

  async prepare(): Promise<void> {
    const { values } = await this.client.list(this.prefix, false);
    if (values.length > 0)
      throw new PgorbitError(
        'not-ours',
        `${this.where} is not empty: no base backup is written there`,
        { hint: 'run it again' },
      );
  }

  open(onWritten: () => void, onFailure: (error: unknown) => void): Tree {
    return new Uploader(this, { onWritten, onFailure });
  }

  /** Uploaded objects are durable already. */
  async sync(): Promise<void> {}

  seal(manifest: Buffer): Promise<void> {
    return this.client.put(`${this.prefix}${MANIFEST_FILE}`, manifest);
  }
}

interface Calls {
  onWritten: () => void;
  onFailure: (error: unknown) => void;
}

class Uploader implements Tree {
  readonly limits: { most: number; resume: number };
  readonly #client: S3Client;
  readonly #target: StoredTarget;
  readonly #calls: Calls;
  readonly #running = new Set<Promise<void>>();
  readonly #uploads = new Set<Upload>();
  readonly #waiting: (() => void)[] = [];
  #slots = UPLOADS_AT_ONCE;
  #backlog = 0;
  #failed = false;

  constructor(target: StoredTarget, calls: Calls) {
    this.#target = target;
    this.#client = target.client;
    this.#calls = calls;
    this.limits = {
      most: UPLOADS_AT_ONCE * target.client.partBytes,
      resume: (UPLOADS_AT_ONCE - 2) * target.client.partBytes,
    };
  }

  get backlog(): number {
    return this.#backlog;
  }

  folder(path: string): void {
    this.#target.folders.push(path);
  }

  file(path: string, size: number): Sink {
    const key = `${this.#target.prefix}${keyOf(path)}`;
    if (size <= this.#client.partBytes)
      return this.#collect(size, size, (bytes) =>
        this.#run(bytes, () => this.#client.put(key, bytes)),
      );
    const usual = this.#client.partBytes;
    const partBytes = size <= usual * MOST_PARTS ? usual : Math.ceil(size / MOST_PARTS / MIB) * MIB;
    const parts: Promise<void>[] = [];
    let upload: Promise<Upload> | null = null;
    const begin = async (): Promise<Upload> => {
      const begun = await this.#client.upload(key);
      this.#uploads.add(begun);
      return begun;
    };
    return this.#collect(size, partBytes, (bytes, number, last) => {
      parts.push(this.#run(bytes, async () => (await (upload ??= begin())).part(number, bytes)));
      if (!last) return;
      const before = [...parts];
      this.#track(
        Promise.all(before).then(() =>
          this.#attempt(async () => {
            const whole = await upload!;
            await whole.complete(size);
            this.#uploads.delete(whole);
          }),
        ),
      );
    });
  }

  async settled(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running);
    if (!this.#failed) return;
    // An upload that can't be aborted now is aborted by the next backup, or by the bucket's rule
    // for incomplete uploads.
    await Promise.allSettled([...this.#uploads].map((one) => one.abort()));
    this.#uploads.clear();
  }

  abandon(): void {
    this.#failed = true;
    for (const wake of this.#waiting.splice(0)) wake();
  }

  /**
   * Copies the received data, because the connection reuses its buffer, and passes them on in
   * parts. An empty file has one part.
   */
  #collect(
    size: number,
    partBytes: number,
    hand: (bytes: Buffer, number: number, last: boolean) => void,
  ): Sink {
    let left = size;
    let number = 0;
    let filled = 0;
    let part = Buffer.allocUnsafeSlow(Math.min(left, partBytes));
    const next = (): void => {
      left -= part.length;
      hand(part, ++number, left === 0);
      filled = 0;
      part = Buffer.allocUnsafeSlow(Math.min(left, partBytes));
    };
    return {
      add: (piece) => {
        if (this.#failed) return;
        for (let at = 0; at < piece.length;) {
          const count = piece.copy(part, filled, at);
          at += count;
          filled += count;
          if (filled === part.length) next();
        }
      },
      end: () => {
        if (size === 0 && !this.#failed) next();
      },
    };
  }

  /** Queues an upload. Never rejects: the first error stops all uploads and goes to `onFailure`. */
  #run(bytes: Buffer, work: () => Promise<void>): Promise<void> {
    const cost = bytes.length + FILE_COST;
    this.#backlog += cost;
    return this.#track(
      this.#inSlot(work).finally(() => {
        this.#backlog -= cost;
        this.#calls.onWritten();
      }),
    );
  }

  async #inSlot(work: () => Promise<void>): Promise<void> {
    while (this.#slots === 0 && !this.#failed)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    this.#slots--;
    try {
      await this.#attempt(work);
    } finally {
      this.#slots++;
      this.#waiting.shift()?.();
    }
  }

  async #attempt(work: () => Promise<void>): Promise<void> {
    if (this.#failed) return;
    try {
      this.#target.signal.throwIfAborted();
      await work();
    } catch (error) {
      if (this.#failed) return;
      this.abandon();
      this.#calls.onFailure(error);
    }
  }

  #track(work: Promise<void>): Promise<void> {
    const done = work.finally(() => this.#running.delete(done));
    this.#running.add(done);
    return done;
  }
}
