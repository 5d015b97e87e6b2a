/** Stores a base backup as the pieces of a bundled backup (pieces.ts), while it is received. */
import { MANIFEST_FILE } from '../../engine/basebackup/manifest.ts';
import type { BackupTarget, Sink, Tree } from '../../engine/basebackup/target.ts';
import { eachOf } from '../../system/each-of.ts';
import { crc32c } from '../../wal/crc32c.ts';
import { sha256 } from '../info.ts';
import type { Store } from '../store.ts';
import { formatSum } from '../sums.ts';
import { Cutter } from './cutter.ts';
import { formatIndex, PART_BYTES, type Piece, PIECE_BYTES, PIECES_FOLDER } from './pieces.ts';
import { Pool } from './pool.ts';
import type { BackupInfo } from '../../contract/backups.ts';

export interface BundleOptions {
  store: Store;
  /** The key of the backup's unpublished folder. */
  folder: string;
  salt: string;
  zstd: number | null;
  /** The sizes of the pieces that an interrupted backup has left in the folder, by name. */
  stored: ReadonlyMap<string, number>;
  /** Files that the backup leaves out. */
  without: readonly string[];
  signal: AbortSignal;
}

const NOWHERE: Sink = { add() {}, end() {} };
/** A piece counts as at least this much, which limits the number of requests at a time. */
const LEAST_COST = PART_BYTES / 8;

export class BundleTarget implements BackupTarget {
  readonly where: string;
  readonly folders: string[] = [];
  readonly #options: BundleOptions;
  /** Takes pieces as they are, because the threads have encrypted them. */
  readonly #raw: Store;
  readonly #pool: Pool;
  /** The pieces of each tree, in order. A piece gets its name when it is packed. */
  readonly #lanes: Piece[][] = [];
  readonly #sizes: Map<string, number>;
  readonly #wal = new Map<string, BackupInfo['wal'][number]>();
  readonly #free: SharedArrayBuffer[] = [];
  #manifestSha256 = '';

  constructor(options: BundleOptions) {
    const { store, salt, zstd, stored } = options;
    const secret = store.encryption?.key.secret ?? null;
    this.where = store.path(options.folder);
    this.#options = options;
    this.#raw = store.encryption?.inner ?? store;
    this.#sizes = new Map(stored);
    this.#pool = new Pool({ salt, zstd, secret, stored: [...stored.keys()] });
  }

  async prepare(): Promise<void> {}

  /** A piece is durable when it is stored. */
  async sync(): Promise<void> {}

  open(onWritten: () => void, onFailure: (error: unknown) => void): Tree {
    return this.#lane(onWritten, onFailure).tree;
  }

