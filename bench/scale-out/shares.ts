/** Gives each node the same share of a core, with the `cpu` controller of cgroups version 1. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { familyOf } from '../lib/proc.ts';

export const SHARE = 0.1;
/** The default of 100 ms would stop a node for so long that the clients could keep no other one busy. */
const PERIOD_US = 20_000;
/** In version 2, a server can't leave the cgroup by which its agent fences it. */
const ROOT = '/sys/fs/cgroup/cpu';

export const canShare = (): boolean =>
  process.getuid?.() === 0 && existsSync(join(ROOT, 'cpu.cfs_quota_us'));

function move(pids: readonly (number | string)[], cgroup: string): void {
  for (const pid of pids)
    try {
      writeFileSync(join(cgroup, 'cgroup.procs'), String(pid));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
}

/**
 * @param pids the first process of each node
 * @returns a function that lifts the limits
 */
export function limit(pids: readonly number[]): () => Promise<void> {
  const made: string[] = [];
  const lift = cleanUpWith(async () => {
    for (const cgroup of made) {
      const inside = (): string[] =>
        readFileSync(join(cgroup, 'cgroup.procs'), 'utf8').match(/\d+/g) ?? [];
      while (inside().length > 0) move(inside(), ROOT);
      rmdirSync(cgroup);
    }
  });
  for (const pid of pids) {
    const cgroup = join(ROOT, `pgorbit-bench-${pid}`);
    mkdirSync(cgroup);
    made.push(cgroup);
    writeFileSync(join(cgroup, 'cpu.cfs_period_us'), String(PERIOD_US));
    move(familyOf(pid), cgroup);
  }
  for (const cgroup of made)
    writeFileSync(join(cgroup, 'cpu.cfs_quota_us'), String(SHARE * PERIOD_US));
  return lift;
}
