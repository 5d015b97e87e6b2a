/** Functions for the files of PostgreSQL and other long-running processes. */
import { dirname } from 'node:path';
import { chmod, mkdir, open, rm } from './paths/fs.ts';
import { exists, writeDurably } from './durable.ts';
import { ifMissing } from './errors.ts';
import { run } from './programs.ts';
import { withHeld } from './paths/held.ts';
import { isRoot } from './paths/trust.ts';
import { watching, whileWritable } from './paths/watched.ts';

const TAIL_BYTES = 16_384;

/**
 * Flushes everything written so far to the file system that contains `path`, with syncfs(2) by way
 * of sync(1).
 */
export async function syncTree(path: string): Promise<void> {
  await watching(path, () => withHeld(path, (held) => run('sync', ['-f', held])), whileWritable);
}

/**
 * Creates a folder and those above it. The new ones get `mode`, whatever the umask is.
 * @returns the first one that was created
 */
export async function makePassable(dir: string, mode = 0o755): Promise<string | undefined> {
  if (await exists(dir)) return mkdir(dir, { recursive: true });
  const first = await makePassable(dirname(dir), mode);
  if ((await mkdir(dir, { recursive: true, mode })) === undefined) return first;
  await chmod(dir, mode);
  return first ?? dir;
}

/** Deletes a file, or a folder with everything in it, if it exists. */
export async function removeTree(path: string): Promise<void> {
  if (isRoot()) return rm(path, { recursive: true, force: true });
  const remove = (): Promise<unknown> => run('rm', ['-rf', '--', path]);
  await remove().catch(async () => {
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

/** Replaces a file of PostgreSQL durably. It gets the same owner as its folder. */
export function replaceFile(file: string, text: string | Buffer): Promise<void> {
  return writeDurably(file, text, { asFolderOwner: true });
}
