/** A store in a folder: each value is a file. */
import { randomBytes } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import {
  link,
  mkdir,
  open,
  opendir,
  readdir,
  rename,
  rm,
  stat,
  writeFile,
  type Dirent,
} from '../system/paths/fs.ts';
import { TEMPORARY, exists, readInPieces, syncFolder, writeDurably } from '../system/durable.ts';
import { watchedAbove, watching } from '../system/paths/watched.ts';
import { FolderTarget } from '../engine/basebackup/folder-target.ts';
import type { BackupTarget } from '../engine/basebackup/target.ts';
import { errnoOf, PgorbitError, ifMissing } from '../system/errors.ts';
import { beside, keyIn, type Held, type Store, type StoredValue } from './store.ts';
import { leaseFile } from './lock.ts';

/**
 * Other users can traverse the folders but can't list them. PostgreSQL's account can therefore
 * reach the data directory of a backup, if it owns that directory.
 */
const FOLDER_MODE = 0o711;
const NAMES_AT_ONCE = 1024;

export class FolderStore implements Store {
  readonly where: string;
  readonly atOnce = 1;
  #anchor: string | null = null;
  #hasWritten = false;

  constructor(dir: string) {
    this.where = dir;
  }

  /**
   * From now on no folder is created or called empty unless the value `key` exists. Otherwise the
   * mount point of a file system that was unmounted meanwhile would pass for an empty store.
   */
  anchor(key: string): void {
    this.#anchor = key;
  }

  async #requireAnchor(): Promise<void> {
    if (this.#anchor !== null && !(await exists(this.path(this.#anchor)))) throw away(this.where);
  }

  path(key: string): string {
    return join(this.where, key);
  }

  local(key: string): string {
    return this.path(key);
  }