  seal(manifest: Buffer): Promise<void> {
    this.#manifestSha256 = sha256(manifest);
    return this.#write((tree) => {
      const sink = tree.file(MANIFEST_FILE, manifest.length);
      sink.add(manifest);
      sink.end();
    });
  }

  /** Stores the index. Returns what backup.json has to say, and how many bytes were not stored again. */
  async finish(): Promise<{
    fields: Pick<BackupInfo, 'manifestSha256' | 'wal' | 'bundled'>;
    reusedBytes: number;
  }> {
    const { store, folder, salt, zstd, stored } = this.#options;
    await this.#write((_, cutter) => cutter.end());
    const pieces = this.#lanes.flat();
    const text = formatIndex(pieces);
    const index = `index-${sha256(text)}`;
    await store.put(`${folder}/${index}`, text);
    const storedBytes = [...this.#names()].reduce((sum, name) => sum + this.#sizes.get(name)!, 0);
    const encrypted = store.encryption !== undefined;
    return {
      fields: {
        manifestSha256: this.#manifestSha256,
        wal: [...this.#wal.values()].sort((a, b) => (a.name < b.name ? -1 : 1)),
        bundled: { index, salt, zstd, encrypted, storedBytes },
      },
      reusedBytes: pieces.reduce((sum, one) => sum + (stored.has(one.name) ? one.bytes : 0), 0),
    };
  }

  /**
   * Deletes the pieces that the index does not list. Only the process that has published the backup
   * may do so, because a suspended process that has lost its lock would list other pieces.
   */
  async deleteUnused(published: string): Promise<void> {
    const used = this.#names();
    const unused = [...this.#sizes.keys()].filter((name) => !used.has(name));
    await eachOf(unused, this.#raw.atOnce, (name) =>
      this.#raw.delete(`${published}/${PIECES_FOLDER}/${name}`),
    );
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  #names(): Set<string> {
    return new Set(this.#lanes.flat().map(({ name }) => name));
  }

  async #write(work: (tree: Tree, cutter: Cutter) => void): Promise<void> {
    const failures: unknown[] = [];
    const { tree, cutter } = this.#lane(
      () => {},
      (error) => failures.push(error),
    );
    work(tree, cutter);
    await tree.settled();
    if (failures.length > 0) throw failures[0];
  }

  #lane(
    onWritten: () => void,
    onFailure: (error: unknown) => void,
  ): { tree: Tree; cutter: Cutter } {
    const pieces: Piece[] = [];
    const running = new Set<Promise<void>>();
    let backlog = 0;
    let failed = false;
    const keep = async (piece: Piece, memory: SharedArrayBuffer): Promise<void> => {
      // Until the piece is packed it holds a whole buffer, and afterwards only what is to be stored.
      let cost = 0;
      const costs = (bytes: number): void => {
        backlog += bytes - cost;
        cost = bytes;
      };
      costs(PART_BYTES);
      try {
        const { name, value } = await this.#pool.pack(memory, piece.bytes);
        this.#free.push(memory);
        piece.name = name;
        if (value === null || failed || this.#sizes.has(name)) return;
        this.#sizes.set(name, value.length);
        costs(Math.max(LEAST_COST, value.length));
        onWritten();
        this.#options.signal.throwIfAborted();
        const key = `${this.#options.folder}/${PIECES_FOLDER}/${name}`;
        await this.#raw.put(key, Buffer.from(value.buffer, 0, value.length));
      } catch (error) {
        if (!failed) onFailure(error);
        failed = true;
      } finally {
        costs(0);
        onWritten();
      }
    };
    const cutter = new Cutter({
      memory: () => Buffer.from(this.#free.pop() ?? new SharedArrayBuffer(PIECE_BYTES)),
      piece(memory, bytes, part) {
        if (failed) return;
        const piece = { name: '', bytes, part };
        pieces.push(piece);
        const done = keep(piece, memory).finally(() => running.delete(done));
        running.add(done);
      },
    });
    // Each thread has a piece, one waits for a thread, and a store with latency has several requests.
    const most = (this.#pool.jobs + (this.#raw.atOnce > 1 ? 3 : 1.5)) * PART_BYTES;
    const tree: Tree = {
      limits: { most, resume: most - 1 },
      get backlog() {
        return backlog;
      },
      folder: (path) => {
        this.folders.push(path);
        cutter.folder(path);
      },
      file: (path, size) =>
        this.#options.without.includes(path)
          ? NOWHERE
          : this.#notingWal(path, size, cutter.file(path, size)),
      async settled() {
        cutter.flush();
        while (running.size > 0) await Promise.all(running);
      },
      abandon() {
        failed = true;
      },
    };
    this.#lanes.push(pieces);
    return { tree, cutter };
  }

  /** backup.json lists the files in pg_wal, because the backup's manifest does not. */
  #notingWal(path: string, size: number, sink: Sink): Sink {
    const name = /^pg_wal\/([^/]+)$/.exec(path)?.[1];
    if (name === undefined) return sink;
    let sum = 0;
    return {
      add(bytes) {
        sum = crc32c(bytes, sum);
        sink.add(bytes);
      },
      end: () => {
        this.#wal.set(name, { name, size, crc32c: formatSum(sum) });
        sink.end();
      },
    };
  }
}
