/**
 * Reads and writes backup_manifest (see "Backup Manifest Format" in the manual, and
 * src/common/parse_manifest.c). Servers and pg_combinebackup write each file on a line of its own. A
 * manifest may list millions, so it stays in its bytes, and a line is parsed when it is needed.
 */
import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { PgorbitError } from '../../system/errors.ts';
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from './checksum.ts';
import { GrowingBuffer } from './growing-buffer.ts';

export const MANIFEST_FILE = 'backup_manifest';

export interface ManifestFile {
  /**
   * Relative to the backup, with `/`. Each character stands for one byte (Latin-1), because file
   * names need not be valid UTF-8.
   */
  path: string;
  size: number;
  /** Null if the manifest was created without checksums. */
  checksum: { algorithm: ChecksumAlgorithm; hex: string } | null;
}

export interface Manifest {
  /** In decimal, or null before PostgreSQL 17, whose manifests do not contain it. */
  systemIdentifier: string | null;
  files: FileIndex;
  /** The WAL that must be replayed before the backup is consistent. */
  walRanges: readonly { timeline: number; startLsn: string; endLsn: string }[];
}

/** The files of a manifest by their paths, in its order. Like a Map, without an object for each. */
export interface FileIndex {
  readonly size: number;
  has(path: string): boolean;
  get(path: string): ManifestFile | undefined;
  keys(): Iterable<string>;
  values(): Iterable<ManifestFile>;
}

const NEWLINE = 0x0a;
const FILES_BEGIN = '"Files": [\n';
const FILES_END = '\n],\n"WAL-Ranges"';
/** Nearly every line looks like this. The others are parsed as JSON, which is much slower. */
const USUAL_LINE =
  /^\{ "Path": "([\w./-]+)", "Size": (\d{1,15}), "Last-Modified": "[\w :-]*", "Checksum-Algorithm": "CRC32C", "Checksum": "([0-9a-f]{8})" \},?$/;
