/** A coordinator of 0.1.0 is a single process, without a supervisor. */
import { join } from 'node:path';
import { task, type Account } from '../../system/account.ts';
import { companionOf, type Companion } from '../../system/companion.ts';
import { exists } from '../../system/durable.ts';
import { belongsTo, isAlive, type ProcessId } from '../../system/proc.ts';
import { reach } from '../../system/reach.ts';

const findProcess = task('router-process', async ({ dir }: { dir: string }) => companionOf(dir));

/** Needed for coordinators of 0.1.0: finds one in the router's folder `dir`. Root opens none of its files. */
export async function findSingleProcess(dir: string, account: Account): Promise<ProcessId | null> {
  const runDir = join(dir, 'run');
  if (!(await exists(runDir))) return null;
  const id = await account.run(findProcess, { dir: await reach(runDir, account.user) });
  return id !== null && isAlive(id) && belongsTo(id.pid, account.user) ? id : null;
}

/** Needed for coordinators of 0.1.0, for which it is false. */
export const isSupervisor = (dir: string, { id }: Companion): boolean =>
  companionOf(dir)?.pid === id.pid;
