/** Reads a bundled backup (pieces.ts): single files, or all of them. */
import { eachOf } from '../../system/each-of.ts';
import { hasCode, type PgorbitError } from '../../system/errors.ts';
import { damaged, sha256 } from '../info.ts';
import type { Store } from '../store.ts';
import { type CodecSettings, PieceCodec } from './codec.ts';
import { filesIn } from './entries.ts';
import { contentOf, parseIndex, type Piece, PIECES_FOLDER } from './pieces.ts';
import { Pool } from './pool.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { isLeftOut, type LeftOut } from '../database-files.ts';

export interface ReadOptions extends LeftOut {
  signal?: AbortSignal | undefined;
  /** Called with the number of bytes that were unpacked so far, and the total. */
  onProgress?: ((done: number, total: number) => void) | undefined;
}

export class Bundle {
  readonly #store: Store;
  readonly #folder: string;
  readonly #index: string;
  readonly #settings: CodecSettings;
  readonly #contents = new Map<Piece, string[]>();
  #pieces: Promise<Piece[]> | undefined;

  /** @param folder is the key of the backup's folder */
  constructor(store: Store, folder: string, bundled: NonNullable<BackupInfo['bundled']>) {
    const { index, salt, zstd } = bundled;
    this.#store = store;
    this.#folder = folder;
    this.#index = index;
    this.#settings = { salt, zstd, secret: store.encryption?.key.secret ?? null };
  }

  /**
   * Reads one of the files that are stored alone (cutter.ts); null if the backup does not have it.
   * Throws PgorbitError `backup-damaged`.
   * @param most only so many bytes from its start
   */
  async get(path: string, most = Infinity): Promise<Buffer | null> {
    const pieces = (await this.#list()).filter(
      ({ part }) => part?.path === path && part.offset < most,
    );
    if (pieces.length === 0) return null;
    const codec = new PieceCodec(this.#settings);
    const file = Buffer.alloc(Math.min(pieces[0]!.part!.size, most));
    for (const piece of pieces) {
      const bytes = codec.unpack(piece, await this.#fetch(piece), this.#pathOf(piece));
      contentOf(bytes, piece.part!).copy(file, piece.part!.offset);
    }
    return file;
  }

  /**
   * Reads files of any size, and leaves out those that the backup lacks. The index does not say where
   * a small file is, so the pieces with small files are read until all are found.
   * @param most as for get()
   */
  async pick(
    paths: ReadonlySet<string>,
    signal: AbortSignal,
    most = Infinity,
  ): Promise<Map<string, Buffer>> {
    const found = new Map<string, Buffer>();
    const codec = new PieceCodec(this.#settings);
    const pieces = await this.#list();
    for (const { part } of pieces)
      if (part?.offset === 0 && paths.has(part.path))
        found.set(part.path, (await this.get(part.path, most))!);
    const mayHave = (piece: Piece): boolean =>
      piece.part === null && (this.#contents.get(piece)?.some((path) => paths.has(path)) ?? true);
    await eachOf(pieces.filter(mayHave), this.#store.atOnce, async (piece) => {
      signal.throwIfAborted();
      if (found.size === paths.size) return;
      const files = [
        ...filesIn(codec.unpack(piece, await this.#fetch(piece), this.#pathOf(piece))),
      ];
      this.#contents.set(
        piece,
        files.map(({ path }) => path),
      );
      for (const { path, content } of files)
        if (paths.has(path)) found.set(path, Buffer.from(content));
    });
    return found;
  }

  /** Writes all files to `to`, whose folders must exist. Throws PgorbitError `backup-damaged`. */
  extract(to: string, options: ReadOptions): Promise<void> {
    return this.#unpack(to, options, (error) => {
      throw error;
    });
  }

  /** Reads all pieces as a restore would, and returns those that are missing or damaged. */
  async check(options: ReadOptions): Promise<{ path: string; message: string }[]> {
    const problems = new Map<string, string>();
    await this.#unpack(null, options, ({ message }, path) => problems.set(path, message)).catch(
      (error: unknown) => {
        if (!hasCode(error, 'backup-damaged')) throw error;
        problems.set(this.#store.path(`${this.#folder}/${this.#index}`), error.message);
      },
    );
    return [...problems].map(([path, message]) => ({ path, message }));
  }

  async #unpack(
    to: string | null,
    { signal, onProgress, omitted, kept }: ReadOptions,
    onDamage: (error: PgorbitError, path: string) => void,
  ): Promise<void> {
    const pieces = (await this.#list()).filter(
      ({ part }) => !isLeftOut({ omitted, kept }, part?.path ?? ''),
    );
    const total = pieces.reduce((sum, { bytes }) => sum + bytes, 0);
    const pool = new Pool({ ...this.#settings, stored: [], kept });
    let done = 0;
    try {
      // Pieces are fetched, and written ones are flushed, while the threads work on others.
      await eachOf(pieces, 2 * pool.jobs + this.#store.atOnce, async (piece) => {
        signal?.throwIfAborted();
        const path = this.#pathOf(piece);
        try {
          await pool.unpack({ piece, value: await this.#fetch(piece), path, to, omitted });
        } catch (error) {
          if (!hasCode(error, 'backup-damaged')) throw error;
          onDamage(error, path);
        }
        onProgress?.((done += piece.bytes), total);
      });
    } finally {
      await pool.close();
    }
  }

  #list(): Promise<Piece[]> {
    return (this.#pieces ??= (async () => {
      const key = `${this.#folder}/${this.#index}`;
      const text = await this.#store.get(key);
      if (text === null) throw damaged(`${this.#store.path(key)} is missing`);
      const pieces = this.#index === `index-${sha256(text)}` ? parseIndex(text) : null;
      if (pieces === null) throw damaged(`${this.#store.path(key)} was changed`);
      return pieces;
    })());
  }

  #keyOf({ name }: Piece): string {
    return `${this.#folder}/${PIECES_FOLDER}/${name}`;
  }

  #pathOf(piece: Piece): string {
    return this.#store.path(this.#keyOf(piece));
  }

  async #fetch(piece: Piece): Promise<Buffer> {
    const value = await (this.#store.encryption?.inner ?? this.#store).get(this.#keyOf(piece));
    if (value === null) throw damaged(`${this.#pathOf(piece)} is missing`);
    return value;
  }
}
