/**
 * Runs each PostgreSQL instance in a cgroup (version 2) of its own. The kernel can then kill all of
 * its processes at once, and reports when none is left. See Documentation/admin-guide/cgroup-v2.rst
 * of the kernel.
 */
import { dirname, join } from 'node:path';
import {
  access,
  constants,
  mkdir,
  readFileSync,
  rmdir,
  writeFile,
  writeFileSync,
} from './paths/fs.ts';
import { PgorbitError, errnoOf } from './errors.ts';
import { sleep } from './lifecycle.ts';
import { sendSignal } from './proc.ts';

export interface Cgroup {
  /** The folder of the cgroup. */
  path: string;
  /** A process that writes `0` to this file moves itself into the cgroup. */
  procsFile: string;
  /** Kills all processes and waits until they are gone. Throws `fence-failed` after 15 s. */
  kill(): Promise<void>;
  /** Whether there is a process in this cgroup or below it. */
  populated(): Promise<boolean>;
  pids(): Promise<number[]>;
  /**
   * Deletes the cgroup, which must be empty, and its parents below `pgorbit` if they are unused.
   */
  remove(): Promise<void>;
}

const TOP = 'pgorbit';
const UNIT = /\/pgorbit-[^/]+\.service$/;
export const KILL_WITHIN_MS = 15_000;

export const notKilled = (pids: number[], where: string): PgorbitError =>
  new PgorbitError(
    'fence-failed',
    `processes ${pids.join(', ')} in ${where} did not exit within ${KILL_WITHIN_MS / 1000} s of SIGKILL`,
    {
      hint: 'they are blocked in the kernel, usually by a disk: see `cat /proc/PID/stack`, repair the disk or restart the host',
    },
  );

/**
 * Errors that mean that this machine does not allow pgorbit to create cgroups: the hierarchy is
 * read-only or belongs to somebody else, as in many containers.
 */
const IMPOSSIBLE = new Set([
  'EACCES',
  'EPERM',
  'EROFS',
  'ENOENT',
  'EBUSY',
  'ENOSPC',
  'EAGAIN',
  'EOPNOTSUPP',
]);

/**
 * Finds the mount point of the cgroup2 hierarchy in the text of /proc/mounts, or returns null. Some
 * hosts mount it beside version 1.
 */
export function unifiedMount(mounts: string): string | null {
  for (const line of mounts.split('\n')) {
    const [, target, type] = line.split(' ');
    if (type === 'cgroup2' && target !== undefined) return target.replaceAll('\\040', ' ');
  }
  return null;
}

/** The cgroup of this process, from the text of /proc/self/cgroup. */
export function ownCgroup(selfCgroup: string): string {
  return /^0::(.*)$/m.exec(selfCgroup)?.[1] ?? '/';
}

/**
 * The cgroups below which the servers of a process are. It starts new ones below the first. In its
 * systemd unit an agent owns the unit's cgroup, and as root it still finds servers that were started
 * before the unit. Elsewhere root uses the top of the hierarchy, so that the servers don't belong to
 * a login session.
 */
export function topCgroups(own: string, isRoot: boolean): string[] {
  const [below, top] = [join(own, TOP), `/${TOP}`];
  if (!isRoot) return [below];
  return UNIT.test(own) ? [below, top] : [top];
}

function topFolders(): string[] {
  const mount = unifiedMount(readOrGone('/proc/mounts') ?? '');
  if (mount === null) return [];
  const own = ownCgroup(readFileSync('/proc/self/cgroup', 'utf8'));
  return topCgroups(own, process.getuid?.() === 0).map((top) => join(mount, top));
}

const cgroupOf = (pid: number): string => ownCgroup(readOrGone(`/proc/${pid}/cgroup`) ?? '');

/** Whether this process runs in the systemd unit of an agent. */
export const isInUnit = (): boolean => UNIT.test(cgroupOf(process.pid));

/** Whether the process is in a cgroup from openCgroup(), by which it is found and fenced. */
export const isServerCgroup = (pid: number): boolean => cgroupOf(pid).includes(`/${TOP}/`);

