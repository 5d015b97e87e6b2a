/** Gives this process precedence on a busy machine, for a short time. See sched(7). */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { isAlive, type ProcessId, withDescendants } from './proc.ts';

const URGENT = -15;

/**
 * Lowers the nice value of this process, if it has the privilege.
 * @param partners processes for which this one has to wait. Only the values of their sessions are
 * changed, which their children do not inherit.
 * @returns a function that restores the values, also in the children that have inherited them
 */
export function hurry(partners: readonly ProcessId[]): () => void {
  const before = getPriority();
  setThreads([process.pid], Math.min(before, URGENT));
  const restoreOwn = hurrySession(process.pid);
  const others = partners.map((id) => ({ id, restore: hurrySession(id.pid) }));
  return () => {
    setThreads(withDescendants([process.pid]), before);
    restoreOwn();
    for (const { id, restore } of others) if (isAlive(id)) restore();
  };
}

function setThreads(pids: readonly number[], nice: number): void {
  for (const pid of pids)
    for (const thread of attempt(() => readdirSync(`/proc/${pid}/task`)) ?? [])
      attempt(() => setPriority(Number(thread), nice));
}

/** Where the kernel schedules sessions as groups, a thread's value only counts within its group. */
function hurrySession(pid: number): () => void {
  const file = `/proc/${pid}/autogroup`;
  const before = Number(attempt(() => /nice (-?\d+)/.exec(readFileSync(file, 'utf8'))?.[1]));
  if (!(before > URGENT)) return () => undefined;
  attempt(() => writeFileSync(file, String(URGENT)));
  return () => attempt(() => writeFileSync(file, String(before)));
}

/** Undefined if the system does not allow it, or if the process has exited. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