  async put(key: string, value: Buffer): Promise<void> {
    await this.#do(key, async (file) => {
      await this.makeFolder(dirname(key));
      await writeDurably(file, value);
    });
  }

  async create(key: string, value: Buffer): Promise<boolean> {
    const file = this.path(key);
    const aside = join(
      dirname(file),
      `.${basename(file)}.${randomBytes(6).toString('hex')}${TEMPORARY}`,
    );
    try {
      await this.makeFolder(dirname(key));
      await writeFile(aside, value, { mode: 0o600, flag: 'wx', flush: true });
      await link(aside, file);
      await syncFolder(dirname(file));
      return true;
    } catch (error) {
      if (errnoOf(error) === 'EEXIST') return false;
      throw explainStore(error, file);
    } finally {
      await rm(aside, { force: true });
    }
  }

  /** Creates the folder `key` and its parent folders, durably. */
  async makeFolder(key: string): Promise<void> {
    await this.#requireAnchor();
    // Not even SIGKILL ends a process that writes to a frozen file system, so another one tries
    // first. rmdir(2) waits for the thaw before it finds that the anchor is no folder.
    if (!this.#hasWritten && this.#anchor !== null)
      await watchedAbove(this.where)?.probe(['rmdir', this.path(this.#anchor)]);
    this.#hasWritten = true;
    const made = await mkdir(this.path(key), { recursive: true, mode: FOLDER_MODE });
    if (made === undefined) return;
    for (let folder = this.path(key); folder.length >= made.length; folder = dirname(folder))
      await syncFolder(dirname(folder));
  }

  async get(key: string): Promise<Buffer | null> {
    return this.#do(key, (file) => readInPieces(file).catch(ifMissing(null)));
  }

  async *read(key: string, signal?: AbortSignal): AsyncIterable<Buffer> {
    // Each read allocates a buffer, and most files of a database are small.
    const { size } = await stat(this.path(key));
    yield* (await open(this.path(key))).createReadStream({
      highWaterMark: Math.min(1 << 20, Math.max(size, 8192)),
      ...(signal === undefined ? {} : { signal }),
    }) as AsyncIterable<Buffer>;
  }

  async list(folder: string): Promise<StoredValue[]> {
    const names = await this.#names(folder, (one) => one.isFile() && !one.name.endsWith(TEMPORARY));
    const found: StoredValue[] = [];
    for (const name of names) {
      const value = await this.stat(keyIn(folder, name));
      if (value !== null) found.push(value);
    }
    return found;
  }

  async *names(folder: string): AsyncIterable<string> {
    const entries = await this.#do(folder, (path) =>
      opendir(path, { bufferSize: NAMES_AT_ONCE }).catch(ifMissing(null)),
    );
    if (entries === null) return await this.#requireAnchor();
    const next = async (): Promise<Dirent[]> => {
      const some: Dirent[] = [];
      for (let entry; some.length < NAMES_AT_ONCE && (entry = await entries.read()) !== null;)
        some.push(entry);
      return some;
    };
    try {
      for (let some; (some = await watching(this.where, next)).length > 0;)
        for (const entry of some)
          if (entry.isFile() && !entry.name.endsWith(TEMPORARY)) yield entry.name;
    } finally {
      await watching(this.where, () => entries.close());
    }
  }

  async listAll(folder: string): Promise<StoredValue[]> {
    const found = await this.list(folder);
    for (const name of await this.#folders(folder))
      found.push(...(await this.listAll(keyIn(folder, name))));
    return found;
  }

  async folders(folder: string): Promise<string[]> {
    return (await this.#folders(folder)).filter((name) => !isHidden(name));
  }

  async #folders(folder: string): Promise<string[]> {
    return this.#names(folder, (entry) => entry.isDirectory());
  }

  async #names(folder: string, wanted: (entry: Dirent) => boolean): Promise<string[]> {
    const entries = await this.#do(folder, (path) =>
      readdir(path, { withFileTypes: true }).catch(ifMissing([])),
    );
    if (entries.length === 0) await this.#requireAnchor();
    return entries.flatMap((entry) => (wanted(entry) ? [entry.name] : [])).sort();
  }

  async stat(key: string): Promise<StoredValue | null> {
    const found = await this.#do(key, (file) => stat(file).catch(ifMissing(null)));
    return found === null ? null : { key, size: found.size, modifiedMs: found.mtimeMs };
  }

  async delete(key: string): Promise<void> {
    await this.#do(key, async (path) => {
      try {
        await rm(path);
      } catch (error) {
        if (errnoOf(error) === 'ENOENT' || errnoOf(error) === 'ENOTDIR') return;
        throw error;
      }
      await syncFolder(dirname(path));
    });
  }

  async begin(key: string): Promise<string> {
    const fresh = beside(key, 'new');
    await this.#do(fresh, () => this.makeFolder(fresh));
    return fresh;
  }

  async publish(key: string): Promise<void> {
    await this.#do(key, async (path) => {
      await rename(this.path(beside(key, 'new')), path);
      await syncFolder(dirname(path));
    });
  }

  async remove(key: string): Promise<void> {
    await this.#do(key, async (path) => {
      await rm(this.path(beside(key, 'new')), { recursive: true, force: true });
      const gone = this.path(beside(key, 'gone'));
      if ((await rename(path, gone).catch(ifMissing('missing'))) === 'missing') return;
      await syncFolder(dirname(path));
      await rm(gone, { recursive: true, force: true });
    });
  }

  async unpublished(folder: string): Promise<{ name: string; key: string }[]> {
    return (await this.#folders(folder)).flatMap((hidden) => {
      const name = /^\.(.+)\.new$/.exec(hidden)?.[1];
      return name === undefined ? [] : [{ name, key: keyIn(folder, hidden) }];
    });
  }

  async clear(folder: string, kept?: string): Promise<void> {
    for (const name of (await this.#folders(folder)).filter(isHidden))
      await this.#do(keyIn(folder, name), async (path) => {
        if (kept === undefined || name !== beside(kept, 'new'))
          return rm(path, { recursive: true, force: true });
        for (const file of await readdir(path, { recursive: true }))
          if (file.endsWith(TEMPORARY)) await rm(join(path, file), { force: true });
      });
  }

  target(folder: string): BackupTarget {
    return new FolderTarget(this.path(folder));
  }

  async lock(key: string, what: string): Promise<Held> {
    await this.#do(key, () => this.makeFolder(dirname(key)));
    return this.#do(key, (file) => leaseFile(file, what));
  }

  async #do<T>(key: string, work: (path: string) => Promise<T>): Promise<T> {
    try {
      return await work(this.path(key));
    } catch (error) {
      throw explainStore(error, this.path(key));
    }
  }
}

/** The error for a repository that has been used, and is not there now. */
export const away = (where: string, more = ''): PgorbitError =>
  new PgorbitError('no-such-backup', `the repository ${where} is not there any more`, {
    hint: `check that its file system is mounted on this host${more}`,
  });

/** Whether a folder is being created (`.NAME.new`) or removed (`.NAME.gone`). */
const isHidden = (name: string): boolean => name.startsWith('.');

/** Turns a system error about a file in a store into a PgorbitError with a hint. */
export function explainStore(error: unknown, file: string): unknown {
  const code = errnoOf(error);
  if (error instanceof PgorbitError || code === undefined) return error;
  const message = (error as Error).message;
  if (code === 'ENOSPC' || code === 'EDQUOT') {
    return new PgorbitError('volume-full', `there is no room left for ${file}`, {
      hint: `make room there (\`pgorbit backup rm --keep N --repo REPOSITORY\` drops old backups), and try again; see \`df ${dirname(file)}\``,
      cause: error,
    });
  }
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS')
    return new PgorbitError('permission', `${file} can't be used: ${message}`, {
      hint: `${code === 'EROFS' ? 'mount its file system for writing' : 'run it as the user who made the repository'}, or name another folder`,
      cause: error,
    });
  return new PgorbitError('operation-failed', `${file}: ${message}`, {
    hint:
      code === 'ENOTDIR' || code === 'EISDIR' || code === 'ELOOP'
        ? 'something else is in the place of the repository or of one of its files; move it away, and put the repository back'
        : 'see the kernel log for errors of the disk below',
    cause: error,
  });
}
