/**
 * The kernel's proof that nothing of a host runs in another PID namespace, whose processes can't be
 * seen or killed from here (docs/decisions/039-locks-across-containers.md).
 *
 * Each agent creates `running.NAMESPACE.RANDOM` in its folder, and locks it with flock(2). The
 * programs that outlive it inherit the descriptor, and a postmaster passes it on to every backend.
 * So the file stays locked until the last of them has exited.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { closeSync, constants, openSync, readdir, rm } from './paths/fs.ts';
import { errnoOf, ifMissing, PgorbitError } from './errors.ts';
import { pidNamespace } from './proc.ts';
import { flock } from './process-lock.ts';
import { until } from './wait.ts';
import { withReserve } from './reserve.ts';

const FILE = /^running\.(\d+)\.[\da-f]+$/;
/** How long the processes of a container that was just killed may take to exit. */
const EXIT_MS = 5_000;
const POLL_MS = 250;

interface Presence {
  /** The agent's folder. */
  dir: string;
  /** The descriptor that holds the lock. It is never closed. */
  fd: number;
}

let own: Presence | null = null;

/** Null unless this process is an agent. */
export const ownPresence = (): Presence | null => own;

/**
 * Makes this process and its programs the only ones that use the agent's folder `dir`. The caller
 * holds the lock of that folder, so that no other agent does this meanwhile.
 * @throws `locked` while a process of an earlier agent lives in another PID namespace
 */
export async function enterHost(dir: string): Promise<void> {
  await refuseOthers(dir);
  for (const name of await filesIn(dir))
    if (!isLocked(join(dir, name))) await rm(join(dir, name), { force: true });
  const file = join(dir, `running.${namespaceNumber()}.${randomBytes(4).toString('hex')}`);
  // PostgreSQL's account gets the descriptor, and must not be able to write to the agent's folder.
  const flags = constants.O_RDONLY | constants.O_CREAT | constants.O_EXCL;
  const fd = await withReserve(dir, async () => openSync(file, flags, 0o600), 'vital');
  // A command in another container may be testing the lock just now.
  if (!(await until(() => flock(fd, 'shared'), EXIT_MS, POLL_MS))) {
    closeSync(fd);
    throw usedElsewhere(dir, file);
  }
  own = { dir, fd };
}

/** @throws `locked` while an agent of `dir`, or anything that it started, lives in another PID namespace */
export async function refuseOthers(dir: string): Promise<void> {
  for (const name of await filesIn(dir)) {
    if (FILE.exec(name)?.[1] === namespaceNumber()) continue;
    const file = join(dir, name);
    if (!(await until(() => !isLocked(file), EXIT_MS, POLL_MS))) throw usedElsewhere(dir, file);
  }
}

const namespaceNumber = (): string => pidNamespace().replace(/\D/g, '');

const filesIn = async (dir: string): Promise<string[]> =>
  (await readdir(dir).catch(ifMissing<string[]>([]))).filter((name) => FILE.test(name));

function isLocked(file: string): boolean {
  let fd: number;
  try {
    // NFS grants an exclusive lock only on a file that is open for writing.
    fd = openSync(file, 'r+');
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return false;
    throw error;
  }
  try {
    return !flock(fd);
  } finally {
    closeSync(fd);
  }
}

const usedElsewhere = (dir: string, file: string): PgorbitError =>
  new PgorbitError('locked', `processes of the host in ${dir} still run in another container`, {
    hint: `stop that container, also if it is paused; they have ${file} open, which must not be deleted`,
  });
