/**
 * Parses the stream of a base backup: writes the files of the archive, computes their CRC32C
 * checksums, and compares them with the manifest. Nothing stays on the heap for a file.
 */
import { setImmediate } from 'node:timers/promises';
import { malformed, Fields } from '../../wire/buffer.ts';
import { PgorbitError } from '../../system/errors.ts';
import { CRC32C_INIT, Crc32cStream, crc32cFinish, crc32cUpdate } from '../../wal/crc32c.ts';
import { crcOfHex, hexOfCrc } from './checksum.ts';
import { GrowingBuffer } from './growing-buffer.ts';
import { MANIFEST_FILE, manifestFiles } from './manifest.ts';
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
/** What a line of the manifest needs beyond a file's record in `#received`, usually. */
const LINE_BYTES = 128;
/** Up to this size, a Crc32cStream costs more than it saves. */
const SMALL_FILE = 65_536;
/** After so many files of the manifest, the process attends to its other work. */
const FILES_IN_A_TURN = 8192;

export interface ReceiverOptions {
  where: string;
  writer: Pick<Tree, 'folder' | 'file'>;
  /** Folders that exist already. */
  made?: readonly string[];
  onProgress: (bytes: number) => void;
}

export class Receiver {
  readonly #options: ReceiverOptions;
  /** For each file: its size (6 bytes), checksum (4), the length of its path (1), and the path. */
  readonly #received = new GrowingBuffer();
  #count = 0;
  #bytes = 0;
  #tar: TarReader | null = null;
  /** The prefix for paths in the current archive: empty, or `pg_tblspc/OID/` for a tablespace. */
  #prefix = '';
  readonly #folders: Set<string>;
  #manifest: GrowingBuffer | null = null;
  /** The type of the current message, and its contents so far unless it is data. */
  #type = 0;
  #short: Buffer[] = [];
  #file: { path: string; size: number; sink: Sink; sum: Crc32cStream | number } | null = null;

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
    if (begins) this.#type = piece[0]!;
    const rest = begins ? piece.subarray(1) : piece;
    if (this.#type === DATA) this.#data(rest);
    else {
      if (begins) this.#short = [];
      this.#short.push(Buffer.from(rest));
      if (this.#short.reduce((sum, { length }) => sum + length, 0) > MAX_SHORT)
        throw malformed('a message of a base backup is too long');
      if (ends) this.#message(Buffer.concat(this.#short));
    }
  }

  /**
   * Called when the stream has ended. Returns the manifest, which lists the files in the order in
   * which they were sent. Throws PgorbitError `operation-failed` if they differ from it.
   */
  async finish(): Promise<Buffer> {
    if (this.#tar || !this.#manifest) throw malformed('a base backup without a manifest');
    const manifest = this.#manifest.bytes;
    const received = this.#received.bytes;
    const pathAt = (at: number): string =>
      received.toString('latin1', at + 11, at + 11 + received[at + 10]!);
    let at = 0;
    let count = 0;
    for (const { path, size, checksum } of manifestFiles(manifest)) {
      if (at === received.length) throw this.#differs(path, 'it was not sent');
      if (pathAt(at) !== path) throw this.#differs(path, `${pathAt(at)} was sent in its place`);
      const [gotSize, gotSum] = [received.readUIntLE(at, 6), received.readUInt32LE(at + 6)];
      if (gotSize !== size)
        throw this.#differs(path, `its size is ${gotSize} bytes instead of ${size}`);
      if (checksum !== null && gotSum !== crcOfHex(checksum.hex))
        throw this.#differs(
          path,
          `its CRC32C checksum is ${hexOfCrc(gotSum)} instead of ${checksum.hex}`,
        );
      at += 11 + path.length;
      if (++count % FILES_IN_A_TURN === 0) await setImmediate();
    }
    if (at < received.length) throw this.#differs(pathAt(at), 'it is not in the manifest');
    return manifest;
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
      const oid = /^(\d{1,10})\.tar$/.exec(name)?.[1];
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
      this.#manifest = new GrowingBuffer(
        Math.min(MAX_MANIFEST, MAX_SHORT + this.#received.length + this.#count * LINE_BYTES),
      );
    } else if (this.#type === PROGRESS && body.length === 8)
      this.#options.onProgress(Number(body.readBigInt64BE(0)));
    else throw malformed(`an unknown message of a base backup, type ${this.#type}`);
  }

  #data(data: Buffer): void {
    if (this.#manifest) {
      if (this.#manifest.length + data.length > MAX_MANIFEST)
        throw malformed('a manifest is too long');
      this.#manifest.add(data);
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
        size: entry.size,
        sink: this.#options.writer.file(path, entry.size),
        sum: entry.size > SMALL_FILE ? new Crc32cStream() : CRC32C_INIT,
      };
  }

  #fileData(data: Buffer): void {
    const file = this.#file!;
    this.#bytes += data.length;
    if (typeof file.sum === 'number') file.sum = crc32cUpdate(file.sum, data);
    else file.sum.update(data);
    file.sink.add(data);
  }

  #endFile(): void {
    const { path, size, sink, sum } = this.#file!;
    this.#file = null;
    sink.end();
    this.#count++;
    this.#received.addNumber(size, 6);
    this.#received.addNumber(typeof sum === 'number' ? crc32cFinish(sum) : sum.finish(), 4);
    this.#received.addNumber(path.length, 1);
    this.#received.addText(path, 'latin1');
  }
}