/** Does nothing if the process has exited, or this user may not take it out of its cgroup. */
export function moveToOwnCgroup(pid: number): void {
  const mount = unifiedMount(readOrGone('/proc/mounts') ?? '');
  const own = cgroupOf(process.pid);
  try {
    if (mount !== null && cgroupOf(pid) !== own)
      writeFileSync(join(mount, own, 'cgroup.procs'), String(pid), { flag: 'r+' });
  } catch (error) {
    if (errnoOf(error) !== 'ESRCH' && !IMPOSSIBLE.has(errnoOf(error) ?? '')) throw error;
  }
}

function checkName(name: string): void {
  if (!/^[A-Za-z0-9_-][A-Za-z0-9._-]*(\/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$/.test(name)) {
    throw new PgorbitError('internal', `"${name}" is not a valid name for a cgroup`);
  }
}

/**
 * Creates or finds the cgroup `pgorbit/<name>`, where `name` may contain slashes. Returns null if
 * this machine does not allow it.
 */
export async function openCgroup(name: string): Promise<Cgroup | null> {
  checkName(name);
  const [top] = topFolders();
  if (top === undefined) return null;
  const path = join(top, name);
  try {
    await makeFolders(path);
    await access(join(path, 'cgroup.procs'), constants.W_OK);
    // A process can only be moved if the common ancestor of the old and the new cgroup is writable
    // too.
    await access(join(dirname(top), 'cgroup.procs'), constants.W_OK);
  } catch (error) {
    if (IMPOSSIBLE.has(errnoOf(error) ?? '')) return null;
    throw error;
  }
  return cgroupAt(top, path);
}

/** Creates the folders. Retries if the removal of a sibling cgroup deletes their empty parent. */
async function makeFolders(path: string): Promise<void> {
  for (let left = 3; ; left--) {
    try {
      await mkdir(path, { recursive: true });
      return;
    } catch (error) {
      if (errnoOf(error) !== 'ENOENT' || left === 0) throw error;
    }
  }
}

/** Finds the cgroup `pgorbit/<name>`, or returns null. */
export async function findCgroup(name: string): Promise<Cgroup | null> {
  checkName(name);
  const top = topFolders().find((one) => readOrGone(join(one, name, 'cgroup.procs')) !== null);
  return top === undefined ? null : cgroupAt(top, join(top, name));
}

/**
 * Reads a file of /proc or of a cgroup, or returns null if it has been removed. The read is
 * synchronous: no disk is involved, and waiting for Node's thread pool would delay a failover.
 */
function readOrGone(file: string): string | null {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    if (['ENOENT', 'ENODEV', 'ESRCH'].includes(errnoOf(error) ?? '')) return null;
    throw error;
  }
}

function cgroupAt(top: string, path: string): Cgroup {
  const procsFile = join(path, 'cgroup.procs');
  const pids = async (): Promise<number[]> =>
    (readOrGone(procsFile) ?? '')
      .split('\n')
      .filter((line) => line !== '')
      .map(Number);
  const populated = async (): Promise<boolean> =>
    /^populated 1$/m.test(readOrGone(join(path, 'cgroup.events')) ?? '');

  async function kill(): Promise<void> {
    const end = performance.now() + KILL_WITHIN_MS;
    for (let first = true; await populated(); first = false) {
      if (!first) await sleep(2);
      // The file cgroup.kill exists since Linux 5.14.
      const killed = await writeFile(join(path, 'cgroup.kill'), '1', { flag: 'r+' }).then(
        () => true,
        () => false,
      );
      if (!killed) for (const pid of await pids()) sendSignal(pid, 'SIGKILL');
      if (performance.now() > end) throw notKilled(await pids(), path);
    }
  }

  async function remove(): Promise<void> {
    for (let folder = path; folder.startsWith(top); folder = dirname(folder)) {
      try {
        await rmdir(folder);
      } catch (error) {
        const code = errnoOf(error);
        if (code === 'ENOENT') continue;
        if (folder !== path && (code === 'EBUSY' || code === 'ENOTEMPTY' || code === 'EACCES'))
          return;
        throw error;
      }
    }
  }

  return { path, procsFile, kill, populated, pids, remove };
}
