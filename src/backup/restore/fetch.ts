/** Writes a backup that is in an object store (S3), or is bundled, to a local data directory. */
import { dirname } from 'node:path';
import { mkdir } from '../../system/paths/fs.ts';
import { eachOf } from '../../system/each-of.ts';
import { PgorbitError } from '../../system/errors.ts';
import { inside, syncTree } from '../../system/files.ts';
import { explainStore } from '../folder-store.ts';
import type { Bundle } from '../pack/bundle.ts';
import { staysInside } from '../pack/entries.ts';
import type { Store } from '../store.ts';
import { pathOf } from '../stored-files.ts';
import type { Destination } from './copy.ts';
import { withFile } from '../../system/durable.ts';
import { isLeftOut } from '../database-files.ts';

export interface FetchOptions extends Destination {
  store: Store;
  /** The key of the backup's data. */
  from: string;
  /**
   * Folders to create even if they contain no files. Relative paths, with one character for each
   * byte (Latin-1).
   */
  folders: readonly string[];
}

/**
 * Resolves when the data are durable. Throws PgorbitError, or the reason with which the signal was
 * aborted.
 */
export async function fetchData(options: FetchOptions): Promise<void> {
  const { store, from, to, signal } = options;
  let done = 0;
  try {
    const files = (await store.listAll(from)).map(({ key }) => ({
      key,
      path: pathOf(key.slice(from.length + 1)),
    }));
    await makeFolders(
      to,
      store.path(from),
      options.folders,
      files.map(({ path }) => path),
    );
    await eachOf(files, store.atOnce, async ({ key, path }, failed) => {
      signal.throwIfAborted();
      if (isLeftOut(options, path)) return;
      await withFile(inside(to, path), 'wx', async (handle) => {
        for await (const piece of store.read(key, AbortSignal.any([signal, failed]))) {
          await handle.writeFile(piece);
          done += piece.length;
          options.onProgress(done);
        }
      });
    });
    await syncTree(to);
  } catch (error) {
    throw explainStore(error, to);
  }
}

/** Like fetchData(). Each piece is verified before its files are written. */
export async function extractData(
  options: Destination & Pick<FetchOptions, 'folders'> & { bundle: Bundle; from: string },
): Promise<void> {
  const { bundle, from, to, folders } = options;
  try {
    await makeFolders(to, from, folders, []);
    await bundle.extract(to, options);
    await syncTree(to);
  } catch (error) {
    throw explainStore(error, to);
  }
}

async function makeFolders(
  to: string,
  from: string,
  folders: readonly string[],
  files: readonly string[],
): Promise<void> {
  // Anyone with write access to the store can choose these names, and this process may be root.
  const outside = [...folders, ...files].find((path) => !staysInside(path));
  if (outside !== undefined)
    throw new PgorbitError(
      'backup-damaged',
      `${from} contains a name that leads out of the data directory: ${JSON.stringify(outside)}`,
      { hint: 'nothing was written; find out who can write to the repository' },
    );
  for (const folder of foldersOf([...folders, ...files.map((path) => dirname(path))]))
    await mkdir(inside(to, folder), { mode: 0o700 });
}

/** The folders `paths` and all their parent folders, parents first. Pure. */
export function foldersOf(paths: readonly string[]): string[] {
  const all = new Set<string>(['']);
  for (const path of paths) {
    const parts = path === '.' ? [] : path.split('/');
    for (let depth = 1; depth <= parts.length; depth++) all.add(parts.slice(0, depth).join('/'));
  }
  return [...all].sort();
}
