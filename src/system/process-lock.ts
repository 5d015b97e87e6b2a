/**
 * A lock by which one process of this machine owns a folder. Loggers, archivers and agents lock
 * their own folder, and a command that changes a cluster locks the cluster's folder.
 *
 * The lock is flock(2) on the folder itself. The kernel releases it when the process exits for
 * whatever reason, and it also works across containers. Node has no flock(2). But the lock belongs
 * to the open file description, which a child process shares: the program flock(1) locks the
 * descriptor that it inherits and exits, and the lock remains until this process closes the
 * descriptor. No other child inherits the descriptor, because Node opens all files with O_CLOEXEC.
 *
 * A file in the folder names the owner, so that others can find it. Only the holder of the lock
 * writes or removes this file.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import {
  closeSync,
  fstatSync,
  mkdir,
  openSync,
  readFileSync,
  rename,
  rm,
  writeFile,
} from './paths/fs.ts';
import { TEMPORARY } from './durable.ts';
import { folderKey, identify, isAlive, type ProcessId } from './proc.ts';
import { errnoOf, isFull, PgorbitError } from './errors.ts';
import { sleep } from './lifecycle.ts';
import { withReserve } from './reserve.ts';

/** The process that owns a folder, and the other details in its file. */
export type Owner<Details> = ProcessId & Partial<Details>;

export interface ProcessLock<Details> {
  /** Replaces the details in the owner's file. */
  publish(details: Details): Promise<void>;
  /** Removes the owner's file and releases the lock. Further calls have no effect. */
  release(): Promise<void>;
}

export interface LockOptions<Details> {
  /** The name of the owner's file in the folder. */
  file: string;
  details: Details;
  /** If given, the folder is created with this mode if necessary. */
  mode?: number;
  /** Whether the lock is held without the owner's file if the disk has no room for that. */
  mayLackFile?: boolean;
  /** Creates the error that is thrown if another process owns the folder. */
  refusal: (owner: Owner<Details>) => PgorbitError;
}

/**
 * How long the holder of the lock may take to write its file, or to release the lock after removing
 * the file.
 */
const NAMED_WITHIN_MS = 5_000;
const POLL_MS = 10;

/**
 * The running process that is named in `file` in the folder `dir`, or null.
 * @throws `permission` if this user may not read the file.
 */
export function ownerOf<Details>(dir: string, file: string): Owner<Details> | null {
  try {
    const owner = JSON.parse(readFileSync(join(dir, file), 'utf8')) as Owner<Details> | null;
    return owner !== null && isAlive(owner) ? owner : null;
  } catch (error) {
    // The file is replaced atomically, so it can only be incomplete after a power failure.
    if (error instanceof SyntaxError) return null;
    if (errnoOf(error) === 'ENOENT' || errnoOf(error) === 'ENOTDIR') return null;
    if (errnoOf(error) === 'EACCES')
      throw new PgorbitError('permission', `permission denied to read ${join(dir, file)}`, {
        hint: 'run pgorbit as the user who created the cluster',
        cause: error,
      });
    throw error;
  }
}

/**
 * Makes this process the owner of the folder `dir`.
 * @throws `locked` if another process owns it, `program-missing` if flock(1) is not installed.
 */
export async function lockFolder<Details extends object>(
  dir: string,
  options: LockOptions<Details>,
): Promise<ProcessLock<Details>> {
  const { file, mode, refusal } = options;
  const deadline = performance.now() + NAMED_WITHIN_MS;
  for (;;) {
    if (mode !== undefined) await mkdir(dir, { recursive: true, mode });
    const fd = tryLock(dir);
    try {
      // The owner that the file names counts even if it holds no flock.
      const owner = ownerOf<Details>(dir, file);
      if (owner !== null) throw refusal(owner);
      if (fd !== null) return await hold(dir, fd, options);
    } catch (error) {
      if (fd !== null) closeSync(fd);
      throw error;
    }
    if (performance.now() > deadline)
      throw new PgorbitError(
        'locked',
        `${dir} is locked by a process that is not visible from here`,
        {
          hint: 'it may run in another container: stop it there, and try again',
        },
      );
    await sleep(POLL_MS);
  }
}

/** Creates the `refusal` for a folder whose owner has the given role, such as `logger`. */
export const alreadyRuns =
  (role: string, dir: string) =>
  ({ pid }: ProcessId): PgorbitError =>
    new PgorbitError('locked', `process ${pid} is already the ${role} of ${dir}`, {
      hint: 'to replace it, stop it first',
    });

/** Writes the owner's file. `fd` is the descriptor that holds the lock. */
async function hold<Details extends object>(
  dir: string,
  fd: number,
  { file, details, mayLackFile = false }: LockOptions<Details>,
): Promise<ProcessLock<Details>> {
  const self = identify(process.pid);
  if (self === null)
    throw new PgorbitError('internal', 'this process is not listed in /proc', {
      hint: 'mount /proc',
    });
  const path = join(dir, file);
  const write = async (now: Details): Promise<void> => {
    const aside = `${path}${TEMPORARY}`;
    // The temporary file may remain from a crash, and may belong to another account.
    await rm(aside, { force: true });
    await writeFile(aside, `${JSON.stringify({ ...self, ...now })}\n`, { mode: 0o644, flag: 'wx' });
    await rename(aside, path);
  };
  const publish = (now: Details): Promise<void> => withReserve(dir, () => write(now), 'vital');
  await publish(details).catch((error: unknown) => {
    if (!mayLackFile || !isFull(error)) throw error;
  });
  let held = true;
  return {
    publish,
    async release() {
      if (!held) return;
      held = false;
      try {
        // The owner may have removed the folder, and another process may have created a new one.
        if (folderKey(dir) === keyOf(fd)) await rm(path, { force: true });
      } finally {
        closeSync(fd);
      }
    },
  };
}

/**
 * Returns the descriptor that holds the lock, or null if another process has the lock. This is a
 * number and not a FileHandle, because Node closes a FileHandle when it is garbage-collected, which
 * would release the lock.
 */
function tryLock(dir: string): number | null {
  const fd = openSync(dir, 'r');
  let locked = false;
  try {
    // The last owner may have removed the folder after it was opened. The lock of a new folder is a
    // different one.
    locked = flock(fd) && folderKey(dir) === keyOf(fd);
    return locked ? fd : null;
  } finally {
    if (!locked) closeSync(fd);
  }
}

/** Calls flock(2). Returns false if another open file description has a conflicting lock. */
export function flock(fd: number, how: 'exclusive' | 'shared' = 'exclusive'): boolean {
  const { error, status, stderr } = spawnSync(
    'flock',
    ['-n', how === 'shared' ? '-s' : '-x', '3'],
    {
      stdio: ['ignore', 'ignore', 'pipe', fd],
      encoding: 'utf8',
    },
  );
  if (errnoOf(error) === 'ENOENT')
    throw new PgorbitError('program-missing', 'the program flock is not installed', {
      hint: 'install the package util-linux',
      cause: error,
    });
  if (error !== undefined) throw error;
  if (status === 0) return true;
  if (status === 1 && stderr === '') return false;
  throw new PgorbitError(
    'operation-failed',
    `flock failed: ${stderr.trim() || `status ${status}`}`,
  );
}

/** The same as folderKey(), for an open folder. */
function keyOf(fd: number): string {
  const { dev, ino } = fstatSync(fd, { bigint: true });
  return `${dev}:${ino}`;
}
