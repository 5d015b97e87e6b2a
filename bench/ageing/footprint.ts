/** What a cluster occupies, and how long `pgorbit status` takes. */
import { readdirSync } from 'node:fs';
import { agentDir } from '../../src/system/home.ts';
import { commandOf, withDescendants } from '../../src/system/proc.ts';
import type { TestCluster } from '../../test/support/cluster.ts';
import { findCompanions } from '../../test/support/leftovers.ts';
import { mustRun } from '../../test/support/program.ts';
import { residentBytes } from '../lib/proc.ts';
import { median, seconds, significant } from '../lib/stats.ts';

const MB = 1024 ** 2;

/** Each name ends with its unit. Of several processes of a program, the largest counts. */
export async function footprintOf(cluster: TestCluster): Promise<Record<string, number>> {
  const figures: Record<string, number> = {};
  const note = (name: string, value: number): void => {
    figures[name] = Math.max(figures[name] ?? 0, significant(value));
  };
  const { agents } = await cluster.leftovers();
  const roots = [...agents.map(({ id }) => id), ...findCompanions(cluster.folder)];
  for (const pid of withDescendants(roots.map((id) => id.pid))) {
    const program = /([\w-]+)\/main\.js/.exec(commandOf(pid).join(' '))?.[1];
    if (program === undefined) continue;
    note(`${program}, MB`, residentBytes(pid) / MB);
    note(`${program}, descriptors`, readdirSync(`/proc/${pid}/fd`).length);
  }
  for (const host of ['h1', 'h2', 'h3']) {
    const dir = agentDir(cluster.home, cluster.name, host);
    const { stdout } = await mustRun('find', [dir, '-type', 'f', '-printf', '%s %P\n']);
    const sizes = new Map<string, number>();
    const files = [...stdout.matchAll(/^(\d+) (.*)$/gm)];
    for (const [, size, path] of files)
      sizes.set(kindOf(path!), (sizes.get(kindOf(path!)) ?? 0) + Number(size));
    for (const [kind, bytes] of sizes) note(`an agent's ${kind}, MB`, bytes / MB);
    note("an agent's files, number", files.length);
  }
  const times: number[] = [];
  while (times.length < 9) times.push((await cluster.cli('status', '--check')).ms);
  return { ...figures, 'status, s': seconds(median(times)!) };
}

function kindOf(path: string): string {
  if (path.startsWith('agent.log')) return 'log';
  if (/\.log(\.\d+)?$/.test(path)) return 'other logs';
  return /^(events|history|raft)/.exec(path)?.[1] ?? 'other files';
}
