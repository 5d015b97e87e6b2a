/**
 * Compares a sharded cluster of three datanodes with one plain server of the same version and
 * settings. All run on one machine, so the datanodes share its cores.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Client } from 'pg';
import { TestShards } from '../src/sharding/testing/test-shards.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { ROOT } from '../test/support/built.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { mustRun } from '../test/support/program.ts';
import { buildRelease } from '../test/support/releases.ts';
import {
  chosen,
  roundsOf,
  type Bench,
  type BenchContext,
  type BenchResult,
  type Row,
} from './lib/bench.ts';
import { migrate } from './lib/migration.ts';
import { initialise, tool, VERSION } from './lib/pgbench.ts';
import { lineitems, QUERIES, SETTINGS, tables, throughput } from './lib/sharded-load.ts';
import { median, ratio, significant } from './lib/stats.ts';

const SINGLE = 'one server';

/** Each of pgbench's clients has its own row, so none would wait for another on one server. */
const OWN_ROW = 'update stock set quantity = quantity + 1 where id = :client_id;\n';

/** For each contender, a function that runs one turn and returns its rate per second. */
type Turns = [way: string, run: () => Promise<number>][];
/** Creates its tables, and yields each load when it can be measured. */
type Step = (
  shards: TestShards,
  single: TestPostgres,
  quick: boolean,
) => AsyncGenerator<[load: string, turns: Turns]>;

const STEPS: Record<string, Step> = {
  selects: selectsByKey,
  transactions,
  queries,
  prisma,
  sequences,
};

export const bench: Bench = {
  summary: 'a sharded cluster beside one server',
  run: async (context) => {
    const all = [...Object.keys(STEPS), 'migration'];
    // `transactions` includes `selects`, and `sequences` needs the git history.
    const steps = chosen(
      context,
      'steps',
      all,
      all.filter((one) => one !== 'selects' && one !== 'sequences'),
    );
    const shards = await start(SETTINGS);
    const single = await TestPostgres.create(VERSION, { settings: SETTINGS });
    cleanUpWith(() => single.destroy());
    const { rows, ratios }: BenchResult = { rows: [], ratios: {} };
    for (const step of steps.filter((one) => one in STEPS))
      for await (const [load, turns] of STEPS[step]!(shards, single, context.quick)) {
        context.say(load);
        // The first turn warms the caches and Node's compiler.
        if (!context.quick) for (const [, run] of turns) await run();
        const found: Row[] = [];
        for (const round of roundsOf(context, 5))
          for (const [way, run] of round % 2 === 1 ? turns : turns.toReversed())
            found.push({ load, way, round, rate: significant(await run(), 4) });
        const rateOf = (name: string): number | null =>
          median(found.filter(({ way }) => way === name).map(({ rate }) => Number(rate)));
        for (const [way] of turns.slice(1))
          ratios[`${load}: cluster / ${way}`] = ratio(rateOf('cluster'), rateOf(way));
        rows.push(...found);
      }
    if (!steps.includes('migration')) return { rows, ratios };
    const migrated = await migrations(context);
    return { rows: [...rows, ...migrated.rows], ratios: { ...ratios, ...migrated.ratios } };
  },
};

