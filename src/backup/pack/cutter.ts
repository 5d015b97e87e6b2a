/**
 * Writes files as tar entries, and cuts them into the pieces of a bundled backup (pieces.ts). The
 * cuts depend on names rather than on positions, so that a file that has grown since an interrupted
 * backup changes only the pieces near it.
 */
import type { Sink } from '../../engine/basebackup/target.ts';
import { BLOCK, paddingOf, writeHeader } from '../../engine/basebackup/tar-header.ts';
import { type Part, PART_BYTES, PIECE_BYTES } from './pieces.ts';

/** A file of this size has its pieces to itself. */
const LARGE_BYTES = PART_BYTES / 4;
/** So do the files that are read without the others. */
const READ_ALONE =
  /^(backup_manifest|backup_label|postgresql(\.auto)?\.conf|global\/(pg_control|pg_filenode\.map|1262)|pg_wal\/[^/]+)$/;
/** On average, a new piece begins after this many small files. */
const FILES_IN_PIECE = 512;

export interface CutterCalls {
  /** Returns memory of PIECE_BYTES. */
  memory(): Buffer<SharedArrayBuffer>;
  /** Takes a piece, and its memory. */
  piece(memory: SharedArrayBuffer, length: number, part: Part | null): void;
}

export class Cutter {
  readonly #calls: CutterCalls;
  #memory: Buffer<SharedArrayBuffer> | null = null;
  #used = 0;

  constructor(calls: CutterCalls) {
    this.#calls = calls;
  }

  folder(path: string): void {
    this.#begin(path, null, this.#used + BLOCK > PIECE_BYTES);
  }

  /** The file must be ended before the next entry begins. */
  file(path: string, size: number): Sink {
    const isAlone = size >= LARGE_BYTES || READ_ALONE.test(path);
    const fits = this.#used + 2 * BLOCK + size <= PIECE_BYTES;
    this.#begin(path, size, isAlone || !fits || hashOf(path) % FILES_IN_PIECE === 0);
    let done = 0;
    let offset = 0;
    return {
      add: (bytes) => {
        for (let at = 0; at < bytes.length;) {
          if (done - offset === PART_BYTES) {
            this.#cut({ path, size, offset });
            offset = done;
          }
          const count = Math.min(bytes.length - at, offset + PART_BYTES - done);
          const next = count === bytes.length ? bytes : bytes.subarray(at, at + count);
          // Unlike set() and copy(), fill() is as fast with shared memory as with other memory.
          this.#room().fill(next, this.#used, this.#used + count);
          this.#used += count;
          done += count;
          at += count;
        }
      },
      end: () => {
        this.#zeros(paddingOf(size));
        if (isAlone) this.#cut({ path, size, offset });
      },
    };
  }

  /** Hands over the entries that wait for a piece to fill. */
  flush(): void {
    this.#cut(null);
  }

  /** Ends the archive. */
  end(): void {
    this.flush();
    this.#zeros(2 * BLOCK);
    this.flush();
  }

  #begin(path: string, size: number | null, cuts: boolean): void {
    if (cuts) this.flush();
    writeHeader(this.#room(), this.#used, path, size);
    this.#used += BLOCK;
  }

  #zeros(count: number): void {
    if (count > 0) this.#room().fill(0, this.#used, this.#used + count);
    this.#used += count;
  }

  #room(): Buffer {
    return (this.#memory ??= this.#calls.memory());
  }

  #cut(part: Part | null): void {
    if (this.#memory === null) return;
    const [{ buffer }, length] = [this.#memory, this.#used];
    this.#memory = null;
    this.#used = 0;
    this.#calls.piece(buffer, length, part);
  }
}

/** FNV-1a, without its low bits, which mix badly. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 12;
}