const HEAD_BYTES = 200;
const SYSTEM =
  /^\s*\{\s*"PostgreSQL-Backup-Manifest-Version"\s*:\s*2\s*,\s*"System-Identifier"\s*:\s*(\d+)/;

const hex = z.string().regex(/^([0-9a-fA-F]{2})+$/);
const lsn = z.string().regex(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/i);

const FILE = z.object({
  Path: z.string().optional(),
  'Encoded-Path': hex.optional(),
  Size: z.int().min(0),
  'Checksum-Algorithm': z.string().optional(),
  Checksum: hex.optional(),
});

/** A manifest without the lines of its files. */
const FRAME = z.object({
  'PostgreSQL-Backup-Manifest-Version': z.union([z.literal(1), z.literal(2)]),
  'WAL-Ranges': z.array(z.object({ Timeline: z.int().min(1), 'Start-LSN': lsn, 'End-LSN': lsn })),
  'Manifest-Checksum': hex,
});

/**
 * Checks a manifest, including its own SHA-256 checksum, and indexes its files. The result refers
 * to `bytes`. Throws PgorbitError `operation-failed` with the reason if the manifest is damaged.
 */
export function parseManifest(bytes: Buffer): Manifest {
  const { frame, lines } = split(bytes);
  // The number may be too large for JSON.parse(), so it is taken from the text. The order of the
  // fields is fixed.
  const systemIdentifier = SYSTEM.exec(bytes.toString('latin1', 0, HEAD_BYTES))?.[1] ?? null;
  const walRanges = frame['WAL-Ranges'].map((range) => ({
    timeline: range.Timeline,
    startLsn: range['Start-LSN'],
    endLsn: range['End-LSN'],
  }));
  return { systemIdentifier, files: new LineIndex(lines), walRanges };
}

/**
 * Checks the manifest's own checksum at once, and then yields its files one by one, in the order in
 * which the server has sent them. Throws like parseManifest(), but does not notice a repeated name.
 */
export const manifestFiles = (bytes: Buffer): Generator<ManifestFile> =>
  filesIn(split(bytes).lines);

/** `lines` are those of the files, each with its newline. */
function split(bytes: Buffer): { frame: z.infer<typeof FRAME>; lines: Buffer } {
  const begin = bytes.indexOf(FILES_BEGIN) + FILES_BEGIN.length;
  const end = bytes.lastIndexOf(FILES_END) + 1;
  if (begin < FILES_BEGIN.length || end < begin) throw damaged('its list of files is incomplete');
  const frame = parseJson(FRAME, bytes.toString('utf8', 0, begin) + bytes.toString('utf8', end));
  checkOwnChecksum(bytes, frame['Manifest-Checksum']);
  return { frame, lines: bytes.subarray(begin, end) };
}

function parseJson<T>(schema: z.ZodType<T>, text: string): T {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (cause) {
    throw damaged('it is not a JSON document', cause);
  }
  const parsed = schema.safeParse(json);
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  throw damaged(`${path.join('.')}: ${message}`, parsed.error);
}

const lineAfter = (lines: Buffer, at: number): number => lines.indexOf(NEWLINE, at) + 1;

function* filesIn(lines: Buffer): Generator<ManifestFile> {
  for (let at = 0, next = 0; at < lines.length; at = next) {
    next = lineAfter(lines, at);
    yield fileAt(lines, at, next);
  }
}

function fileAt(lines: Buffer, at: number, next = lineAfter(lines, at)): ManifestFile {
  const usual = USUAL_LINE.exec(lines.toString('latin1', at, next - 1));
  if (usual !== null) {
    const checksum = { algorithm: 'CRC32C' as const, hex: usual[3]! };
    return { path: usual[1]!, size: Number(usual[2]), checksum };
  }
  const entry = parseJson(FILE, lines.toString('utf8', at, next - 1).replace(/,$/, ''));
  const { Path: plain, 'Encoded-Path': encoded } = entry;
  if ((plain === undefined) === (encoded === undefined))
    throw damaged('a file has no name, or has two names');
  const name = encoded === undefined ? Buffer.from(plain!) : Buffer.from(encoded, 'hex');
  const path = name.toString('latin1');
  const checksum = checksumOf(path, entry['Checksum-Algorithm'], entry.Checksum);
  return { path, size: entry.Size, checksum };
}

/** A hash table with open addressing, which takes 16 to 32 bytes for each file. */
class LineIndex implements FileIndex {
  readonly size: number;
  readonly #lines: Buffer;
  /** For each slot: the offset of a line plus 1, or 0 if it is free; and the hash of the path. */
  readonly #offsets: Uint32Array;
  readonly #hashes: Int32Array;

  constructor(lines: Buffer) {
    this.#lines = lines;
    let size = 0;
    for (let at = 0; at < lines.length; at = lineAfter(lines, at)) size++;
    this.size = size;
    this.#offsets = new Uint32Array(2 ** Math.ceil(Math.log2(2 * size + 1)));
    this.#hashes = new Int32Array(this.#offsets.length);
    for (let at = 0; at < lines.length; at = lineAfter(lines, at)) {
      const { path } = fileAt(lines, at);
      const { slot, hash, file } = this.#find(path);
      if (file !== undefined) throw damaged(`it names ${path} twice`);
      this.#offsets[slot] = at + 1;
      this.#hashes[slot] = hash;
    }
  }

  has(path: string): boolean {
    return this.get(path) !== undefined;
  }

  get(path: string): ManifestFile | undefined {
    return this.#find(path).file;
  }

  *keys(): Iterable<string> {
    for (const { path } of this.values()) yield path;
  }

  values(): Iterable<ManifestFile> {
    return filesIn(this.#lines);
  }

  /** The slot of a file, or the free slot in which it belongs. The hash function is FNV-1a. */
  #find(path: string): { slot: number; hash: number; file: ManifestFile | undefined } {
    let hash = 0x811c9dc5 | 0;
    for (let at = 0; at < path.length; at++)
      hash = Math.imul(hash ^ path.charCodeAt(at), 0x01000193);
    const mask = this.#offsets.length - 1;
    for (let slot = (hash ^ (hash >>> 15)) & mask; ; slot = (slot + 1) & mask) {
      const offset = this.#offsets[slot]!;
      if (offset === 0) return { slot, hash, file: undefined };
      if (this.#hashes[slot] !== hash) continue;
      const file = fileAt(this.#lines, offset - 1);
      if (file.path === path) return { slot, hash, file };
    }
  }
}

export interface WrittenFile extends ManifestFile {
  /** In milliseconds since 1970. */
  modifiedMs: number;
}

/** Formats a manifest as PostgreSQL 17 and later do (src/backend/backup/backup_manifest.c). */
export function formatManifest(manifest: {
  systemIdentifier: string;
  files: Iterable<WrittenFile>;
  walRanges: Manifest['walRanges'];
}): Buffer {
  const out = new GrowingBuffer();
  const add = (text: string): void => out.addText(text, 'utf8');
  add(
    `{ "PostgreSQL-Backup-Manifest-Version": 2,\n"System-Identifier": ${manifest.systemIdentifier},\n"Files": [`,
  );
  let separator = '\n';
  for (const { path, size, modifiedMs, checksum } of manifest.files) {
    const parts = [
      nameOf(path),
      `"Size": ${size}`,
      `"Last-Modified": "${new Date(modifiedMs).toISOString().slice(0, 19).replace('T', ' ')} GMT"`,
    ];
    if (checksum !== null)
      parts.push(`"Checksum-Algorithm": "${checksum.algorithm}"`, `"Checksum": "${checksum.hex}"`);
    add(`${separator}{ ${parts.join(', ')} }`);
    separator = ',\n';
  }
  const ranges = manifest.walRanges.map(
    ({ timeline, startLsn, endLsn }) =>
      `{ "Timeline": ${timeline}, "Start-LSN": "${startLsn}", "End-LSN": "${endLsn}" }`,
  );
  add(`${FILES_END}: [\n${ranges.join(',\n')}\n],\n`);
  add(`"Manifest-Checksum": "${createHash('sha256').update(out.bytes).digest('hex')}"}\n`);
  return out.bytes;
}

/** A name that is not valid UTF-8 is written in hexadecimal. */
function nameOf(path: string): string {
  const bytes = Buffer.from(path, 'latin1');
  return isUtf8(bytes)
    ? `"Path": ${JSON.stringify(bytes.toString('utf8'))}`
    : `"Encoded-Path": "${bytes.toString('hex')}"`;
}

function checksumOf(
  path: string,
  name: string | undefined,
  checksum: string | undefined,
): ManifestFile['checksum'] {
  if (name === undefined || name.toUpperCase() === 'NONE') return null;
  const algorithm = CHECKSUM_ALGORITHMS.find((one) => one === name.toUpperCase());
  if (algorithm === undefined || checksum === undefined)
    throw damaged(`the checksum algorithm ${name} of ${path} is not supported`);
  return { algorithm, hex: checksum.toLowerCase() };
}

/** The last line contains the SHA-256 checksum of all lines before it. */
function checkOwnChecksum(bytes: Buffer, expected: string): void {
  if (bytes.at(-1) !== NEWLINE) throw damaged('its last line is incomplete');
  const lastLine = bytes.lastIndexOf(NEWLINE, bytes.length - 2) + 1;
  const actual = createHash('sha256').update(bytes.subarray(0, lastLine)).digest('hex');
  if (actual !== expected.toLowerCase())
    throw damaged(`its checksum is ${actual} instead of ${expected}`);
}

function damaged(what: string, cause?: unknown): PgorbitError {
  return new PgorbitError('operation-failed', `${MANIFEST_FILE} is damaged: ${what}`, {
    hint: 'take a new base backup',
    cause,
  });
}
