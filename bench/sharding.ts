/**
 * Compares a sharded cluster of three datanodes with one plain server of the same version and
 * settings. Both run on one machine, so the datanodes share its cores.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { TestShards } from '../src/sharding/testing/test-shards.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { mustRun } from '../test/support/program.ts';
import type { Bench, Row } from './lib/bench.ts';
import { tool, VERSION } from './lib/pgbench.ts';
import { lineitems, QUERIES, SETTINGS, tables, throughput } from './lib/sharded-load.ts';
import { median, ratio, significant } from './lib/stats.ts';

const COLUMNS = ['single', 'cluster', 'eventual'] as const;
/** `eventual` is the same cluster, through a coordinator with `consistency: eventual`. */
type Name = (typeof COLUMNS)[number];

const TRANSACTIONS: [load: string, args: string[], names: readonly Name[]][] = [
  ['select by key', ['-S'], ['single', 'cluster']],
  ['select by key, prepared', ['-S', '-M', 'prepared'], ['single', 'cluster']],
  ['TPC-B', [], COLUMNS],
];

/** Each of pgbench's clients has its own row, so none would wait for another on one server. */
const OWN_ROW = 'update stock set quantity = quantity + 1 where id = :client_id;\n';

export const bench: Bench = {
  summary: 'a sharded cluster beside one server',
  run: async ({ quick, only, say }) => {
    const rounds = Number(only.rounds ?? (quick ? 1 : 5));
    const [scale, orders] = quick ? [2, 40_000] : [10, 300_000];
    const [shards, single] = await Promise.all([
      // With `isShared`, the coordinator takes locks on the gtm as if there were other
      // coordinators.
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
    const script = join(single.dir, 'own-row.sql');
    await writeFile(script, OWN_ROW);
    const loads: typeof TRANSACTIONS = [
      ...TRANSACTIONS,
      ['update of a replicated table', ['-f', script], both],
    ];
    for (const name of both) {
      say(`filling: ${name}`);
      const fill = (): Promise<unknown> =>
        mustRun(tool('pgbench'), ['-i', '-q', '-s', String(scale), uris[name]]);
      await timed('pgbench -i, rows', name, fill, scale * 100_000);
      await clients[name].query(tables(orders));
      await clients[name].query(`create table stock (id int primary key, quantity int)
        ${name === 'cluster' ? 'distribute by replication' : ''};
        insert into stock select i, 0 from generate_series(0, 999) i`);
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
      for (const [load, args, names] of loads)
        for (const name of round % 2 === 0 ? names : names.toReversed())
          note(load, name, await throughput(uris[name], args));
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
