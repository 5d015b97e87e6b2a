/** Finds and ends the processes of an upgrade. pg_upgrade's servers are not its descendants. */
import { basename } from 'node:path';
import { KILL_WITHIN_MS, notKilled } from '../../system/cgroup.ts';
import { sleep } from '../../system/lifecycle.ts';
import { allPids, linkOf, sendSignal } from '../../system/proc.ts';
import { SITE } from './job.ts';

/** Not the shell of a person who looks into the folder. */
const PROGRAMS = /^(postgres|initdb|psql|vacuumdb|pg_\w+|cp|rm)\b/;
/** Unlike a killed server, one that gets SIGQUIT frees its shared memory. */
const QUIT_MS = 1_000;

const programOf = (pid: number): string => basename(linkOf(pid, 'exe'));

/**
 * Only the text of each working directory is compared, so root follows no link.
 * @param name a part of the name of the upgrade's folders that no other folder has
 */
export const upgradeProcesses = (name: string): number[] =>
  allPids().filter((pid) => {
    const cwd = linkOf(pid, 'cwd');
    return cwd.includes(name) && cwd.includes(`/data/${SITE}`) && PROGRAMS.test(programOf(pid));
  });

/** Ends the processes, whoever has started them. @throws `fence-failed` */
export async function endUpgradeProcesses(name: string): Promise<void> {
  const began = performance.now();
  for (let pids = upgradeProcesses(name); pids.length > 0; pids = upgradeProcesses(name)) {
    const waited = performance.now() - began;
    if (waited > KILL_WITHIN_MS) throw notKilled(pids, name);
    for (const pid of pids)
      sendSignal(
        pid,
        waited < QUIT_MS && programOf(pid).startsWith('postgres') ? 'SIGQUIT' : 'SIGKILL',
      );
    await sleep(20);
  }
}
