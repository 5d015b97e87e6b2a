/**
 * The step `delta` of backup.ts. A tenth of 100 equal tables is changed after the backups, and the
 * server goes back to the end of a backup. The time runs from the shutdown until the restored server
 * accepts writes. pgorbit's is that of the whole command, without the verification before the shutdown.
 */
import { join } from 'node:path';
import { askMember } from '../test/support/ask.ts';
import type { TestCluster } from '../test/support/cluster.ts';
import { mustRun } from '../test/support/program.ts';
import { type BenchContext, roundsOf, type Row } from './lib/bench.ts';
import { JOBS, openPgBackRest, type PgBackRest } from './lib/pgbackrest.ts';
import { needDisk } from './lib/needs.ts';
import { tool } from './lib/pgbench.ts';
import { median, ratio, seconds } from './lib/stats.ts';

export interface Goal {
  figure: string;
  value: number | null;
  most: number;
}

const TABLES = 100;
/** Eight of these rows fill a page. */
const ROW_BYTES = 1024;
const MOST = 1.2;

const forTables = (step: number, statement: string): string =>
  `do $$ begin for i in 1..${TABLES} by ${step} loop execute format($s$${statement}$s$, i); commit; end loop; end $$`;
const CHANGE = forTables(10, 'update t%s set n = -n where n %% 100 = 0');
const CHANGED = 'select count(*) from t1 where n < 0';

/** In GB. The small one shows the time that pgorbit needs at any size. */
export const deltaSizes = ({ only, quick }: BenchContext): number[] =>
  (only.sizes ?? (quick ? '0.1' : '0.5,4')).split(',').map(Number);

export async function measureDelta(
  context: BenchContext,
  gb: number,
  cluster: TestCluster,
): Promise<Row[]> {
  const bytes = gb * 1024 ** 3;
  await needDisk(4 * bytes);
  context.say('delta: creating the tables');
  const rows = Math.round(bytes / TABLES / ROW_BYTES);
  const create = `create table t%s as select n, repeat(md5(n::text), 30) from generate_series(1, ${rows}) n`;
  const input = `${forTables(1, create)}; vacuum freeze;`;
  await mustRun(tool('psql'), ['-qX', '-v', 'ON_ERROR_STOP=1', await cluster.uri()], { input });

  const [repo, key] = [join(cluster.folder, 'pgorbit'), join(cluster.folder, 'key')];
  const common = ['--repo', repo, '--key-file', key, '--jobs', JOBS];
  await cluster.must('backup', '--compress', 'zstd:3', ...common);
  // pgBackRest gets a copy of its own, whose files have the same history as those of the cluster.
  const other = await openPgBackRest(cluster);
  await other.backUp();
  const ownWal = join(other.work, 'wal');
  await mustRun('cp', ['-a', join(other.source, 'pg_wal'), ownWal]);
  await other.restore(ownWal);
  const ways = {
    pgorbit: () => byPgorbit(cluster, common),
    pgBackRest: () => byPgBackRest(other, ownWal),
  };
  const results: Row[] = [];
  try {
    for (const round of roundsOf(context, 3)) {
      const order = Object.entries(ways);
      for (const [way, measure] of round % 2 === 1 ? order : order.toReversed()) {
        results.push({ data: 'delta', gb, round, way, ...(await measure()) });
        context.say(JSON.stringify(results.at(-1)));
      }
    }
  } finally {
    await other.stop('immediate');
  }
  return results;
}

/** Changes the tables, restores them, and checks that. */
async function afterChange(
  ask: (sql: string) => Promise<string | null>,
  restore: () => Promise<number>,
): Promise<number> {
  await ask(CHANGE);
  await ask('checkpoint');
  await mustRun('sync', []);
  const changed = await ask(CHANGED);
  const ms = await restore();
  if (changed === '0' || (await ask(CHANGED)) !== '0') throw new Error('nothing was restored');
  return ms;
}

async function byPgorbit(cluster: TestCluster, common: string[]): Promise<Row> {
  const ms = await afterChange(
    (sql) => askMember(cluster, sql),
    async () => {
      const started = performance.now();
      await cluster.must('restore', '--in-place', '--delta', '--at', 'end', '--yes', ...common);
      return performance.now() - started;
    },
  );
  const events = await cluster.events();
  const timeOf = (kind: string): number =>
    Date.parse(events.findLast((event) => event.kind === kind)!.time);
  const verifyMs = timeOf('restore-verified') - timeOf('restore-prepare');
  return { deltaS: seconds(ms - verifyMs), verifyS: seconds(verifyMs) };
}

async function byPgBackRest(other: PgBackRest, wal: string): Promise<Row> {
  const ms = await afterChange(other.ask, async () => {
    const started = performance.now();
    await other.stop('fast');
    await other.restore(wal, '--delta');
    return performance.now() - started;
  });
  return { deltaS: seconds(ms), verifyS: null };
}

export const deltaGoals = (rows: Row[]): Goal[] =>
  [...new Set(rows.map((row) => Number(row['gb'])))].map((gb) => {
    const of = (way: string): number | null =>
      median(
        rows.flatMap((row) =>
          row['gb'] === gb && row['way'] === way ? Number(row['deltaS']) : [],
        ),
      );
    const figure = `delta of ${gb} GB: deltaS, pgorbit / pgBackRest`;
    return { figure, value: ratio(of('pgorbit'), of('pgBackRest')), most: MOST };
  });
