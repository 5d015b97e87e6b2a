/** Declares many databases with a role each, and many roles alone. Measures `up` and `status`. */
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { StatusDocument } from '../../src/model/api.ts';
import { agentDir } from '../../src/system/home.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { TestCluster } from '../../test/support/cluster.ts';
import { runAt } from '../../test/support/transfers.ts';
import type { BenchContext } from '../lib/bench.ts';
import { VERSION } from '../lib/pgbench.ts';
import { cpuSecondsWithChildren, residentBytes } from '../lib/proc.ts';
import { median, significant } from '../lib/stats.ts';
import type { Comparison, SizePart } from './part.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const STATUS_CALLS = 7;
/** Longer than the pause between two rounds of an agent's upkeep. */
const QUIET_MS = 7_000;

const KINDS = [
  { kind: 'databases', full: 100, quick: 3 },
  { kind: 'roles', full: 300, quick: 30 },
] as const;
type Kind = (typeof KINDS)[number]['kind'];

interface Figures {
  elections: number;
  upSeconds: number;
  statusSeconds: number;
  statusSessions: number;
  agentMegabytes: number;
}

function manifestOf(firstPort: number, kind: Kind, count: number): string {
  const names = Array.from({ length: count }, (_, i) => `t${i}`);
  const section = (key: Kind, valueOf: (name: string) => string): string[] =>
    count === 0 ? [] : [`    ${key}:`, ...names.map((name) => `      ${name}: ${valueOf(name)}`)];
  return [
    `cluster: test\nengine: { kind: postgres, version: ${VERSION} }\nhosts:`,
    ...HOSTS.map((host, i) => `  ${host}: { address: 127.0.0.1, port: ${firstPort + i} }`),
    'groups:\n  main:\n    storage: local',
    `    members: { n1: { host: h1, role: primary, port: ${firstPort + 20} } }`,
    ...section('roles', () => '{}'),
    ...(kind === 'databases' ? section(kind, (name) => `{ owner: ${name} }`) : []),
    '',
  ].join('\n');
}

const electionsIn = ({ home, name }: TestCluster): number =>
  HOSTS.map((host) => readFileSync(join(agentDir(home, name, host), 'agent.log'), 'utf8'))
    .join('')
    .split('"this agent leads"').length - 1;

/** The processor time of the commands, the agents, their jobs and the server's sessions so far. */
function spent({ agents, groups }: StatusDocument): number {
  const pids = [process.pid, ...[...agents, ...groups[0]!.members].map(({ pid }) => pid!)];
  return pids.reduce((sum, pid) => sum + cpuSecondsWithChildren(pid), 0);
}

async function measure(cluster: TestCluster, kind: Kind, count: number): Promise<Figures> {
  const empty = await cluster.up(manifestOf(cluster.firstPort, kind, 0));
  const uri = await cluster.uri('--member', 'n1');
  const sessions = async (): Promise<number> =>
    Number(
      (
        await runAt(uri, "select sum(sessions) from pg_stat_database where datname ~ '^t\\d'")
      )[0]![0],
    );
  const [elections, began] = [electionsIn(cluster), spent(empty)];
  const file = join(cluster.folder, 'work', 'manifest.yaml');
  await writeFile(file, manifestOf(cluster.firstPort, kind, count));
  const up = await cluster.start(['up', file, '--timeout', '1h'], { timeoutMs: undefined }).ended;
  if (up.code !== 0) throw new Error(`\`up\` has failed: ${up.stderr}`);
  // The primary's agent visits each new database once, for its views.
  let sessionsBefore = -1;
  for (let now = await sessions(); now !== sessionsBefore; now = await sessions()) {
    sessionsBefore = now;
    await sleep(QUIET_MS);
  }
  const upSeconds = spent(empty) - began;
  const costs: number[] = [];
  for (let call = 0; call < STATUS_CALLS; call += 1) {
    const before = spent(empty);
    const status = await cluster.must<{ drift?: unknown; driftAgeMs?: number }>('status');
    costs.push(spent(empty) - before);
    if (status.drift !== undefined || status.driftAgeMs === undefined)
      throw new Error(
        `the roles and databases are not as declared: ${JSON.stringify(status.drift)}`,
      );
  }
  const statusSessions = (await sessions()) - sessionsBefore;
  // An edit makes the leading agent parse the manifest.
  await cluster.must('add', 'database', 'more');
  return {
    elections: electionsIn(cluster) - elections,
    upSeconds: significant(upSeconds),
    statusSeconds: significant(median(costs)!),
    statusSessions,
    agentMegabytes: Math.round(
      Math.max(...empty.agents.map(({ pid }) => residentBytes(pid!))) / 1e6,
    ),
  };
}

async function inNewCluster({ say }: BenchContext, kind: Kind, count: number): Promise<Figures> {
  const cluster = await TestCluster.open();
  const figures = await measure(cluster, kind, count).finally(() => cluster.destroy());
  say(`${count} ${kind}: ${JSON.stringify(figures)}`);
  return figures;
}

export const part: SizePart = async (context) => {
  const comparisons: Comparison[] = [];
  for (const { kind, full, quick } of KINDS) {
    const count = context.quick ? quick : full;
    const small = await inNewCluster(context, kind, count);
    const large = await inNewCluster(context, kind, 10 * count);
    const add = (what: string, key: keyof Figures, goal?: Comparison['goal']): unknown =>
      comparisons.push({
        measure: `${kind}, ${what}`,
        sizes: [count, 10 * count],
        values: [small[key], large[key]],
        ...(goal && { goal }),
      });
    add('elections', 'elections', { text: 'none', met: large.elections === 0 });
    add('up: processor time (s)', 'upSeconds');
    add('status: processor time (s)', 'statusSeconds', {
      text: 'at most twice as much',
      met: large.statusSeconds <= 2 * small.statusSeconds,
    });
    if (kind === 'databases') add('status: sessions in them', 'statusSessions');
    add('largest agent: memory (MB)', 'agentMegabytes');
  }
  return comparisons;
};
