/** Runs one benchmark, or all that docs/benchmarks.md shows. */
import { parseArgs } from 'node:util';
import { ensureBuilt } from '../test/support/built.ts';
import { cleanUpAll } from '../test/support/cleanup.ts';
import type { Bench, BenchDocument } from './lib/bench.ts';
import { machineFacts } from './lib/machine.ts';
import { renderRows } from './lib/table.ts';
import { FAILED, runApart } from './lib/apart.ts';
import { all } from './page/all.ts';
import { LEAST_ROUNDS } from './page/render.ts';
import { SECTIONS } from './page/sections.ts';
import { PgorbitError } from '../src/system/errors.ts';

const BENCHES: Record<string, () => Promise<{ bench: Bench }>> = {
  adopt: () => import('./adopt.ts'),
  ageing: () => import('./ageing.ts'),
  attach: () => import('./attach.ts'),
  backup: () => import('./backup.ts'),
  basebackup: () => import('./basebackup.ts'),
  branch: () => import('./branch.ts'),
  ceph: () => import('./ceph.ts'),
  space: () => import('./space.ts'),
  stack: () => import('./stack.ts'),
  failover: () => import('./failover.ts'),
  habits: () => import('./habits.ts'),
  monitoring: () => import('./monitoring.ts'),
  commit: () => import('./commit.ts'),
  quorum: () => import('./quorum.ts'),
  undo: () => import('./undo.ts'),
  merge: () => import('./merge.ts'),
  up: () => import('./up.ts'),
  upgrade: () => import('./upgrade.ts'),
  scale: () => import('./scale.ts'),
  'scale-out': () => import('./scale-out.ts'),
  size: () => import('./size.ts'),
  router: () => import('./router.ts'),
  'router-failover': () => import('./router-failover.ts'),
  citus: () => import('./citus.ts'),
  sharding: () => import('./sharding.ts'),
  volume: () => import('./volume.ts'),
  sharing: () => import('./sharing.ts'),
  top: () => import('./top.ts'),
};

const USAGE = `usage: npm run bench -- NAME [--json] [--quick] [--rounds N] [--release COMMIT]
         [--scales N,N] [--sizes GB,GB] [--fs btrfs,xfs] [--volumes local,network]
         [--groups shared,quorum] [--receivers standby,standby_tls] [--steps switchover]
       npm run bench -- all [TABLE...] [--continue] [--saved] [--quick] [--rounds N] [--release COMMIT]

"all" writes the tables of docs/benchmarks.md, which need at least ${LEAST_ROUNDS} rounds unless they are long.
With --quick or --release, it only prints them.

  --quick     uses small sizes, and one round
  --release   measures the pgorbit of that commit with the present benchmarks
  --continue  does not repeat what this machine has measured with the same committed sources
  --saved     measures nothing, and uses the last results in .cache/bench

NAME is one of: ${Object.keys(BENCHES).join(', ')}
TABLE is one of: ${Object.keys(SECTIONS).join(', ')}`;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    json: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    continue: { type: 'boolean', default: false },
    saved: { type: 'boolean', default: false },
    release: { type: 'string' },
    scales: { type: 'string' },
    sizes: { type: 'string' },
    fs: { type: 'string' },
    volumes: { type: 'string' },
    rounds: { type: 'string' },
    groups: { type: 'string' },
    receivers: { type: 'string' },
    steps: { type: 'string' },
  },
});

const { json, quick, release, continue: continues, saved, ...only } = values;

// pgorbit enables TLS on loopback addresses for PostgreSQL 15. libpq would use it, while pgorbit's
// own clients do not, which would distort comparisons.
process.env['PGSSLMODE'] = 'disable';

// With this variable, Node parses all certificate authorities at each start of a command.
delete process.env['NODE_EXTRA_CA_CERTS'];

process.exitCode = await main();

async function main(): Promise<number> {
  const [name = '', ...tables] = positionals;
  if (!isValid(name, tables)) {
    console.error(USAGE);
    return 2;
  }
  if (name === 'all') return all(tables, values);
  try {
    const args = Object.entries(only).map(([option, value]) => `--${option}=${value}`);
    if (quick) args.push('--quick');
    print(await (release === undefined ? run(name) : runApart([name, ...args], release)));
    return 0;
  } catch (error) {
    console.error(error);
    const hint = error instanceof PgorbitError && error.hint ? ` (${error.hint})` : '';
    console.error(`${FAILED}${(error as Error).message}${hint}`);
    return 1;
  } finally {
    await cleanUpAll();
  }
}

function isValid(name: string, tables: readonly string[]): boolean {
  const least = name === 'all' && !quick && release === undefined ? LEAST_ROUNDS : 1;
  const rounds = Number(only.rounds ?? least);
  if (!Number.isInteger(rounds) || rounds < least) return false;
  if (name !== 'all') return name in BENCHES && tables.length === 0 && !continues && !saved;
  const hasOtherOptions = json || Object.keys(only).some((option) => option !== 'rounds');
  return !hasOtherOptions && tables.every((table) => table in SECTIONS);
}

async function run(name: string): Promise<BenchDocument> {
  await ensureBuilt();
  const { bench } = await BENCHES[name]!();
  const started = performance.now();
  const say = (text: string): void =>
    console.error(`${((performance.now() - started) / 1000).toFixed(1).padStart(7)} s  ${text}`);
  const machine = machineFacts();
  say(`${name}: ${bench.summary}`);
  const result = await bench.run({ quick, only, say });
  say('done');
  return { bench: name, machine, ...result };
}

function print(document: BenchDocument): void {
  const { rows, goals = [], ratios } = document;
  const figures = Object.entries(ratios).map(([figure, value]) => ({ figure, value }));
  const tables = [rows, goals, figures].filter((table) => table.length > 0);
  console.log(json ? JSON.stringify(document, null, 2) : tables.map(renderRows).join('\n'));
}
