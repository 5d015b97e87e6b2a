/**
 * Identifies processes. The kernel reuses process IDs, but together with the start time and the
 * boot ID, a process ID is unique. Node does not support pidfd, so /proc is read (see
 * proc_pid_stat(5)). These synchronous reads are fast, because they never access a disk.
 */
import { basename } from 'node:path';
import { isOutOfDescriptors } from './errors.ts';
import { readdirSync, readFileSync, readlinkSync, statSync } from './paths/fs.ts';

export interface ProcessId {
  pid: number;
  /** The start time in clock ticks since boot (field 22 of /proc/pid/stat). */
  startTime: string;
  bootId: string;
}

interface Stat {
  state: string;
  parent: number;
  session: number;
  startTime: string;
}

let boot: string | undefined;
export function bootId(): string {
  boot ??= readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
  return boot;
}

/**
 * This process's PID namespace, such as `pid:[4026531836]`. Each container has its own, and the
 * kernel uses a number again only after all processes of that namespace have exited.
 */
export const pidNamespace = (): string => readlinkSync('/proc/self/ns/pid');

/**
 * Null if the process is gone or hidden.
 * @throws if it exists, but this process is out of file descriptors
 */
export function readOfProcess(pid: number, file: string): string | null {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch (error) {
    if (isOutOfDescriptors(error) && folderKey(`/proc/${pid}`) !== null) throw error;
    return null;
  }
}

/** The target of a link in /proc/pid. Empty if it can't be read. */
export function linkOf(pid: number, name: string): string {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return '';
  }
}

/**
 * Parses /proc/pid/stat. The fields come after the program's name, which may contain spaces and
 * parentheses.
 */
function statOf(pid: number): Stat | null {
  const text = readOfProcess(pid, 'stat');
  if (text === null) return null;
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const [state, parent, , session] = fields;
  const startTime = fields[19];
  if (state === undefined || parent === undefined || startTime === undefined) return null;
  return { state, parent: Number(parent), session: Number(session), startTime };
}

// A zombie executes nothing and holds no resources. It only waits for its parent to read its exit
// status.
const lives = (stat: Stat | null): stat is Stat =>
  stat !== null && stat.state !== 'Z' && stat.state !== 'X';

/** The identity of a running process, or null. */
export function identify(pid: number): ProcessId | null {
  const stat = statOf(pid);
  return lives(stat) ? { pid, startTime: stat.startTime, bootId: bootId() } : null;
}

/** Whether exactly this process is still running. A zombie is not. In doubt, it is. */
export function isAlive(id: ProcessId): boolean {
  if (id.bootId !== bootId()) return false;
  try {
    const stat = statOf(id.pid);
    return lives(stat) && stat.startTime === id.startTime;
  } catch {
    return true;
  }
}

export function allPids(): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number);
}

/** The program and the arguments of a process; none if it has exited. */
export const commandOf = (pid: number): string[] =>
  readOfProcess(pid, 'cmdline')?.split('\0').slice(0, -1) ?? [];

/** The running direct children of a process. */
export function childrenOf(pid: number): number[] {
  return allPids().filter((candidate) => {
    const stat = statOf(candidate);
    return lives(stat) && stat.parent === pid;
  });
}

/** The parent of a running process, or null. */
export function parentOf(pid: number): number | null {
  const stat = statOf(pid);
  return lives(stat) ? stat.parent : null;
}

/** Whether the process has a session of its own, as a daemon has. */
export const leadsSession = (pid: number): boolean => statOf(pid)?.session === pid;

/** The processes `roots` and all their descendants, parents before children. */
export function withDescendants(roots: readonly number[]): number[] {
  const children = Map.groupBy(allPids(), parentOf);
  const found = new Set(roots);
  for (const pid of found) for (const child of children.get(pid) ?? []) found.add(child);
  return [...found];
}

/** Sends a signal. Returns false if the process no longer exists. Throws EPERM. */
export function sendSignal(pid: number, signal: NodeJS.Signals): boolean {
  try {
    process.kill(pid, signal);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

/**
 * The device and inode of a folder, which are equal for all paths to it, including bind mounts.
 * Null if it does not exist.
 */
export function folderKey(path: string): string | null {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return null;
  }
}

/**
 * Whether the process runs a program with this name, even if its file has been replaced or deleted
 * since.
 */
export function runsProgram(pid: number, name: string): boolean {
  try {
    return basename(readlinkSync(`/proc/${pid}/exe`)).replace(/ \(deleted\)$/, '') === name;
  } catch {
    return false;
  }
}

/** Whether the process belongs to this account, or to that of this process if `user` is null. */
export function belongsTo(pid: number, user: { uid: number } | null): boolean {
  try {
    return statSync(`/proc/${pid}`).uid === (user?.uid ?? process.getuid?.());
  } catch {
    return false;
  }
}
