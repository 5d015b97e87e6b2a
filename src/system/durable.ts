/** Writes small files atomically and durably. */
import { randomBytes } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import {
  closeSync,
  fsyncSync,
  lstat,
  open,
  openSync,
  readdir,
  readFile,
  readFileSync,
  rename,
  renameSync,
  rm,
  stat,
  writeFileSync,
  type FileHandle,
  type PathLike,
  type Stats,
} from './paths/fs.ts';
import { ifMissing } from './errors.ts';
import { withReserve } from './reserve.ts';

/** The suffix of temporary files. Such a file may be deleted after a crash. */
export const TEMPORARY = '.tmp';

export interface DurableOptions {
  /** The default is 0600. */
  mode?: number;
  /** Whether the file gets `mode` whatever the umask is. */
  exactMode?: boolean;
  /**
   * Gives the file to the owner of its folder, because PostgreSQL refuses or cannot read files of
   * root.
   */
  asFolderOwner?: boolean;
  /** The owner of the file; by default the user of this process. Setting it requires root. */
  owner?: { uid: number; gid: number } | null;
}

/**
 * Replaces `file` atomically: writes and fsyncs a temporary file, renames it, and fsyncs the
 * folder, which must exist. On a full disk it uses the reserve.
 */
export function writeDurably(
  file: string,
  content: string | Buffer,
  options: DurableOptions = {},
): Promise<void> {
  return withReserve(dirname(file), () => replace(file, content, options));
}

async function replace(
  file: string,
  content: string | Buffer,
  options: DurableOptions,
): Promise<void> {
  const folder = dirname(file);
  const aside = join(
    folder,
    `.${basename(file)}.${process.pid}.${randomBytes(4).toString('hex')}${TEMPORARY}`,
  );
  try {
    const handle = await open(aside, 'wx', options.mode ?? 0o600);
    try {
      if (options.asFolderOwner === true && process.getuid?.() === 0) {
        const { uid, gid } = await stat(folder);
        await handle.chown(uid, gid);
      }
      if (options.owner) await handle.chown(options.owner.uid, options.owner.gid);
      if (options.exactMode === true) await handle.chmod(options.mode ?? 0o600);
      await handle.writeFile(content);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(aside, file);
  } catch (error) {
    await rm(aside, { force: true });
    throw error;
  }
  await syncFolder(folder);
}

/** Removes a file, and what an interrupted writeDurably() has left of it. */
export async function removeDurable(file: string): Promise<void> {
  const [folder, own] = [dirname(file), basename(file)];
  for (const name of await readdir(folder).catch(ifMissing([])))
    if (name === own || (name.startsWith(`.${own}.`) && name.endsWith(TEMPORARY)))
      await rm(join(folder, name), { force: true });
}

/**
 * Makes the creation, renaming and removal of files in `folder` durable. fsync(2) of a file does
 * not include its name.
 */
export async function syncFolder(folder: string): Promise<void> {
  await withFile(folder, 'r', (handle) => handle.sync());
}

/** Like writeDurably(), for a process that may block and is the only writer of the file. */
export function writeDurablySync(file: string, text: string | Buffer): void {
  // Some versions of Node ignore `flush` if the content is a string.
  writeFileSync(file + TEMPORARY, Buffer.from(text), { mode: 0o600, flush: true });
  renameSync(file + TEMPORARY, file);
  flushSync(dirname(file));
}

/** Flushes a file or a folder to disk. */
export function flushSync(path: string): void {
  const fd = openSync(path, 'r');
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

/** The text of the file, or null if it does not exist. */
export async function readText(file: string): Promise<string | null> {
  return await readFile(file, 'utf8').catch(ifMissing(null));
}

/** Like readText(), but blocks. */
export function readTextSync(file: string): string | null {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    return ifMissing(null)(error);
  }
}

/** A piece of this size arrives in time even from a slow file server (paths/watched.ts). */
const PIECE = 1 << 20;

/** Fills `into` from the start of the file, piece by piece. Returns the part that was filled. */
export async function fillFrom(handle: FileHandle, into: Buffer): Promise<Buffer> {
  let done = 0;
  while (done < into.length) {
    const { bytesRead } = await handle.read(into, done, Math.min(PIECE, into.length - done), done);
    if (bytesRead === 0) break;
    done += bytesRead;
  }
  return into.subarray(0, done);
}

/** Like readFile(), for a file that may be large and far away. */
export const readInPieces = (file: PathLike): Promise<Buffer> =>
  withFile(file, 'r', async (handle) =>
    // Even without a size, a read shows that this is no regular file.
    fillFrom(handle, Buffer.allocUnsafe((await handle.stat()).size || 1)),
  );

/** Whether anything exists at `path`, including a broken symbolic link. */
export async function exists(path: string): Promise<boolean> {
  return (await lstat(path).catch(ifMissing(null))) !== null;
}

/**
 * File timestamps are coarse. If a file was changed less than this many milliseconds ago, a further
 * change may leave its timestamp the same, so the file is not cached.
 */
const RACY_MS = 1_000;

/** The state of a file or folder, which differs after each change. */
interface Stamp {
  path: string;
  stats: Stats;
}

const stampOf = (path: string): Promise<Stamp | null> =>
  stat(path).then(
    (stats) => ({ path, stats }),
    () => null,
  );

/** A missing file can't appear without a change of its folder, unless it is a link's target. */
async function stampOfAbsence(file: string): Promise<Stamp | null> {
  const folder = await stampOf(dirname(file));
  return (await exists(file).catch(() => true)) ? null : folder;
}

const isUnchanged = (a: Stats, b: Stats): boolean =>
  a.ctimeMs === b.ctimeMs &&
  a.mtimeMs === b.mtimeMs &&
  a.size === b.size &&
  a.ino === b.ino &&
  a.dev === b.dev;

/**
 * Caches the contents of files and folders that rarely change. One is read again only if it was
 * created, replaced, changed or removed, which one system call shows.
 */
export class KeptReads {
  readonly #kept = new Map<string, Stamp & { value: unknown }>();

  /** @param read reads `file`, and also handles a missing file */
  async of<T>(file: string, read: () => Promise<T>): Promise<T> {
    const known = this.#kept.get(file);
    const settled = Date.now() - RACY_MS;
    let found = await stampOf(known?.path ?? file);
    if (known && found && isUnchanged(known.stats, found.stats)) return known.value as T;
    this.#kept.delete(file);
    // The folder's stamp says nothing about a file that is there now.
    if (known && known.path !== file) return read();
    found ??= await stampOfAbsence(file);
    const value = await read();
    if (found !== null && found.stats.ctimeMs < settled) this.#kept.set(file, { ...found, value });
    return value;
  }
}

/** Opens a file for the duration of `work`. A new file gets the mode 0600. */
export async function withFile<T>(
  path: PathLike,
  flags: string,
  work: (handle: FileHandle) => Promise<T>,
): Promise<T> {
  const handle = await open(path, flags, 0o600);
  try {
    return await work(handle);
  } finally {
    await handle.close();
  }
}
