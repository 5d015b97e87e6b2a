/**
 * A sharded cluster of three datanodes beside one plain server of the same version, with the same
 * settings. Both are on one machine, so the datanodes share its cores.
 */
import { join } from 'node:path';
import { TestShards } from '../src/sharding/testing/test-shards.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { PgorbitError } from '../src/system/errors.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { mustRun } from '../test/support/program.ts';
import type { Bench, Row } from './lib/bench.ts';
import { tool, VERSION } from './lib/pgbench.ts';
import { median, ratio, significant } from './lib/stats.ts';

const SETTINGS = {
  max_connections: 100,
  shared_buffers: '256MB',
  max_wal_size: '2GB',
  fsync: 'off',
  jit: 'off',
  max_parallel_workers_per_gather: 0,
};
const CLIENTS = 8;

const tables = (orders: number): string => `
create table orders (o_orderkey int primary key, o_orderpriority text, o_orderdate date);
create table lineitem (l_orderkey int, l_linenumber int, l_quantity numeric, l_extendedprice numeric,
  l_discount numeric, l_tax numeric, l_returnflag text, l_linestatus text, l_shipdate date,
  l_shipmode text, primary key (l_orderkey, l_linenumber));
insert into orders select i, (i % 5) || '-PRIORITY', date '1992-01-01' + i % 2400 from generate_series(1, ${orders}) i`;
const lineitems = (orders: number): string => `
select i, n, 1 + (i * n) % 50, 900 + (i * 7 + n) % 90000, ((i + n) % 11) * 0.01, (i % 9) * 0.01,
     substr('ANR', 1 + i % 3, 1), substr('OF', 1 + n % 2, 1), date '1992-01-02' + (i + n) % 2500,
     (array['AIR', 'MAIL', 'SHIP', 'RAIL'])[1 + (i + n) % 4]
   from generate_series(1, ${orders}) i, generate_series(1, 4) n`;

/** After the queries of TPC-H with these numbers. */
const QUERIES: Record<string, string> = {
  Q1: `select l_returnflag, l_linestatus, sum(l_quantity), sum(l_extendedprice * (1 - l_discount) * (1 + l_tax)),
    avg(l_quantity), avg(l_extendedprice), avg(l_discount), count(*) from lineitem
    where l_shipdate <= date '1998-09-02' group by 1, 2 order by 1, 2`,
  Q6: `select sum(l_extendedprice * l_discount) from lineitem where l_shipdate >= date '1994-01-01'
    and l_shipdate < date '1995-01-01' and l_discount between 0.05 and 0.07 and l_quantity < 24`,
  Q12: `select l_shipmode, count(*) filter (where o_orderpriority = '1-PRIORITY') from orders
    join lineitem on l_orderkey = o_orderkey where l_shipmode in ('MAIL', 'SHIP') group by 1 order by 1`,
  Q3: `select l_orderkey, sum(l_extendedprice * (1 - l_discount)), o_orderdate from orders
    join lineitem on l_orderkey = o_orderkey where o_orderdate < date '1995-03-15' and l_shipdate > date '1995-03-15'
    group by 1, 3 order by 2 desc, 3 limit 10`,
};

const COLUMNS = ['single', 'cluster', 'eventual'] as const;
/** `eventual` is the same cluster, through a coordinator with `consistency: eventual`. */
type Name = (typeof COLUMNS)[number];

const TRANSACTIONS: [load: string, args: string[], names: readonly Name[]][] = [
  ['select by key', ['-S'], ['single', 'cluster']],
  ['select by key, prepared', ['-S', '-M', 'prepared'], ['single', 'cluster']],
  ['TPC-B', [], COLUMNS],
];

export const bench: Bench = {
  summary: 'a sharded cluster beside one server',
  run: async ({ quick, only, say }) => {
    const rounds = Number(only.rounds ?? (quick ? 1 : 5));
    const [scale, orders] = quick ? [2, 40_000] : [10, 300_000];
    const [shards, single] = await Promise.all([
      // The barrier then takes its lock on the gtm, as it does beside other coordinators.
      TestShards.start(VERSION, { settings: SETTINGS, isShared: true }),
      TestPostgres.create(VERSION, { settings: SETTINGS }),
    ]);
    cleanUpWith(async () => {
      await shards.stop();
      await single.destroy();
    });
    const eventual = await shards.addCoordinator({ isEventual: true });
    const uris: Record<Name, string> = {
      single: `postgresql://postgres@127.0.0.1:${single.port}/postgres`,
      cluster: shards.uri,
      eventual: shards.uri.replace(`:${shards.port}/`, `:${eventual}/`),
    };
    const clients = { cluster: await shards.connect(), single: await single.connect() };
    const both = ['single', 'cluster'] as const;
    const found = new Map<string, Record<Name, number[]>>();
    const note = (load: string, name: Name, perSecond: number): void => {
      const values = found.get(load) ?? { cluster: [], single: [], eventual: [] };
      values[name].push(perSecond);
      found.set(load, values);
    };
    const timed = async (
      load: string,
      name: Name,
      work: () => Promise<unknown>,
      count = 1,
    ): Promise<void> => {
      const begun = performance.now();
      await work();
      note(load, name, (count * 1000) / (performance.now() - begun));
    };
    const file = join(single.dir, 'lineitem');
    await clients.single.query(`copy (${lineitems(orders)}) to '${file}'`);
    for (const name of both) {
      say(`filling: ${name}`);
      const fill = (): Promise<unknown> =>
        mustRun(tool('pgbench'), ['-i', '-q', '-s', String(scale), uris[name]]);
      await timed('pgbench -i, rows', name, fill, scale * 100_000);
      await clients[name].query(tables(orders));
    }
    for (let round = 0; round < Math.min(rounds, 3); round += 1)
      for (const name of both) {
        await clients[name].query('truncate lineitem');
        const args = ['-X', '-c', `\\copy lineitem from ${file}`, uris[name]];
        await timed('COPY, rows', name, () => mustRun(tool('psql'), args), orders * 4);
      }
    for (const name of both) await clients[name].query('vacuum analyze');
    for (let round = 0; round < rounds; round += 1) {
      say(`round ${round + 1}`);
      for (const [load, args, names] of TRANSACTIONS)
        for (const name of round % 2 === 0 ? names : names.toReversed()) {
          const options = ['-n', '--time=2', `--client=${CLIENTS}`, ...args, uris[name]];
          // In this session, pgbench would share one scheduling group with the coordinator.
          const { stdout } = await mustRun('setsid', ['--wait', tool('pgbench'), ...options]);
          const tps = Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]);
          if (!(tps > 0)) throw new PgorbitError('operation-failed', `pgbench failed on ${name}`);
          note(load, name, tps);
        }
      for (const [query, sql] of Object.entries(QUERIES))
        for (const name of [...both, ...both])
          await timed(query, name, () => clients[name].query(sql));
    }
    const rows: Row[] = [];
    const ratios: Record<string, number | null> = {};
    for (const [load, values] of found) {
      const [cluster, plain] = [median(values.cluster), median(values.single)];
      rows.push({ 'a second': load, cluster: significant(cluster), single: significant(plain) });
      ratios[`${load}: cluster / single`] = ratio(cluster, plain);
      if (values.eventual.length > 0)
        ratios[`${load}: consistent / eventual`] = ratio(cluster, median(values.eventual));
    }
    return { rows, ratios };
  },
};
