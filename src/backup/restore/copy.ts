/**
 * Copies the files of a backup to a new data directory. The copy belongs to the user of this
 * process. When the copy is complete, the caller changes its owner to PostgreSQL's account.
 */
import { chmod, constants, copyFile, mkdir, readdir, stat } from '../../system/paths/fs.ts';
import { eachOf } from '../../system/each-of.ts';
import { inside, syncTree } from '../../system/files.ts';
import { PgorbitError } from '../../system/errors.ts';
import { explainStore } from '../folder-store.ts';
import { isFileOf, type LeftOut } from '../database-files.ts';

/** A folder admits three calls at a time, and the renewal of a lock must not wait for a copy. */
const FILES_AT_ONCE = 2;

/** Where the data of a restore are written. */
export interface Destination extends LeftOut {
  /** The folder to create. Its parent folder must exist. */
  to: string;
  /** Called with the number of bytes written so far. */
  onProgress: (done: number) => void;
  signal: AbortSignal;
}

export interface CopyOptions extends Destination {
  from: string;
  /**
   * Returns null for a file that is copied unchanged. For any other file, returns its name in the
   * copy and a function that creates it. Names have one character for each byte (Latin-1).
   */
  instead?: (path: string) => { path: string; make: (file: Buffer) => Promise<void> } | null;
  /** Called for each file of the copy. */
  onFile?: (path: string, info: { size: number; mtimeMs: number }) => void;
}

/**
 * Resolves when the copy is durable. The copy shares blocks with the backup if the file system
 * supports this. Throws PgorbitError, or the reason with which the signal was aborted.
 */
export async function copyData(options: CopyOptions): Promise<void> {
  const { from, to, signal } = options;
  const files: string[] = [];
  let done = 0;
  const folder = async (path: string): Promise<void> => {
    signal.throwIfAborted();
    await mkdir(inside(to, path), { mode: 0o700 });
    for (const entry of await readdir(inside(from, path), {
      withFileTypes: true,
      encoding: 'latin1',
    })) {
      const below = path === '' ? entry.name : `${path}/${entry.name}`;
      if (isFileOf(options.omitted, below)) continue;
      if (entry.isDirectory()) await folder(below);
      else if (entry.isFile()) files.push(below);
      else
        throw new PgorbitError('backup-damaged', `${from}/${below} is neither a file nor a folder`);
    }
  };
  const copy = async (path: string): Promise<void> => {
    signal.throwIfAborted();
    const other = options.instead?.(path) ?? null;
    const name = other?.path ?? path;
    if (options.kept?.has(name) === true) return;
    const file = inside(to, name);
    if (other === null) await cloneFile(inside(from, path), file);
    else await other.make(file);
    await chmod(file, 0o600);
    const info = await stat(file);
    options.onFile?.(name, info);
    done += info.size;
    options.onProgress(done);
  };
  try {
    await folder('');
    await eachOf(files, FILES_AT_ONCE, copy);
    await syncTree(to);
  } catch (error) {
    throw explainStore(error, to);
  }
}

/** The copy shares blocks with the original if the file system supports this. */
export function cloneFile(from: Buffer, to: Buffer): Promise<void> {
  return copyFile(from, to, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
}
