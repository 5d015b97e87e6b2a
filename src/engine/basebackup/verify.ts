/** Compares a base backup with its manifest, by the rules of pg_verifybackup. */
import { open, readdir, stat } from '../../system/paths/fs.ts';
import { eachOf } from '../../system/each-of.ts';
import { errnoOf, hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { readInPieces } from '../../system/durable.ts';
import { inside } from '../../system/files.ts';
import { makeChecksum } from './checksum.ts';
import { type Manifest, type ManifestFile, MANIFEST_FILE, parseManifest } from './manifest.ts';

export interface Problem {
  /** Relative to the backup. */
  path: string;
  kind: 'manifest' | 'missing' | 'extra' | 'size' | 'checksum' | 'content' | 'unreadable';
  /** One sentence that contains the path. */
  message: string;
}

export interface VerifyOptions {
  signal?: AbortSignal;
  /** Called with the number of bytes read so far, and the total. */
  onProgress?: (done: number, total: number) => void;
  starts?: StartCheck;
  /** Selects further files that are not looked at. */
  skip?: (path: string) => boolean;
}

/** Checks the first bytes of some files, which are read for their checksums anyway. */
export interface StartCheck {
  /** How many bytes of this file `check` needs at most; 0 if the file is not checked. */
  bytes: (path: string) => number;
  /** Throws a PgorbitError whose message contains `path`. */
  check: (start: Buffer, size: number, path: string) => unknown;
}

/**
 * Files that pg_verifybackup ignores too: WAL has checksums of its own, and the others may be
 * changed when a member is created from the backup.
 */
const IGNORED = new Set([
  MANIFEST_FILE,
  'pg_wal',
  'postgresql.auto.conf',
  'recovery.signal',
  'standby.signal',
]);

const CHUNK = 1024 * 1024;

/**
 * The files of a backup, wherever it is stored. Paths are relative. Each character stands for one
 * byte (Latin-1).
 */
export interface BackupFiles {
  /** How many files are read at the same time. */
  readonly atOnce: number;
  /** Throws if there is no manifest. */
  manifest(): Promise<Buffer>;
  /**
   * The sizes of all files except those that `skip` selects. Entries that cannot belong to a backup
   * are added to `problems`.
   */
  list(skip: (path: string) => boolean, problems: Problem[]): Promise<Map<string, number>>;
  read(path: string, signal?: AbortSignal): AsyncIterable<Uint8Array>;
}

/** Like verifyFiles, for a folder of this machine. */
export function verifyBackup(dir: string, options: VerifyOptions = {}): Promise<Problem[]> {
  return verifyFiles(new FolderFiles(dir), options);
}

/**
 * Returns all differences between the files of a backup and its manifest. All files with a checksum
 * are read. If the manifest is missing or damaged, this is the only problem returned. Throws the
 * signal's reason, and a PgorbitError if the backup cannot be accessed at all.
 */
export async function verifyFiles(
  files: BackupFiles,
  options: VerifyOptions = {},
): Promise<Problem[]> {
  let bytes: Buffer | undefined;
  let manifest: Manifest;
  try {
    bytes = await files.manifest();
    manifest = parseManifest(bytes);
  } catch (error) {
    if (!(error instanceof PgorbitError)) return [unreadable(MANIFEST_FILE, 'manifest', error)];
    // The store is not accessible, which says nothing about the backup.
    if (bytes === undefined) throw error;
    return [{ path: MANIFEST_FILE, kind: 'manifest', message: error.message }];
  }
  const problems: Problem[] = [];
  const skip = (path: string): boolean => isIgnored(path) || options.skip?.(path) === true;
  const found = await files.list(skip, problems);
  for (const path of found.keys()) {
    if (!manifest.files.has(path))
      problems.push({
        path,
        kind: 'extra',
        message: `${path} is not in the manifest`,
      });
  }
  const told = new Set(problems.map(({ path }) => path));
  let total = 0;
  for (const file of manifest.files.values()) {
    const { path } = file;
    const size = found.get(path);
    if (skip(path) || told.has(path)) continue;
    if (size === undefined) problems.push({ path, kind: 'missing', message: `${path} is missing` });
    else if (size !== file.size)
      problems.push({
        path,
        kind: 'size',
        message: `${path} has ${size} bytes instead of ${file.size}`,
      });
    else if (file.checksum !== null) total += size;
  }
  function* sound(): Generator<ManifestFile> {
    for (const file of manifest.files.values())
      if (found.get(file.path) === file.size && !told.has(file.path)) yield file;
  }
  await checkSums(files, sound(), total, options, problems);
  return problems;
}

async function checkSums(
  source: BackupFiles,
  files: Iterable<ManifestFile>,
  total: number,
  options: VerifyOptions,
  problems: Problem[],
): Promise<void> {
  let done = 0;
  await eachOf(files, source.atOnce, async ({ path, size, checksum }) => {
    options.signal?.throwIfAborted();
    if (checksum === null) return;
    try {
      const sum = makeChecksum(checksum.algorithm);
      const wanted = options.starts?.bytes(path) ?? 0;
      const start = Buffer.allocUnsafe(Math.min(wanted, size));
      let filled = 0;
      for await (const piece of source.read(path, options.signal)) {
        sum.update(piece as Buffer);
        if (filled < start.length) filled += (piece as Buffer).copy(start, filled);
      }
      const actual = sum.hex();
      if (actual !== checksum.hex)
        problems.push({
          path,
          kind: 'checksum',
          message: `${path} was changed: its ${checksum.algorithm} checksum is ${actual} instead of ${checksum.hex}`,
        });
      else if (wanted > 0) problems.push(...checkStart(options.starts!, start, size, path));
    } catch (error) {
      options.signal?.throwIfAborted();
      if (error instanceof PgorbitError) throw error;
      problems.push(unreadable(path, 'unreadable', error));
    }
    done += size;
    options.onProgress?.(done, total);
  });
}

function checkStart(starts: StartCheck, start: Buffer, size: number, path: string): Problem[] {
  try {
    starts.check(start, size, path);
    return [];
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    return [{ path, kind: 'content', message: error.message }];
  }
}

/** Reads the files of a folder one after the other. */
class FolderFiles implements BackupFiles {
  readonly atOnce = 1;
  readonly #dir: string;
  readonly #buffer = Buffer.allocUnsafeSlow(CHUNK);

  constructor(dir: string) {
    this.#dir = dir;
  }

  manifest(): Promise<Buffer> {
    return readInPieces(inside(this.#dir, MANIFEST_FILE));
  }

  async *read(path: string, signal?: AbortSignal): AsyncIterable<Buffer> {
    const handle = await open(inside(this.#dir, path), 'r');
    try {
      for (;;) {
        signal?.throwIfAborted();
        const { bytesRead } = await handle.read(this.#buffer, 0, CHUNK, null);
        if (bytesRead === 0) return;
        yield this.#buffer.subarray(0, bytesRead);
      }
    } finally {
      await handle.close();
    }
  }

  /**
   * Follows symbolic links, as pg_verifybackup does. Anything but files and folders is a problem.
   */
  async list(
    skip: (path: string) => boolean,
    problems: Problem[],
    folder = '',
    found = new Map<string, number>(),
  ): Promise<Map<string, number>> {
    for (const name of await readdir(inside(this.#dir, folder), { encoding: 'latin1' })) {
      const path = folder === '' ? name : `${folder}/${name}`;
      if (skip(path)) continue;
      try {
        const info = await stat(inside(this.#dir, path));
        if (info.isDirectory()) await this.list(skip, problems, path, found);
        else if (info.isFile()) found.set(path, info.size);
        else
          problems.push({ path, kind: 'extra', message: `${path} is neither a file nor a folder` });
      } catch (error) {
        problems.push(
          unreadable(path, errnoOf(error) === 'ENOENT' ? 'missing' : 'unreadable', error),
        );
      }
    }
    return found;
  }
}

function isIgnored(path: string): boolean {
  return IGNORED.has(path.split('/', 1)[0]!);
}

function unreadable(path: string, kind: Problem['kind'], error: unknown): Problem {
  // A folder that hangs says nothing about the backup.
  if (hasCode(error, 'timed-out')) throw error;
  return { path, kind, message: `${path} cannot be read: ${toReport(error).message}` };
}
