/** Whether a process makes progress, according to the kernel. Nothing here accesses a disk. */
import { childrenOf, readOfProcess } from './proc.ts';

export interface Activity {
  /**
   * `running` includes a process that waits for a processor. `blocked` is the uninterruptible sleep
   * of a process that waits for a disk.
   */
  state: 'running' | 'sleeping' | 'blocked' | 'stopped';
  /** How often the process has left a processor. It has not run while this number is the same. */
  runs: number;
}

/** See proc_pid_status(5). Other states are those of a process that has exited. */
const STATES: Record<string, Activity['state']> = {
  R: 'running',
  S: 'sleeping',
  D: 'blocked',
  T: 'stopped',
  t: 'stopped',
};

/** Null if the process has exited. One that can't be examined seems to make progress. */
export function activityOf(pid: number): Activity | null {
  let text: string;
  try {
    text = readOfProcess(pid, 'status') ?? '';
  } catch {
    return { state: 'running', runs: NaN };
  }
  const state = STATES[/^State:\s+(\S)/m.exec(text)?.[1] ?? ''];
  const switches = /^voluntary_ctxt_switches:\s+(\d+)\nnonvoluntary_ctxt_switches:\s+(\d+)/m.exec(
    text,
  );
  return state === undefined || switches === null
    ? null
    : { state, runs: Number(switches[1]) + Number(switches[2]) };
}

/** A child of the process that waits for a disk, or null. */
export const blockedChildOf = (pid: number): number | null =>
  childrenOf(pid).find((child) => activityOf(child)?.state === 'blocked') ?? null;