/** Unlike the other steps, this keeps `fsync` on, which takes much of the time of DDL. Each turn has a new database. */
async function migrations(context: BenchContext): Promise<BenchResult> {
  const settings = { ...SETTINGS, fsync: 'on' };
  const shards = await start(settings);
  const single = await TestPostgres.create(VERSION, { settings });
  cleanUpWith(() => single.destroy());
  const rows: Row[] = [];
  const measure = async (way: string, count: number, round: number): Promise<void> => {
    const database = `migration_${rows.length}`;
    if (way === SINGLE) await psql(urisOf(shards, single)[SINGLE]!, `create database ${database}`);
    else await shards.createDatabase(database);
    const client = new Client(urisOf(shards, single)[way]!.replace(/postgres$/, database));
    await client.connect();
    const seconds = significant(await migrate(client, count), 4);
    await client.end();
    rows.push({ load: `migration of ${count} tables`, way, round, tables: count, seconds });
    context.say(`${count} tables, ${way}: ${seconds} s`);
  };
  const [few, many] = context.quick ? [10, 100] : [200, 2_000];
  for (const round of roundsOf(context, 3))
    for (const way of ['cluster', SINGLE]) await measure(way, few, round);
  await measure('cluster', many, 1);
  const timeOf = (way: string, count: number): number | null =>
    median(
      rows
        .filter((row) => row['way'] === way && row['tables'] === count)
        .map((row) => Number(row['seconds'])),
    );
  const ratios = {
    [`time for ${few} tables: cluster / ${SINGLE}`]: ratio(
      timeOf('cluster', few),
      timeOf(SINGLE, few),
    ),
    [`time on the cluster: ${many} tables / ${few}`]: ratio(
      timeOf('cluster', many),
      timeOf('cluster', few),
    ),
  };
  return { rows, ratios };
}

async function start(settings: typeof SETTINGS): Promise<TestShards> {
  // With `isShared`, the coordinator takes locks on the gtm as if there were other coordinators.
  const shards = await TestShards.start(VERSION, { settings, isShared: true });
  cleanUpWith(() => shards.stop());
  return shards;
}

const urisOf = (shards: TestShards, single: TestPostgres): Record<string, string> => ({
  cluster: shards.uri,
  [SINGLE]: `postgresql://postgres@127.0.0.1:${single.port}/postgres`,
});

const psql = (uri: string, command: string): ReturnType<typeof mustRun> =>
  mustRun(tool('psql'), ['-X', '-c', command, uri]);

const turnsOf = <T>(ways: Record<string, T>, run: (way: T) => Promise<number>): Turns =>
  Object.entries(ways).map(([name, way]) => [name, () => run(way)]);

const pgbench = (uris: Record<string, string>, ...args: string[]): Turns =>
  turnsOf(uris, (uri) => throughput(uri, args));

async function* selectsByKey(
  shards: TestShards,
  single: TestPostgres,
  quick: boolean,
): ReturnType<Step> {
  const both = urisOf(shards, single);
  for (const uri of Object.values(both)) await initialise(uri, quick ? 1 : 10);
  yield ['select by key', pgbench(both, '-S')];
  yield ['select by key, prepared', pgbench(both, '-S', '-M', 'prepared')];
}

async function* transactions(
  shards: TestShards,
  single: TestPostgres,
  quick: boolean,
): ReturnType<Step> {
  yield* selectsByKey(shards, single, quick);
  const both = urisOf(shards, single);
  const script = join(single.dir, 'own-row.sql');
  await writeFile(script, OWN_ROW);
  for (const [way, uri] of Object.entries(both)) {
    const how = way === SINGLE ? '' : 'distribute by replication';
    await psql(uri, `create table stock (id int primary key, quantity int) ${how}`);
    await psql(uri, 'insert into stock select i, 0 from generate_series(0, 999) i');
  }
  yield ['update of a replicated table', pgbench(both, '-f', script)];
  yield ['TPC-B', pgbench(both)];
  const port = await shards.addCoordinator({ isEventual: true });
  const cluster = shards.uri.replace(`:${shards.port}/`, `:${port}/`);
  yield ['TPC-B, `consistency=eventual`', pgbench({ cluster })];
}

/**
 * Both statements are prepared, as Prisma's are, and both run on the cluster. Both have its parameters
 * for LIMIT and OFFSET, because these change how PostgreSQL plans them.
 */
