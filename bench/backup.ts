/**
 * Backs up and restores one idle server with pgorbit and with pgBackRest in turn: zstd at level 3,
 * encrypted, bundled, with two threads or processes, to a folder. A restore ends when the restored
 * server accepts writes. pgBackRest stores no WAL here, and takes it from the source's pg_wal.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { askMember } from '../test/support/ask.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { mustRun } from '../test/support/program.ts';
import { deltaGoals, deltaSizes, type Goal, measureDelta } from './delta-restore.ts';
import { JOBS, openPgBackRest } from './lib/pgbackrest.ts';
import type { Bench, BenchContext, Row } from './lib/bench.ts';
import { dataBytes, initialise, tool, VERSION } from './lib/pgbench.ts';
import { median, ratio, seconds } from './lib/stats.ts';
import { needDisk, needProgram } from './lib/needs.ts';
import { watched } from './lib/watched.ts';

const MB = 1024 ** 2;
const WAL = 4096 * MB;

interface Data {
  name: string;
  bytes: number;
  fill: (cluster: TestCluster) => Promise<unknown>;
}

const pgbench = (scale: number): Data => ({
  name: 'pgbench',
  bytes: dataBytes(scale),
  fill: async (cluster) => initialise(await cluster.uri(), scale),
});

/** pgbench's tables shrink to a twentieth. These rows shrink to a third, as real ones do. */
const dense = (rows: number): Data => ({
  name: 'dense',
  bytes: rows * 120,
  fill: (cluster) =>
    psql(
      cluster,
      `create table dense as select n, md5(n::text), now() + random() * interval '9 days' as time,
         (random() * 1e6)::numeric(12, 2) as price, repeat('some words here ', (random() * 4)::int)
       from generate_series(1, ${rows}) n; vacuum freeze dense;`,
    ),
});

const tables = (name: string, count: number): Data => ({
  name,
  bytes: count * 40_000,
  fill: (cluster) =>
    psql(
      cluster,
      `set synchronous_commit = off;
       do $$ begin for i in 1..${count} loop
         execute format('create table t%s (id int primary key, name varchar(40));
           insert into t%1$s select n, md5((n + %1$s * 20)::text) from generate_series(1, 20) n', i);
         if i % 200 = 0 then commit; end if;
       end loop; end $$; vacuum freeze;`,
    ),
});

const psql = async (cluster: TestCluster, input: string): Promise<unknown> =>
  mustRun(tool('psql'), ['-qX', '-v', 'ON_ERROR_STOP=1', await cluster.uri()], { input });

export const bench: Bench = {
  summary: 'pgorbit backup and restore beside pgBackRest, compressed and encrypted',
  async run(context) {
    await needProgram('pgbackrest', ['version'], 'pgbackrest');
    const { quick, only } = context;
    const all = quick
      ? [pgbench(5), tables('tables', 500)]
      : [
          pgbench(Number(only.scales ?? 400)),
          dense(8_000_000),
          tables('tenth', 5_000),
          tables('tables', 50_000),
        ];
    const rows: Row[] = [];
    const isWanted = (step: string): boolean => only.steps?.split(',').includes(step) ?? true;
    for (const data of all.filter(({ name }) => isWanted(name))) {
      await needDisk(3 * data.bytes + WAL);
      rows.push(...(await inCluster((cluster) => measure(context, data, cluster))));
    }
    const deltas: Row[] = [];
    for (const gb of isWanted('delta') ? deltaSizes(context) : [])
      deltas.push(...(await inCluster((cluster) => measureDelta(context, gb, cluster))));
    const goals = [...(rows.length === 0 ? [] : goalsOf(rows)), ...deltaGoals(deltas)];
    return {
      rows: [...rows, ...deltas],
      ratios: Object.fromEntries(goals.map(({ figure, value }) => [figure, value])),
      goals: goals.map((goal) => ({
        ...goal,
        met: goal.value === null ? null : goal.value <= goal.most,
      })),
    };
  },
};

interface Measured {
  backupMs: number;
  restoreMs: number;
  repository: string;
  /** The most resident memory of the command. */
  peaks?: { backup: number; restore: number };
}

