/**
 * `pgorbit undo ls` beside `pg_waldump --stats` on the same segments, and `pgorbit undo` beside a
 * branch and `pg_dump | psql`. All are timed as whole commands. The search runs with --repo, so that
 * its memory is that of one process. Those who work by hand are told the moment, and needn't remove
 * their branch. `plain` and `bundled` compare a small undo with and without an unrelated database.
 */
import { statfsSync } from 'node:fs';
import { join } from 'node:path';
import type { BackupInfo } from '../src/contract/backups.ts';
import type { MistakeList } from '../src/model/mistake.ts';
import { askMember, targetsIn } from '../test/support/ask.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { mustRun } from '../test/support/program.ts';
import { chosen, roundsOf, type Bench, type BenchContext, type Row } from './lib/bench.ts';
import { needDisk } from './lib/needs.ts';
import { initialise, tool, VERSION } from './lib/pgbench.ts';
import { median, ratio, seconds } from './lib/stats.ts';
import { watched } from './lib/watched.ts';
import { queryAt } from '../test/support/old-servers.ts';

const GB = 1024 ** 3;

/** TPC-B in the server, which writes the same records as pgbench in a fraction of the time. */
const transactions = (count: number): string => `do $$ declare a int; begin
  for i in 1..${count} loop
    a := 1 + floor(random() * 500000);
    update pgbench_accounts set abalance = abalance + 1 where aid = a;
    update pgbench_tellers set tbalance = tbalance + 1 where tid = 1 + a % 50;
    update pgbench_branches set bbalance = bbalance + 1 where bid = 1 + a % 5;
    insert into pgbench_history values (1, 1, a, 1, now());
    commit;
  end loop; end $$`;

/** Three mistakes. */
const BULK = [
  'create table bulk (id int primary key, body text); insert into bulk select i, md5(i::text) from generate_series(1, 100000) i',
  'update bulk set body = reverse(body)',
  'delete from bulk',
  'drop table bulk',
];
const LOADS: Record<string, string[]> = {
  mixed: ['checkpoint', transactions(20_000), ...BULK],
  rows: [transactions(20_000), ...BULK],
};

export const bench: Bench = {
  summary: 'pgorbit undo ls beside pg_waldump, and undo beside a branch and pg_dump',
  run: async (context) => {
    const sizes = context.only.sizes?.split(',').map(Number) ?? (context.quick ? [0.2] : [1, 3]);
    const scale = Number(context.only.scales ?? (context.quick ? 2 : 20));
    await needDisk((2 * Math.max(...sizes) + 2) * GB);
    const rows: Row[] = [];
    const goals: Row[] = [];
    const of = (column: string, where: Row): number | null =>
      median(
        rows
          .filter((row) => Object.entries(where).every(([key, value]) => row[key] === value))
          .map((row) => Number(row[column])),
      );
    const goal = (figure: string, value: number | null, least: number, most: number): unknown =>
      goals.push({ figure, value, goal: least || most, met: value! >= least && value! <= most });
    const steps = [...Object.keys(LOADS), 'table', 'plain', 'bundled'];
    for (const load of chosen(
      context,
      'steps',
      steps,
      context.quick ? ['mixed', 'table'] : steps,
    )) {
      if (load === 'plain' || load === 'bundled') {
        rows.push(...(await inCluster(0, (cluster) => besideAnother(context, cluster, load))));
        for (const [figure, column, most] of [
          ['time', 'total', 1.5],
          ['disk', 'diskBytes', 2],
        ] as const) {
          const [beside, alone] = ['beside', 'alone'].map((way) => of(column, { load, way }));
          goal(`${load}_${figure}_beside_another_database`, ratio(beside!, alone!), 0, most);
        }
        continue;
      }
      if (load === 'table') {
        rows.push(...(await inCluster(scale, (cluster) => bringBack(context, cluster, scale))));
        goal(
          'undo_over_by_hand',
          ratio(of('total', { way: 'undo' }), of('total', { way: 'by hand' })),
          0,
          1.2,
        );
        continue;
      }
      rows.push(...(await inCluster(5, (cluster) => search(context, cluster, load, sizes))));
      const own = (column: string, gb: number): number | null =>
        of(column, { load, gb, way: 'undo ls' });
      for (const gb of sizes)
        goal(
          `${load}_${gb}gb_speed_over_waldump`,
          ratio(of('search', { load, gb, way: 'pg_waldump' }), own('search', gb)),
          0.5,
          Infinity,
        );
      if (sizes.length > 1)
        goal(
          `${load}_memory_growth`,
          ratio(own('peakBytes', sizes.at(-1)!), own('peakBytes', sizes[0]!)),
          0,
          1.1,
        );
    }
    const ratios = Object.fromEntries(goals.map(({ figure, value }) => [figure, value]));
    return { rows, ratios, goals };
  },
};

const repositoryOf = ({ folder }: TestCluster): string => join(folder, 'backups');

/** @param scale of pgbench's tables; 0 for none */
export async function inCluster(
  scale: number,
  work: (cluster: TestCluster) => Promise<Row[]>,
): Promise<Row[]> {
  const cluster = await TestCluster.open();
  try {
    await cluster.up(`cluster: bench
engine: { kind: postgres, version: ${VERSION} }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    archive: ${repositoryOf(cluster)}
    settings: { shared_buffers: 256MB, max_wal_size: 4GB, checkpoint_timeout: 1h, autovacuum: off }
    members: { n1: { host: h1, role: primary, port: ${cluster.firstPort + 20} } }
`);
    if (scale > 0) await initialise(await cluster.uri(), scale);
    return await work(cluster);
  } finally {
    await cluster.destroy();
  }
}