async function* prisma(shards: TestShards, single: TestPostgres): ReturnType<Step> {
  await psql(shards.uri, 'create table "Post" (id int primary key, title text)');
  await psql(shards.uri, 'insert into "Post" select i, i from generate_series(1, 100000) i');
  const post = '"public"."Post"';
  const selects = {
    cluster: `SELECT ${post}."id", ${post}."title" FROM ${post} WHERE (${post}."id" = :id AND 1=1) LIMIT :one OFFSET :none`,
    'plain spelling': 'select id, title from "Post" where id = :id limit :one offset :none',
  };
  yield [
    "select by key in Prisma's spelling",
    turnsOf(selects, async (select) => {
      const script = join(single.dir, 'post.sql');
      await writeFile(script, `\\set id random(1, 100000)\n${select};\n`);
      return throughput(shards.uri, ['-M', 'prepared', '-Done=1', '-Dnone=0', '-f', script]);
    }),
  ];
}

/** The last commit at which a crash of the gtm could give a value out again. */
const UNSAFE = '3e194bf2';
const DRAW = `select nextval('items_id_seq') as id \\gset
insert into items values (:id, 'item');\n`;

const SERVE = `
import { TestShards } from './src/sharding/testing/test-shards.ts';
const shards = await TestShards.start(...JSON.parse(process.argv[1]));
// Ctrl-C reaches the benchmark too, which then ends this process in order.
process.on('SIGINT', () => undefined);
process.stdin.resume().on('end', () => shards.stop().finally(() => process.exit()));
console.log(shards.uri);`;

/** Starts a cluster with the sources in `cwd`, in a process of its own, and returns its URI. */
async function startApart(cwd: string, settings: typeof SETTINGS): Promise<string> {
  const choices = JSON.stringify([VERSION, { settings, isShared: true }]);
  const child = spawn(process.execPath, ['--input-type=module', '-e', SERVE, choices], {
    cwd,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  cleanUpWith(async () => {
    child.stdin.end();
    await ended;
  });
  const [output] = (await Promise.race([once(child.stdout, 'data'), ended])) as unknown[];
  if (!Buffer.isBuffer(output)) throw new Error(`the cluster of ${cwd} has not started`);
  return output.toString().trim();
}

/** The cost of safe sequences. This keeps `fsync` on, because they wait for the gtm's WAL. */
async function* sequences(_: TestShards, single: TestPostgres): ReturnType<Step> {
  const settings = { ...SETTINGS, fsync: 'on' };
  const both = {
    cluster: await startApart(ROOT, settings),
    [UNSAFE]: await startApart(await buildRelease(UNSAFE), settings),
  };
  for (const uri of Object.values(both))
    await psql(uri, 'create table items (id bigserial primary key, name text)');
  const [serial, draw] = [join(single.dir, 'serial.sql'), join(single.dir, 'draw.sql')];
  await writeFile(serial, "insert into items (name) values ('item');\n");
  await writeFile(draw, DRAW);
  yield ['insert with a serial key', pgbench(both, '-f', serial)];
  yield ['nextval, then insert', pgbench(both, '-f', draw)];
  yield ['nextval, then insert, prepared', pgbench(both, '-M', 'prepared', '-f', draw)];
}

async function* queries(
  shards: TestShards,
  single: TestPostgres,
  quick: boolean,
): ReturnType<Step> {
  const orders = quick ? 40_000 : 300_000;
  const clients = { cluster: await shards.connect(), [SINGLE]: await single.connect() };
  const file = join(single.dir, 'lineitem');
  await clients[SINGLE].query(`copy (${lineitems(orders)}) to '${file}'`);
  for (const client of Object.values(clients)) await client.query(tables(orders));
  yield [
    'rows of `COPY FROM`',
    turnsOf(urisOf(shards, single), async (uri) => {
      await psql(uri, 'truncate lineitem');
      return (orders * 4 * 1000) / (await psql(uri, `\\copy lineitem from ${file}`)).ms;
    }),
  ];
  for (const client of Object.values(clients)) await client.query('vacuum analyze');
  for (const [name, sql] of Object.entries(QUERIES))
    yield [
      name,
      turnsOf(clients, async (client) => {
        const begun = performance.now();
        await client.query(sql);
        return 1000 / (performance.now() - begun);
      }),
    ];
}
