/**
 * Parses the stream of a base backup: writes the files of the archive, computes their checksums,
 * and keeps the manifest.
 */
import { malformed, Fields } from '../../wire/buffer.ts';
import { PgorbitError } from '../../system/errors.ts';
import { type Checksum, type ChecksumAlgorithm, makeChecksum } from './checksum.ts';
import { type Manifest, MANIFEST_FILE } from './manifest.ts';
import { TarReader, type TarEntry } from './tar.ts';
import type { Sink, Tree } from './target.ts';

/** The message types within CopyData (see src/backend/backup/basebackup_copy.c). */
const NEW_ARCHIVE = 0x6e;
const MANIFEST = 0x6d;
const DATA = 0x64;
const PROGRESS = 0x70;

/** Only data messages may be longer than this. */
const MAX_SHORT = 65_536;
const MAX_MANIFEST = 2 ** 30;

interface Received {
  size: number;
  checksum: string | null;
}

export interface ReceiverOptions {
  where: string;
  algorithm: ChecksumAlgorithm;
  writer: Tree;
  /** Folders that exist already. */
  made?: readonly string[];
  onProgress: (bytes: number) => void;
}

export class Receiver {
  readonly #options: ReceiverOptions;
  readonly #received = new Map<string, Received>();
  #bytes = 0;
  #tar: TarReader | null = null;
  /** The prefix for paths in the current archive: empty, or `pg_tblspc/OID/` for a tablespace. */
  #prefix = '';
  readonly #folders: Set<string>;
  #manifest: Buffer[] | null = null;
  #manifestBytes = 0;
  /** The type of the current message, and its contents so far unless it is data. */
  #type = 0;
  #short: Buffer[] = [];
  #file: { path: string; size: number; sink: Sink; checksum: Checksum | null } | null = null;

  constructor(options: ReceiverOptions) {
    this.#options = options;
    this.#folders = new Set(options.made);
  }

  /** The size of all files so far. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Takes a piece of a CopyData message from ReplicationClient.copyOut. Throws PgorbitError. */
  piece(piece: Buffer, begins: boolean, ends: boolean): void {
    let rest = piece;
    if (begins) {
      this.#type = piece[0]!;
      rest = piece.subarray(1);
      this.#short = [];
    }
    if (this.#type === DATA) this.#data(rest);
    else {
      this.#short.push(Buffer.from(rest));
      if (this.#short.reduce((sum, { length }) => sum + length, 0) > MAX_SHORT)
        throw malformed('a message of a base backup is too long');
      if (ends) this.#message(Buffer.concat(this.#short));
    }
  }

  /** Called when the stream has ended. Returns the manifest, or throws if something is missing. */
  finish(): Buffer {
    if (this.#tar || !this.#manifest) throw malformed('a base backup without a manifest');
    return Buffer.concat(this.#manifest);
  }

  /**
   * Compares the received files with the manifest. Throws PgorbitError `operation-failed` if they
   * differ.
   */
  compare(manifest: Manifest): void {
    for (const [path, expected] of manifest.files) {
      const got = this.#received.get(path);
      if (!got) throw this.#differs(path, 'it was not sent');
      if (got.size !== expected.size)
        throw this.#differs(path, `its size is ${got.size} bytes instead of ${expected.size}`);
      if (
        got.checksum !== null &&
        expected.checksum !== null &&
        got.checksum !== expected.checksum.hex
      ) {
        throw this.#differs(
          path,
          `its ${expected.checksum.algorithm} checksum is ${got.checksum} instead of ${expected.checksum.hex}`,
        );
      }
    }
    for (const path of this.#received.keys()) {
      if (!isWal(path) && !manifest.files.has(path))
        throw this.#differs(path, 'it is not in the manifest');
    }
  }

  #differs(path: string, how: string): PgorbitError {
    return new PgorbitError(
      'operation-failed',
      `the base backup of ${this.#options.where} was damaged in transit: ${path}: ${how}`,
      {
        hint: 'take the backup again; if this happens again, check the network and the memory of both hosts',
      },
    );
  }

  #message(body: Buffer): void {
    if (this.#type === NEW_ARCHIVE) {
      this.#endArchive();
      const name = new Fields(body).cstring();
      const oid = /^(\d+)\.tar$/.exec(name)?.[1];
      if (oid === undefined && name !== 'base.tar') throw malformed(`an archive named ${name}`);
      this.#prefix = oid === undefined ? '' : `pg_tblspc/${oid}/`;
      if (oid !== undefined)
        for (const path of ['pg_tblspc', `pg_tblspc/${oid}`]) this.#folder(path);
      this.#tar = new TarReader({
        entry: (entry) => this.#entry(entry),
        data: (data) => this.#fileData(data),
        end: () => this.#endFile(),
      });
    } else if (this.#type === MANIFEST) {
      this.#endArchive();
      this.#manifest = [];
    } else if (this.#type === PROGRESS && body.length === 8)
      this.#options.onProgress(Number(body.readBigInt64BE(0)));
    else throw malformed(`an unknown message of a base backup, type ${this.#type}`);
  }

  #data(data: Buffer): void {
    if (this.#manifest) {
      this.#manifest.push(Buffer.from(data));
      this.#manifestBytes += data.length;
      if (this.#manifestBytes > MAX_MANIFEST) throw malformed('a manifest is too long');
    } else if (this.#tar) this.#tar.push(data);
    else throw malformed('data before the first archive');
  }

  #endArchive(): void {
    this.#tar?.finish();
    this.#tar = null;
  }

  /** Creates a folder only once: base.tar may list the folder of a tablespace a second time. */
  #folder(path: string): void {
    if (this.#folders.has(path)) return;
    this.#folders.add(path);
    this.#options.writer.folder(path);
  }

  #entry(entry: TarEntry): void {
    const path = this.#prefix + entry.path;
    // A link leads to a tablespace, whose files are in an archive of their own.
    if (entry.kind === 'link') return;
    if (entry.kind === 'folder') this.#folder(path);
    else if (path === MANIFEST_FILE) throw malformed('a manifest within the archive');
    else
      this.#file = {
        path,
        size: 0,
        sink: this.#options.writer.file(path, entry.size),
        checksum: isWal(path) ? null : makeChecksum(this.#options.algorithm),
      };
  }

  #fileData(data: Buffer): void {
    const file = this.#file!;
    file.size += data.length;
    this.#bytes += data.length;
    file.checksum?.update(data);
    file.sink.add(data);
  }

  #endFile(): void {
    const { path, size, sink, checksum } = this.#file!;
    this.#file = null;
    sink.end();
    this.#received.set(path, { size, checksum: checksum?.hex() ?? null });
  }
}

/** WAL is not in the manifest, because it has checksums of its own. */
const isWal = (path: string): boolean => path.startsWith('pg_wal/');
