/**
 * Writes the files of a base backup as they arrive: a few at a time, in large pieces, with limited
 * memory.
 */
import { mkdir, open, type FileHandle } from '../../system/paths/fs.ts';
import { Slabs } from './slabs.ts';
import type { Sink, Tree } from './target.ts';
import { inside } from '../../system/files.ts';

/**
 * Node runs file operations in a pool of four threads, and a slow disk can occupy a thread for a
 * long time. Half of the pool is left to the rest of the agent.
 */
const FILES_AT_ONCE = 2;
/**
 * After this many bytes of a file, the kernel is told to write them to disk while more data arrive.
 * By default it starts only when a tenth of the memory waits to be written
 * (vm.dirty_background_ratio), and gigabytes would remain for the final sync. This is done for one
 * file at a time.
 */
const WRITE_BACK_BYTES = 32 * 1024 * 1024;
/**
 * Roughly the memory that an open file needs besides its data. Adding this to the backlog limits
 * the number of empty files that can wait to be written.
 */
const FILE_COST = 4096;
/**
 * The source is paused when this many bytes wait to be written, and resumed when half of them are
 * done.
 */
const BACKLOG = { most: 16 * 1024 * 1024, resume: 8 * 1024 * 1024 };

/**
 * Puts the creation of folders in order. Trees with the same root share one, because one of them
 * may create the parent of the other's folder.
 */
export class FolderQueue {
  /** Resolves when all folders that were asked for exist, or have failed. */
  done: Promise<void> = Promise.resolve();
}

export class TreeWriter implements Tree {
  readonly limits = BACKLOG;
  readonly #root: string;
  readonly #memory = new Slabs();
  readonly #onWritten: () => void;
  readonly #onFailure: (error: unknown) => void;
  readonly #running = new Set<Promise<void>>();
  readonly #open = new Set<FileSink>();
  readonly #waiting: (() => void)[] = [];
  readonly #folders: FolderQueue;
  #slots = FILES_AT_ONCE;
  #writesBack = false;
  #backlog = 0;
  #failed = false;

  /**
   * @param onWritten is called when the backlog has become smaller.
   * @param onFailure receives the first error. Nothing is written after it.
   */
  constructor(
    root: string,
    onWritten: () => void,
    onFailure: (error: unknown) => void,
    folders = new FolderQueue(),
  ) {
    this.#root = root;
    this.#folders = folders;
    this.#onWritten = onWritten;
    this.#onFailure = onFailure;
  }

  get backlog(): number {
    return this.#backlog;
  }

  /**
   * Creates a folder with mode 0700. `path` is relative, and each character stands for one byte
   * (Latin-1).
   */
  folder(path: string): void {
    this.#folders.done = this.#folders.done
      .then(async () => {
        if (!this.#failed) await mkdir(inside(this.#root, path), { mode: 0o700 });
      })
      .catch((error: unknown) => this.#fail(error));
  }

  /** Creates a file with mode 0600. */
  file(path: string): FileSink {
    this.#backlog += FILE_COST;
    this.#memory.beginPage();
    const sink = new FileSink(this.#memory, (bytes) => {
      this.#backlog += bytes;
    });
    const done = this.#write(inside(this.#root, path), sink).finally(() =>
      this.#running.delete(done),
    );
    this.#running.add(done);
    return sink;
  }

  /**
   * Resolves when every file is closed. After `abandon` or a failure, the files may be incomplete.
   */
  async settled(): Promise<void> {
    await Promise.all([this.#folders.done, ...this.#running]);
  }

  abandon(): void {
    this.#failed = true;
    for (const wake of this.#waiting.splice(0)) wake();
    for (const sink of this.#open) sink.end();
  }

  async #write(path: Buffer, sink: FileSink): Promise<void> {
    this.#open.add(sink);
    try {
      await this.#slot();
      await this.#folders.done;
      if (!this.#failed) await this.#writeAll(path, sink);
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#open.delete(sink);
      this.#slots++;
      this.#waiting.shift()?.();
      this.#backlog -= FILE_COST;
      this.#onWritten();
    }
  }

  #fail(error: unknown): void {
    if (this.#failed) return;
    this.abandon();
    this.#onFailure(error);
  }

  async #slot(): Promise<void> {
    while (this.#slots === 0 && !this.#failed)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    this.#slots--;
  }

  async #writeAll(path: Buffer, sink: FileSink): Promise<void> {
    const handle = await open(path, 'wx', 0o600);
    let writingBack = Promise.resolve();
    try {
      let ahead = 0;
      for (;;) {
        const piece = await sink.take();
        if (piece === null || this.#failed) return;
        await handle.appendFile(piece);
        this.#backlog -= piece.length;
        this.#memory.release(piece);
        this.#onWritten();
        ahead += piece.length;
        if (ahead < WRITE_BACK_BYTES || this.#writesBack) continue;
        ahead = 0;
        writingBack = this.#writeBack(handle);
      }
    } finally {
      await writingBack;
      await handle.close();
    }
  }

  /** Flushes the file. Never rejects: an error is passed to `onFailure`. */
  async #writeBack(handle: FileHandle): Promise<void> {
    this.#writesBack = true;
    try {
      await handle.datasync();
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#writesBack = false;
    }
  }
}

/** Receives the contents of one file. */
export class FileSink implements Sink {
  readonly #memory: Slabs;
  readonly #onAdded: (bytes: number) => void;
  #pieces: Buffer[] = [];
  #ended = false;
  #wake: (() => void) | null = null;

  constructor(memory: Slabs, onAdded: (bytes: number) => void) {
    this.#memory = memory;
    this.#onAdded = onAdded;
  }

  /** Copies `bytes`, which the caller may then reuse. */
  add(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      const last = this.#pieces.at(-1);
      const piece = this.#memory.copy(at === 0 ? bytes : bytes.subarray(at), last);
      const longer =
        last !== undefined && piece.buffer === last.buffer && piece.byteOffset === last.byteOffset;
      at += longer ? piece.length - last.length : piece.length;
      if (longer) this.#pieces[this.#pieces.length - 1] = piece;
      else this.#pieces.push(piece);
    }
    this.#onAdded(bytes.length);
    if (this.#pieces.length > 1) this.#wake?.();
  }

  end(): void {
    this.#ended = true;
    this.#wake?.();
  }

  /**
   * Returns the next piece to write as soon as its slab is full or the file has ended, or null at
   * the end. Larger writes would be slower: the kernel would use large pages for them, which a
   * virtual machine often has to request from its host first.
   */
  async take(): Promise<Buffer | null> {
    if (this.#pieces.length < 2 && !this.#ended)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#wake = null;
    return this.#pieces.shift() ?? null;
  }
}