async function inCluster(work: (cluster: TestCluster) => Promise<Row[]>): Promise<Row[]> {
  const cluster = await TestCluster.open();
  try {
    const { firstPort: port } = cluster;
    await cluster.up(`cluster: bench
engine: { kind: postgres, version: ${VERSION} }
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    settings: { shared_buffers: 256MB, wal_keep_size: 64MB, autovacuum: off }
    members: { n1: { host: h1, role: primary, port: ${port + 20} } }
`);
    await cluster.must('backup', 'keygen', join(cluster.folder, 'key'));
    return await work(cluster);
  } finally {
    await cluster.destroy();
  }
}

async function measure(context: BenchContext, data: Data, cluster: TestCluster): Promise<Row[]> {
  context.say(`${data.name}: creating the tables`);
  await data.fill(cluster);
  const size = await askMember(cluster, 'select sum(pg_database_size(oid)) from pg_database');
  const rows: Row[] = [];
  const rounds = Number(context.only.rounds ?? (context.quick ? 1 : 3));
  for (let round = 1; round <= rounds; round += 1)
    for (const way of round % 2 === 1 ? [pgBackRest, pgorbit] : [pgorbit, pgBackRest]) {
      await askMember(cluster, 'checkpoint');
      await mustRun('sync', ['-f', cluster.folder]);
      const { backupMs, restoreMs, repository, peaks } = await way(cluster);
      const stored = Number.parseInt((await mustRun('du', ['-sb', repository])).stdout, 10);
      await rm(repository, { recursive: true });
      rows.push({
        data: data.name,
        dataMB: Math.round(Number(size) / MB),
        round,
        way: way.name,
        backupS: seconds(backupMs),
        restoreS: seconds(restoreMs),
        repositoryMB: Math.round((10 * stored) / MB) / 10,
        backupPeakMB: peaks === undefined ? null : Math.round(peaks.backup / MB),
        restorePeakMB: peaks === undefined ? null : Math.round(peaks.restore / MB),
      });
      context.say(JSON.stringify(rows.at(-1)));
    }
  return rows;
}

async function pgorbit(cluster: TestCluster): Promise<Measured> {
  const repository = join(cluster.folder, 'pgorbit');
  const common = ['--key-file', join(cluster.folder, 'key'), '--jobs', JOBS];
  const backup = await watched(cluster, [
    'backup',
    '--repo',
    repository,
    '--compress',
    'zstd:3',
    ...common,
  ]);
  const restore = await watched(cluster, [
    'restore',
    '--repo',
    repository,
    '--as',
    'restored',
    ...common,
  ]);
  await cluster.must('destroy', '--cluster', 'restored', '--yes');
  const peaks = { backup: backup.peak, restore: restore.peak };
  return { backupMs: backup.ms, restoreMs: restore.ms, repository, peaks };
}

async function pgBackRest(cluster: TestCluster): Promise<Measured> {
  const { repository, work, source, backUp, restore, stop } = await openPgBackRest(cluster);
  const backupMs = await backUp();
  const started = performance.now();
  await restore(join(source, 'pg_wal'));
  const restoreMs = performance.now() - started;
  await stop('immediate');
  await rm(work, { recursive: true });
  return { backupMs, restoreMs, repository };
}

function goalsOf(rows: Row[]): Goal[] {
  const of = (data: string, way: string, figure: string): number | null =>
    median(
      rows.flatMap((row) =>
        row['data'] === data && row['way'] === way ? [Number(row[figure])] : [],
      ),
    );
  const goals: Goal[] = [];
  for (const data of new Set(rows.map((row) => String(row['data']))))
    for (const [figure, most] of [
      ['backupS', 1],
      ['restoreS', 1],
      ['repositoryMB', 1.1],
    ] as const)
      goals.push({
        figure: `${data}: ${figure}, pgorbit / pgBackRest`,
        value: ratio(of(data, 'pgorbit', figure), of(data, 'pgBackRest', figure)),
        most,
      });
  for (const figure of ['backupPeakMB', 'restorePeakMB'])
    goals.push({
      figure: `${figure} with ten times the tables`,
      value: ratio(of('tables', 'pgorbit', figure), of('tenth', 'pgorbit', figure)),
      most: 2,
    });
  return goals;
}
