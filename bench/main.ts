/**
 * Runs one benchmark: `npm run bench -- NAME [--json] [--quick] [--scales 10,100] [--fs btrfs,xfs]
 * [--rounds N] [--groups shared,quorum] [--receivers standby,standby_tls]
 * [--steps switchover] [--volumes local,network] [--sizes 1,10]`.
 */
import { parseArgs } from 'node:util';
import { ensureBuilt } from '../test/support/built.ts';
import { cleanUpAll } from '../test/support/cleanup.ts';
import type { Bench, BenchDocument } from './lib/bench.ts';
import { machineFacts } from './lib/machine.ts';
import { renderRows } from './lib/table.ts';

const BENCHES: Record<string, () => Promise<{ bench: Bench }>> = {
  adopt: () => import('./adopt.ts'),
  attach: () => import('./attach.ts'),
  backup: () => import('./backup.ts'),
  basebackup: () => import('./basebackup.ts'),
  branch: () => import('./branch.ts'),
  space: () => import('./space.ts'),
  failover: () => import('./failover.ts'),
  monitoring: () => import('./monitoring.ts'),
  commit: () => import('./commit.ts'),
  up: () => import('./up.ts'),
  upgrade: () => import('./upgrade.ts'),
  scale: () => import('./scale.ts'),
  router: () => import('./router.ts'),
  'router-failover': () => import('./router-failover.ts'),
  citus: () => import('./citus.ts'),
  sharding: () => import('./sharding.ts'),
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    json: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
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

// pgorbit enables TLS on loopback addresses for PostgreSQL 15. libpq would use it, while pgorbit's
// own clients do not, which would distort comparisons.
process.env['PGSSLMODE'] = 'disable';

process.exitCode = await main();

async function main(): Promise<number> {
  const [name = ''] = positionals;
  const load = BENCHES[name];
  if (load === undefined || positionals.length > 1) {
    console.error(
      `usage: npm run bench -- NAME [--json] [--quick] [--scales N,N] [--fs btrfs,xfs] [--rounds N] [--groups shared,quorum] [--receivers standby,standby_tls] [--steps switchover] [--volumes local,network] [--sizes GB,GB]\nNAME is one of: ${Object.keys(BENCHES).join(', ')}`,
    );
    return 2;
  }
  await ensureBuilt();
  const { bench } = await load();
  const started = performance.now();
  const say = (text: string): void =>
    console.error(`${((performance.now() - started) / 1000).toFixed(1).padStart(7)} s  ${text}`);
  const machine = machineFacts();
  say(`${name}: ${bench.summary}`);
  try {
    const { json: _, quick, ...only } = values;
    const result = await bench.run({ quick, only, say });
    const document: BenchDocument = { bench: name, machine, ...result };
    if (values.json) console.log(JSON.stringify(document, null, 2));
    else
      console.log(
        `${renderRows(result.rows)}\n${result.goals === undefined ? '' : `${renderRows(result.goals)}\n`}${renderRows(Object.entries(result.ratios).map(([figure, value]) => ({ figure, value })))}`,
      );
    return 0;
  } catch (error) {
    console.error(error instanceof Error ? error.stack : error);
    return 1;
  } finally {
    await cleanUpAll();
    say('done');
  }
}