async function search(
  context: BenchContext,
  cluster: TestCluster,
  load: string,
  sizes: readonly number[],
): Promise<Row[]> {
  const { backup, path } = await cluster.must<{ backup: BackupInfo; path: string }>('backup');
  const ask = async (sql: string): Promise<string> => (await askMember(cluster, sql)) ?? '';
  await ask('alter database postgres set synchronous_commit = off');
  const rows: Row[] = [];
  let made = 0;
  for (const gb of sizes) {
    context.say(`${load}: writing WAL up to ${gb} GB`);
    for (
      ;
      Number(await ask(`select pg_current_wal_lsn() - '${backup.startLsn}'`)) < gb * GB;
      made += 3
    )
      for (const statement of LOADS[load]!) await ask(statement);
    const end = await ask('select pg_switch_wal()');
    // It waits for the archive, and fills the cache.
    await cluster.must('undo', 'ls');
    await mustRun('sync', ['-f', cluster.folder]);
    for (const round of roundsOf(context, 3)) {
      const own = await watched(cluster, ['undo', 'ls', '--json', '--repo', repositoryOf(cluster)]);
      const { length } = (JSON.parse(own.stdout) as MistakeList).mistakes;
      if (length !== made) throw new Error(`${length} of ${made} mistakes were listed`);
      const peer = await mustRun(tool('pg_waldump'), [
        '--stats',
        '-p',
        join(path, '../../wal'),
        '-s',
        backup.startLsn,
        '-e',
        end,
      ]);
      rows.push(
        { round, load, gb, way: 'undo ls', search: seconds(own.ms), peakBytes: own.peak },
        { round, load, gb, way: 'pg_waldump', search: seconds(peer.ms) },
      );
      context.say(JSON.stringify(rows.slice(-2)));
    }
  }
  return rows;
}

async function bringBack(
  context: BenchContext,
  cluster: TestCluster,
  scale: number,
): Promise<Row[]> {
  await cluster.must('backup');
  await askMember(cluster, 'update pgbench_accounts set abalance = 1 where aid % 10 = 0');
  await askMember(cluster, 'drop table pgbench_accounts');
  const { id, before } = (await cluster.must<MistakeList>('undo', 'ls')).mistakes[0]!;
  const uri = await cluster.uri();
  const ways = Object.entries({
    undo: () => cluster.must('undo', id, '--yes'),
    'by hand': async () => {
      await cluster.must('branch', 'create', 'rescue', '--at', before);
      const branch = await cluster.must<{ uri: string }>('branch', 'uri', 'rescue');
      const pipe = `${tool('pg_dump')} -t pgbench_accounts "$0" | ${tool('psql')} -qX -v ON_ERROR_STOP=1 "$1"`;
      await mustRun('sh', ['-c', pipe, branch.uri, uri]);
    },
  });
  const rows: Row[] = [];
  for (const round of roundsOf(context, 3))
    for (const [way, work] of round % 2 === 1 ? ways : ways.toReversed()) {
      await askMember(cluster, 'checkpoint');
      await mustRun('sync', ['-f', cluster.folder]);
      const started = performance.now();
      await work();
      rows.push({ round, way, total: seconds(performance.now() - started) });
      context.say(JSON.stringify(rows.at(-1)));
      const back = await askMember(
        cluster,
        "select count(*) || ' ' || sum(abalance) from pgbench_accounts",
      );
      if (back !== `${scale * 100_000} ${scale * 10_000}`)
        throw new Error(`the table is back with ${back}`);
      await askMember(cluster, 'drop table pgbench_accounts');
      if (way !== 'undo') await cluster.must('branch', 'rm', 'rescue');
    }
  return rows;
}

/** Merges 2,000 deleted rows back. The disk is the most that the file system has lost meanwhile. */
async function besideAnother(
  context: BenchContext,
  cluster: TestCluster,
  load: string,
): Promise<Row[]> {
  await askMember(cluster, 'create database shop');
  const shop = { ...(await targetsIn(cluster))[0]!, database: 'shop' };
  await queryAt(
    shop,
    'create table orders (id int primary key); insert into orders select generate_series(1, 3000)',
  );
  const free = (): number => {
    const { bfree, bsize } = statfsSync(cluster.folder);
    return bfree * bsize;
  };
  const rows: Row[] = [];
  for (const way of ['alone', 'beside']) {
    if (way === 'beside') {
      await askMember(cluster, 'create database other');
      await initialise(await cluster.uri('--db', 'other'), context.quick ? 10 : 137);
    }
    await cluster.must('backup', ...(load === 'bundled' ? ['--compress', 'zstd'] : []));
    for (const round of roundsOf(context, 3)) {
      await queryAt(shop, 'delete from orders where id > 1000');
      const { id } = (await cluster.must<MistakeList>('undo', 'ls')).mistakes[0]!;
      await mustRun('sync', ['-f', cluster.folder]);
      const [before, started] = [free(), performance.now()];
      let least = before;
      const watch = setInterval(() => (least = Math.min(least, free())), 20);
      await cluster.must('undo', id, '--merge', '--yes').finally(() => clearInterval(watch));
      rows.push({
        round,
        load,
        way,
        total: seconds(performance.now() - started),
        diskBytes: before - least,
      });
      context.say(JSON.stringify(rows.at(-1)));
      const { length } = await queryAt(shop, 'table orders');
      if (length !== 3000) throw new Error(`the table has ${length} rows`);
    }
  }
  return rows;
}
