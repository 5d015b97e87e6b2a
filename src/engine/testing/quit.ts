import { sleep } from '../../system/lifecycle.ts';
import { isAlive, sendSignal, withDescendants, type ProcessId } from '../../system/proc.ts';

/**
 * Gives a postmaster two seconds for an immediate shutdown, before a test's cleanup kills what is
 * left. A killed postmaster would leave its System V segment and its files in /dev/shm behind.
 */
export async function quit(id: ProcessId | null): Promise<void> {
  if (id === null || !isAlive(id)) return;
  sendSignal(id.pid, 'SIGQUIT');
  // The watchdog may have suspended the server, whose children would then outlive its postmaster.
  for (const pid of withDescendants([id.pid]).toReversed()) sendSignal(pid, 'SIGCONT');
  for (let left = 400; left > 0 && isAlive(id); left -= 1) await sleep(5);
}
