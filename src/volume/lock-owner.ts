/**
 * The owner of a lock, and whether that process can still be alive. lock.ts uses this to decide
 * whether a lock may be taken over.
 */
import { hostname } from 'node:os';
import { readFile } from '../system/paths/fs.ts';
import { isAlive, pidNamespace, type ProcessId } from '../system/proc.ts';
import { isOneMachineOnly } from '../system/filesystem.ts';
import { DATA_LOCK, type LockOwner } from '../contract/member-files.ts';
import { decodeText } from '../contract/format.ts';

/** Facts about the machine and the container of the process that wants the lock. */
export interface Surroundings {
  bootId: string;
  pidNamespace: string;
  /** Whether the lock is on a file system that only one machine at a time can mount. */
  oneMachineOnly: boolean;
  isAlive: (process: ProcessId) => boolean;
}

/**
 * Decides by the owner's boot ID, PID namespace and process:
 *
 * | boot ID | PID namespace | process | file system | result |
 * | same | same | alive | any | held |
 * | same | same | dead | any | stale |
 * | same | different | unknown | any | held, until its own agent frees it (lock-guard.ts) |
 * | different | any | any | one machine only | stale: this machine has rebooted since |
 * | different | any | any | shared by machines | held: it may run on another machine |
 */
export function judgeLock(owner: LockOwner, here: Surroundings): 'held' | 'stale' {
  if (owner.process.bootId !== here.bootId) return here.oneMachineOnly ? 'stale' : 'held';
  if (owner.pidNamespace !== here.pidNamespace) return 'held';
  return here.isAlive(owner.process) ? 'held' : 'stale';
}

export function sameOwner(a: LockOwner, b: LockOwner): boolean {
  return (
    a.process.pid === b.process.pid &&
    a.process.startTime === b.process.startTime &&
    a.process.bootId === b.process.bootId &&
    a.pidNamespace === b.pidNamespace &&
    a.host === b.host
  );
}

/** Parses a lock file and returns its owner. @throws `state-corrupt` if the file is not valid. */
export const ownerOf = (dir: string, text: string): LockOwner | null =>
  decodeText(DATA_LOCK, text, `the lock file in ${dir}`).owner;

/** Describes `process`, which runs on this machine, as the owner of a lock. */
export async function lockOwner(
  host: string,
  process: ProcessId,
  term: number,
): Promise<LockOwner> {
  return {
    host,
    machine: hostname(),
    pidNamespace: pidNamespace(),
    process,
    term,
  };
}

/** Determines the Surroundings of this process for a lock in `dir`. */
export async function surroundings(dir: string): Promise<Surroundings> {
  const bootId = (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim();
  return {
    bootId,
    pidNamespace: pidNamespace(),
    oneMachineOnly: await isOneMachineOnly(dir),
    isAlive,
  };
}
