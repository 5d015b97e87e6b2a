/** Gives this process precedence on a busy machine, for a short time. See sched(7). */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { withDescendants } from './proc.ts';

const URGENT = -15;
/** Where the kernel schedules sessions as groups, a nice value only counts within its group. */
const AUTOGROUP = '/proc/self/autogroup';

/**
 * Lowers the nice value of this process, if it has the privilege.
 * @returns a function that restores the value, also in the children that have inherited it
 */
export function hurry(): () => void {
  const before = getPriority();
  const group = attempt(() => /nice (-?\d+)/.exec(readFileSync(AUTOGROUP, 'utf8'))?.[1]);
  const set = (pids: number[], nice: number, groupNice: string): void => {
    if (group !== undefined) attempt(() => writeFileSync(AUTOGROUP, groupNice));
    // Each thread has its own value.
    for (const pid of pids)
      for (const thread of attempt(() => readdirSync(`/proc/${pid}/task`)) ?? [])
        attempt(() => setPriority(Number(thread), nice));
  };
  set([process.pid], Math.min(before, URGENT), String(URGENT));
  return () => set(withDescendants([process.pid]), before, group ?? '0');
}

/** Undefined if the system does not allow it, or if the process has exited. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
