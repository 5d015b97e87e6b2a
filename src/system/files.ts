/** Functions for the files of PostgreSQL and other long-running processes. */
import { open } from 'node:fs/promises';
import { writeDurably } from './durable.ts';
import { ifMissing } from './errors.ts';
import { run } from './programs.ts';

const TAIL_BYTES = 16_384;

/**
 * Flushes everything written so far to the file system that contains `path`, with syncfs(2) by way
 * of sync(1).
 */
export async function syncTree(path: string): Promise<void> {
  await run('sync', ['-f', path]);
}

/**
 * Deletes a file, or a folder with everything in it, if it exists. Root must use this for folders
 * in which another account can create links: rm(1) of coreutils opens each folder relative to its
 * parent and follows no links (src/remove.c). Node's rm() works with paths, so replacing a folder
 * by a link at the right moment would make it delete other files.
 */
export async function removeTree(path: string): Promise<void> {
  const remove = (): Promise<unknown> => run('rm', ['-rf', '--', path]);
  await remove().catch(async (error: unknown) => {
    if (process.getuid?.() === 0) throw error;
    // An ordinary user can't empty read-only folders, such as pg_tblspc in a standby.
    await run('chmod', ['-R', 'u+w', '--', path]);
    await remove();
  });
}

/**
 * Joins `dir` and `path`. PostgreSQL's file names need not be valid UTF-8, so each character of
 * `path` stands for one byte (Latin-1).
 */
export function inside(dir: string, path: string): Buffer {
  return path === ''
    ? Buffer.from(dir)
    : Buffer.concat([Buffer.from(`${dir}/`), Buffer.from(path, 'latin1')]);
}

/**
 * Reads the end of a file: at most 16 kB, and nothing before `from`. This is used for what a server
 * has logged since its start. A server that has never started has no log, which counts as empty.
 */
export async function readTail(file: string, from = 0): Promise<string> {
  const handle = await open(file, 'r').catch(ifMissing(null));
  if (handle === null) return '';
  try {
    const { size } = await handle.stat();
    const start = Math.max(from, size - TAIL_BYTES);
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(TAIL_BYTES), 0, TAIL_BYTES, start);
    return buffer.toString('utf8', 0, bytesRead);
  } finally {
    await handle.close();
  }
}

/** Replaces a small file of PostgreSQL durably. It gets the same owner as its folder. */
export function replaceFile(file: string, text: string): Promise<void> {
  return writeDurably(file, text, { asFolderOwner: true });
}
