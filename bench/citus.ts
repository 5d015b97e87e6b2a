/**
 * Compares Citus behind a pgorbit coordinator with Citus used directly. Both use the same four
 * servers: `direct` clients connect to the group `gtm`, which is Citus's coordinator node.
 */
import { requireCitus } from '../src/sharding/testing/find-citus.ts';
import { TestShards } from '../src/sharding/testing/test-shards.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { mustRun } from '../test/support/program.ts';
import { BANK, connect, runAt, Transfers } from '../test/support/transfers.ts';
import type { Bench, Row } from './lib/bench.ts';
import { tool } from './lib/pgbench.ts';
import { lineitems, QUERIES, SETTINGS, tables, throughput } from './lib/sharded-load.ts';
import { median, ratio, significant } from './lib/stats.ts';

const WAYS = ['pgorbit', 'direct'] as const;
type Way = (typeof WAYS)[number];

const KEYS = {
  pgbench_accounts: 'aid',
  pgbench_branches: 'bid',
  pgbench_tellers: 'tid',
  pgbench_history: 'aid',
  orders: 'o_orderkey',
  lineitem: 'l_orderkey',
};
const TRANSACTIONS = {
  'select by key': ['-S'],
  'select by key, prepared': ['-S', '-M', 'prepared'],
  'TPC-B': [],
};

export const bench: Bench = {
  summary: 'Citus through a coordinator beside Citus used directly',
  run: async ({ quick, only, say }) => {
    const rounds = Number(only.rounds ?? (quick ? 1 : 5));
    const [scale, orders, sums] = quick ? [2, 40_000, 50] : [10, 300_000, 300];
    const { major } = await requireCitus();
    const shards = await TestShards.start(major, { engine: 'citus', settings: SETTINGS });
    cleanUpWith(() => shards.stop());
    const uris: Record<Way, string> = {
      pgorbit: shards.uri,
      direct: shards.uri.replace(`:${shards.port}/`, `:${shards.primaries.gtm.port}/`),
    };
    say('filling');
    await mustRun(tool('pgbench'), ['-i', '-q', '-s', String(scale), shards.uri]);
    await runAt(
      shards.uri,
      tables(orders),
      ...Object.entries(KEYS).map(
        ([table, key]) => `alter table ${table} distribute by hash (${key})`,
      ),
      `insert into lineitem ${lineitems(orders)}`,
      ...BANK,
      'vacuum analyze',
    );
    const clients = { pgorbit: await connect(uris.pgorbit), direct: await connect(uris.direct) };
    const loads = new Map<string, (way: Way) => Promise<number>>();
    for (const [name, args] of Object.entries(TRANSACTIONS))
      loads.set(name, (way) => throughput(uris[way], args));
    for (const [name, sql] of Object.entries(QUERIES))
      loads.set(name, async (way) => {
        const begun = performance.now();
        await clients[way].query(sql);
        return 1000 / (performance.now() - begun);
      });
    const rows: Row[] = [];
    const ratios: Record<string, number | null> = {};
    for (const [name, measure] of loads) {
      say(name);
      const found: Record<Way, number[]> = { pgorbit: [], direct: [] };
      // The first round warms the caches and Node's compiler.
      for (const way of WAYS) await measure(way);
      for (let round = 0; round < rounds; round += 1)
        for (const way of round % 2 === 0 ? WAYS : WAYS.toReversed())
          found[way].push(await measure(way));
      const [ours, direct] = [median(found.pgorbit), median(found.direct)];
      for (const [i, rate] of found.pgorbit.entries())
        rows.push({
          figure: name,
          round: i + 1,
          pgorbit: significant(rate),
          direct: significant(found.direct[i]!),
        });
      ratios[`${name}: pgorbit / direct`] = ratio(ours, direct);
    }

    say('sums during transfers');
    const transfers = new Transfers([shards.uri], 0);
    try {
      for (let round = 1; round <= rounds; round += 1) {
        const wrong = { pgorbit: 0, direct: 0 };
        for (let i = 0; i < sums; i += 1)
          for (const way of WAYS)
            wrong[way] += (
              await clients[way].query('select from accounts having sum(balance) <> 0')
            ).rows.length;
        rows.push({ figure: `wrong sums of ${sums}`, round, ...wrong });
      }
    } finally {
      await transfers.stop();
    }
    return { rows, ratios };
  },
};
