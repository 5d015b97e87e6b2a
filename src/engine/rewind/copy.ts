/** Carries out the plan of a rewind, except for pg_wal and the control file. */
import { join } from 'node:path';
import {
  mkdir,
  open,
  rm,
  rmdir,
  truncate,
  writeFileSync,
  type FileHandle,
} from '../../system/paths/fs.ts';
import { ifMissing } from '../../system/errors.ts';
import type { Range, RewindPlan } from './plan.ts';
import type { RewindSource } from './source.ts';
import { whenSpace } from '../../system/disk-space.ts';

const CHUNK = 1 << 20;
const BATCH_BYTES = 4 << 20;
const BATCH_RANGES = 500;

export interface CopyOptions {
  dataDir: string;
  source: RewindSource;
  plan: RewindPlan;
  /** The mode of new files. Folders also get the permission to search them. */
  mode: number;
  /** Whether all files are new, and writes may block the process. That is much faster. */
  blocks?: boolean;
  /** Whether a full disk makes the copy wait instead of fail. */
  waitsForSpace?: boolean;
  onProgress: (done: number) => void;
  signal: AbortSignal;
}

interface Piece extends Range {
  /**
   * True for the first piece of a file that is copied completely. The old contents are discarded.
   */
  fresh: boolean;
  /** How many bytes of the plan this piece covers. */
  planned: number;
}

/** Carries out the plan in its order. Returns the number of bytes received. Nothing is synced. */
export async function copyFiles(options: CopyOptions): Promise<number> {
  const { dataDir, source, plan, mode, onProgress, signal } = options;
  const write = (work: () => Promise<void>): Promise<void> =>
    options.waitsForSpace ? whenSpace(work, signal) : work();
  for (const path of plan.folders) {
    const folder = join(dataDir, path);
    await write(() => mkdir(folder, { mode: mode | ((mode & 0o444) >> 2) }));
  }
  let done = 0;
  let bytes = 0;
  const writer = new Writer(dataDir, mode);
  try {
    for await (const { batch, chunks } of readAhead(source, batches(pieces(plan)))) {
      signal.throwIfAborted();
      for (const [index, piece] of batch.entries()) {
        const chunk = chunks[index] ?? null;
        if (options.blocks && piece.fresh && chunk !== null)
          writeFileSync(join(dataDir, piece.path), chunk, { mode, flag: 'wx' });
        else await write(() => writer.write(piece, chunk));
        bytes += chunk?.length ?? 0;
        done += piece.planned;
      }
      onProgress(done);
    }
  } finally {
    await writer.close();
  }
  for (const { path, size } of plan.truncations) await truncate(join(dataDir, path), size);
  for (const { path, folder } of plan.removals) {
    if (folder) await rmdir(join(dataDir, path));
    else await rm(join(dataDir, path), { force: true });
  }
  return bytes;
}

/** The source reads the next batch while the caller writes one. */
async function* readAhead(
  source: RewindSource,
  all: Iterable<Piece[]>,
): AsyncGenerator<{ batch: Piece[]; chunks: (Buffer | null)[] }> {
  let read = null;
  for (const batch of all) {
    const reading = source.read(batch);
    // The caller may fail before it asks for this batch.
    reading.catch(() => undefined);
    if (read !== null) yield read;
    read = { batch, chunks: await reading };
  }
  if (read !== null) yield read;
}

/**
 * The pieces to request. The first request for a file always covers a whole chunk, because a small
 * file may have grown since it was listed. If a larger file grows, the rest is in the WAL.
 */
function* pieces(plan: RewindPlan): Generator<Piece> {
  for (const { path, size } of plan.copies) {
    yield { path, offset: 0, length: CHUNK, fresh: true, planned: Math.min(size, CHUNK) };
    if (size > CHUNK) yield* split({ path, offset: CHUNK, length: size - CHUNK });
  }
  for (const range of plan.ranges) yield* split(range);
}

function* split({ path, offset, length }: Range): Generator<Piece> {
  for (let at = 0; at < length; at += CHUNK) {
    const size = Math.min(CHUNK, length - at);
    yield { path, offset: offset + at, length: size, fresh: false, planned: size };
  }
}

function* batches(all: Iterable<Piece>): Generator<Piece[]> {
  let batch: Piece[] = [];
  let bytes = 0;
  for (const piece of all) {
    batch.push(piece);
    bytes += piece.planned;
    if (bytes < BATCH_BYTES && batch.length < BATCH_RANGES) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}

/**
 * Writes pieces and keeps the current file open, because the pieces of one file follow each other.
 */
class Writer {
  readonly #dataDir: string;
  readonly #mode: number;
  #path: string | null = null;
  #handle: FileHandle | null = null;

  constructor(dataDir: string, mode: number) {
    this.#dataDir = dataDir;
    this.#mode = mode;
  }

  /**
   * `chunk` is null if the source has deleted the file in the meantime. It is then deleted here
   * too, as replay would do.
   */
  async write(piece: Piece, chunk: Buffer | null): Promise<void> {
    if (piece.path !== this.#path || piece.fresh) {
      await this.close();
      if (chunk !== null) this.#handle = await this.#open(piece);
      this.#path = piece.path;
    }
    if (chunk === null) {
      await this.close();
      this.#path = piece.path;
      await rm(join(this.#dataDir, piece.path), { force: true });
    } else {
      await writeAll(this.#handle, chunk, piece.offset);
    }
  }

  async close(): Promise<void> {
    const handle = this.#handle;
    this.#handle = null;
    this.#path = null;
    await handle?.close();
  }

  /**
   * Returns null if the file to be changed does not exist, because this rewind has already deleted
   * it.
   */
  async #open(piece: Piece): Promise<FileHandle | null> {
    const file = join(this.#dataDir, piece.path);
    return piece.fresh ? open(file, 'w', this.#mode) : open(file, 'r+').catch(ifMissing(null));
  }
}

async function writeAll(handle: FileHandle | null, chunk: Buffer, offset: number): Promise<void> {
  for (let at = 0; handle !== null && at < chunk.length;) {
    at += (await handle.write(chunk, at, chunk.length - at, offset + at)).bytesWritten;
  }
}
