/** The memory and processor time of a process: proc_pid_status(5), proc_pid_stat(5). */
import { readdirSync, readFileSync } from 'node:fs';

/** Resident memory in bytes. */
export function residentBytes(pid: number): number {
  return (
    Number(/^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) *
    1024
  );
}

/** Resident memory in bytes, of which each shared page counts in part. It is 0 after the process. */
export const proportionalBytes = (pid: number): number =>
  Number(/^Pss:\s+(\d+) kB$/m.exec(readIfAlive(pid, 'smaps_rollup'))?.[1] ?? 0) * 1024;

function readIfAlive(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'latin1');
  } catch {
    return '';
  }
}

/** Linux's USER_HZ, which is the same on every architecture that Node supports. */
const TICKS_A_SECOND = 100;

/** Processor time used so far, user and system, in seconds. */
export function cpuSeconds(pid: number): number {
  return ticksOf(readFileSync(`/proc/${pid}/stat`, 'latin1')) / TICKS_A_SECOND;
}

/** Like cpuSeconds(), but with the children that the process has waited for (fields 16 and 17). */
export function cpuSecondsWithChildren(pid: number): number {
  const stat = readIfAlive(pid, 'stat');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / TICKS_A_SECOND;
}

/**
 * Returns the sum of utime and stime, the fields 14 and 15 of /proc/pid/stat. The process name in
 * field 2 may contain spaces and parentheses.
 */
export function ticksOf(stat: string): number {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return Number(fields[11]) + Number(fields[12]);
}

/** A process and its children. */
export function familyOf(pid: number): number[] {
  const isChild = (other: number): boolean => {
    try {
      return readFileSync(`/proc/${other}/status`, 'utf8').includes(`\nPPid:\t${pid}\n`);
    } catch {
      return false; // The process has exited meanwhile.
    }
  };
  return [
    pid,
    ...readdirSync('/proc')
      .map(Number)
      .filter((other) => other > 0 && isChild(other)),
  ];
}
