/** A tour of a cluster with the usual extensions, from Debian's packages, and of one with pgvector. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { StatusDocument } from '../../src/model/api.ts';
import type { MistakeList } from '../../src/model/mistake.ts';
import { targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { connectTo, connectToWriter, targetsOf } from '../support/connect.ts';
import { mustRun } from '../support/program.ts';
import { healthy, Tour, WAIT } from './tour.ts';

const BIN = '/usr/lib/postgresql/15/bin';
const EXTENSIONS = 'pgaudit postgis postgis_topology pg_cron pg_partman pg_repack pglogical'.split(
  ' ',
);
const LIBRARIES = 'pg_cron, pg_partman_bgw, pglogical';
const lacking = EXTENSIONS.filter(
  (name) => !existsSync(`/usr/share/postgresql/15/extension/${name}.control`),
);
const CONDA = process.env['PGORBIT_POSTGRES_18'] ?? '';

const tour = new Tour(lacking.length === 0 ? null : `needs Debian's ${lacking.join(', ')}`);
const { step } = tour;

let cluster: TestCluster;
/** The server to which the cluster subscribes. */
let provider: TestCluster;
let shop: string;
let feed: string;

/** Runs each statement by itself on the primary, and returns the first value of the last. */
async function ask(uri: string, ...statements: string[]): Promise<string> {
  const client = (await connectToWriter(targetsOf(uri)))!;
  try {
    let value: unknown;
    for (const text of statements)
      value = (await client.query<unknown[]>({ text, rowMode: 'array' })).rows[0]?.[0];
    return String(value);
  } finally {
    await client.end();
  }
}
const count = (uri: string, table: string) => ask(uri, `select count(*) from ${table}`);
const mistakes = async (of = cluster) => (await of.must<MistakeList>('undo', 'ls')).mistakes;
const undoLast = async (of = cluster) =>
  of.must('undo', (await mistakes(of))[0]!.id, '--merge', '--yes');
const problemsOf = async (name: string) =>
  (await cluster.must<StatusDocument>('status', '--cluster', name)).groups[0]!.members.flatMap(
    ({ problems }) => problems.map(({ code }) => code),
  );
const audited = async (member: string) =>
  (await readFile(join(cluster.home, 'test/h1/members/main', member, 'log/postgresql.log'), 'utf8'))
    .split('\n')
    .filter((line) => /pgorbit_\w+@.*AUDIT/.test(line));
const WORKERS = "pg_stat_activity where backend_type ~ 'cron|partman|pglogical'";

const manifest = (of: TestCluster, bin: string, group: string) => `cluster: test
engine: { bin: ${bin} }
hosts: { h1: { address: 127.0.0.1, port: ${of.firstPort} } }
groups:
  main:
    storage: local
${group}
`;
const pair = ({ folder, firstPort }: TestCluster) => `    archive: ${folder}/backups
    members:
      n1: { role: primary, port: ${firstPort + 20} }
      n2: { role: replica, port: ${firstPort + 21} }`;

step('`up` creates the declared extensions while everything is audited', async () => {
  cluster = await tour.open({ PGORBIT_CLUSTER: 'test' });
  await cluster.up(
    manifest(
      cluster,
      BIN,
      `    settings:
      shared_preload_libraries: pgaudit, ${LIBRARIES}
      max_worker_processes: 24
      wal_level: logical
      pgaudit.log: all
      cron.database_name: shop
      pg_partman_bgw.dbname: shop
    router: { rw: ${cluster.firstPort + 30}, ro: ${cluster.firstPort + 31}, split: ${cluster.firstPort + 32} }
    roles: { app: {} }
    databases:
      shop: { owner: app, extensions: [${EXTENSIONS.join(', ')}] }
      maps: { extensions: [postgis] }
${pair(cluster)}`,
    ),
  );
  await tour.startWriter(() => targetsIn(cluster));
  const { user, password } = (await targetsIn(cluster))[0]!;
  shop = `postgresql://${user}:${password}@127.0.0.1:${cluster.firstPort + 20},127.0.0.1:${cluster.firstPort + 21}/shop`;
  expect(await ask(shop, 'show search_path')).toBe('"$user", public, topology');
  await ask(
    shop,
    'create table ticks (port int default current_setting($$port$$)::int)',
    "select cron.schedule('* * * * *', 'insert into ticks default values')",
    'create table events (id int not null, note text, seen int) partition by range (id)',
    'create table events_template (like events, primary key (id))',
    "select create_parent('public.events', 'id', 'native', '500', p_template_table := 'public.events_template')",
    "insert into events select generate_series(1, 1200), 'right'",
    'set role app',
    'create table places (id int primary key, at geography(point, 4326))',
    'create index on places using gist (at)',
    'create table visits (id int primary key references places on delete cascade)',
    'insert into places select i, st_point(i / 100.0, 1) from generate_series(1, 1200) i',
    'insert into visits select id from places',
  );
  await ask(shop.replace(/shop$/, 'maps'), 'create table spots as select st_point(1, 2)');
});

step('the audit log has the changes of pgorbit, but not its polling', async () => {
  await healthy(cluster);
  // The agent's last change is the installation of its views, which follows `up` by a few seconds.
  for (const database of ['postgres', 'template1', 'shop', 'maps'])
    await expect
      .poll(() => ask(shop.replace(/shop$/, database), "select to_regclass('pgorbit.members')"))
      .toBe('pgorbit.members');
  const before = [await audited('n1'), await audited('n2')];
  expect(before[0]!.join('\n')).toMatch(
    /,CREATE ROLE,.*app[^]*,CREATE DATABASE,[^]*,CREATE EXTENSION,/,
  );
  expect(before[0]!.join('\n')).not.toContain('SCRAM-SHA-256$');
  await sleep(12_000);
  expect(
    [await audited('n1'), await audited('n2')].flatMap((all, at) => all.slice(before[at]!.length)),
  ).toEqual([]);
});

step('a subscription of pglogical goes on after a `switchover`', async () => {
  provider = await tour.open();
  const knowsPlugins = (
    await readFile('/usr/share/postgresql/15/postgresql.conf.sample', 'utf8')
  ).includes('output_plugin_libraries');
  await provider.up(
    manifest(
      provider,
      BIN,
      `    settings: { shared_preload_libraries: pglogical, wal_level: logical${knowsPlugins ? ', output_plugin_libraries: pglogical_output' : ''} }
    databases: { feed: { extensions: [pglogical] } }
    members: { n1: { role: primary, port: ${provider.firstPort + 20} } }`,
    ),
  );
  feed = await provider.uri('--db', 'feed');
  const table = 'create table orders (id int primary key)';
  await ask(
    feed,
    table,
    `select pglogical.create_node('feed', '${feed}')`,
    "select pglogical.replication_set_add_table('default', 'orders')",
  );
  await ask(
    shop,
    table,
    `select pglogical.create_node('shop', '${shop}?target_session_attrs=read-write')`,
    `select pglogical.create_subscription('feed', '${feed}')`,
    "select pglogical.wait_for_subscription_sync_complete('feed')",
  );
  await ask(feed, 'insert into orders values (1)');
  await expect.poll(() => count(shop, 'orders'), WAIT).toBe('1');
  await cluster.must('switchover', 'n2');
  await ask(feed, 'insert into orders values (2)');
  await expect.poll(() => count(shop, 'orders'), WAIT).toBe('2');
  await healthy(cluster);
  await cluster.must('backup');
});

step('`undo --merge` reverses a cascade and an update of partitions, and is audited', async () => {
  await ask(
    shop,
    'begin',
    'delete from places',
    "update events set note = 'wrong'",
    'commit',
    'update events set seen = 1 where id <= 100',
  );
  await undoLast();
  expect(await count(shop, 'visits join places using (id) where st_y(at::geometry) = 1')).toBe(
    '1200',
  );
  expect(await ask(shop, "select (count(*), sum(seen)) from events where note = 'right'")).toBe(
    '(1200,100)',
  );
  expect((await audited('n2')).join('\n')).toMatch(/WRITE,INSERT.*places/);
});

step('`undo --always-triggers` keeps the rows that are merged while pg_repack runs', async () => {
  await ask(shop, 'delete from visits');
  const { id } = (await mistakes())[0]!;
  const target = targetsOf(shop)[1]!;
  // pg_repack waits for older transactions when it has copied the table.
  const older = await connectTo(target);
  await older.query('begin; table orders');
  const repack = mustRun(
    `${BIN}/pg_repack`,
    [
      '-h',
      target.host,
      '-p',
      String(target.port),
      '-U',
      target.user,
      '-d',
      'shop',
      '-t',
      'visits',
      '--no-order',
    ],
    { env: { PGPASSWORD: target.password } },
  );
  await expect
    .poll(
      () => count(shop, "pg_tables where schemaname = 'repack' and tablename ~ '^table_'"),
      WAIT,
    )
    .toBe('1');
  expect(await cluster.cli('undo', id, '--merge', '--yes')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('repack_trigger'),
  });
  await cluster.must('undo', id, '--merge', '--always-triggers', 'fire', '--yes');
  await older.end();
  await repack;
  expect(await count(shop, 'visits')).toBe('1200');
  expect((await mistakes())[0]!.id).toBe(id);
});

step('`undo` brings back a schema and a database with PostGIS', async () => {
  const maps = shop.replace(/shop$/, 'maps');
  await ask(maps, 'drop schema public cascade');
  await undoLast();
  expect(await count(maps, 'spots where st_y(st_point) = 2')).toBe('1');
  // The supervisor of pglogical 2.4.2 ignores the barrier for which DROP DATABASE waits.
  await cluster.must('set', 'workers=held');
  await ask(shop, 'drop database maps with (force)');
  await cluster.must('set', 'workers=');
  await undoLast();
  expect(await count(maps, 'spots where st_y(st_point) = 2')).toBe('1');
});

step('jobs run on the new primary, and `status` names one that cannot log in', async () => {
  await expect
    .poll(() => count(shop, `ticks where port = ${cluster.firstPort + 21}`), WAIT)
    .not.toBe('0');
  expect(await problemsOf('test')).toEqual([]);
  await ask(
    shop,
    'create role gone login',
    "select cron.schedule_in_database('gone', '0 0 1 1 *', 'select', 'postgres', 'gone')",
    'alter role gone nologin',
  );
  await expect.poll(() => problemsOf('test'), WAIT).toEqual(['cron-jobs-failing']);
  await ask(shop, "delete from cron.job where jobname = 'gone'");
  await expect.poll(() => problemsOf('test'), WAIT).toEqual([]);
});

step('`restore --as --db` makes a part that does nothing until `resume --workers`', async () => {
  await cluster.must('backup');
  const restored = await cluster.cli(
    'restore',
    '--as',
    'rescue',
    '--db',
    'shop',
    '--port',
    String(cluster.firstPort + 22),
  );
  expect(restored).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(`${LIBRARIES} are held`),
  });
  expect(restored.stderr).not.toContain('begins again');
  const copy = await cluster.uri('--cluster', 'rescue', '--db', 'shop');
  await expect.poll(() => problemsOf('rescue'), WAIT).toEqual(['partial-copy', 'workers-held']);
  expect(await ask(copy, 'select array_agg(datname order by datname) from pg_database')).toBe(
    '{postgres,shop,template0,template1}',
  );
  expect([await count(copy, 'visits'), await count(copy, WORKERS)]).toEqual(['1200', '0']);
  expect(
    await cluster.cli(
      'backup',
      '--cluster',
      'rescue',
      '--take-over',
      '--repo',
      `${cluster.folder}/backups`,
    ),
  ).toMatchObject({ code: 3 });

  expect(await ask(copy, 'select sub_enabled::text from pglogical.subscription')).toBe('false');
  await cluster.must('resume', '--workers', '--cluster', 'rescue');
  await expect.poll(() => count(copy, WORKERS), WAIT).not.toBe('0');
  expect(await ask(copy, 'show max_worker_processes')).toBe('24');
  expect(await problemsOf('rescue')).toEqual(['partial-copy']);
  await cluster.must('destroy', '--cluster', 'rescue', '--yes');
  await ask(feed, 'insert into orders values (3)');
  await expect.poll(() => count(shop, 'orders'), WAIT).toBe('3');
});

step('a restore in place warns of the workers, and `set` of a library that is needed', async () => {
  const asked = await cluster.cli('restore', '--in-place');
  expect(asked.code).not.toBe(0);
  expect(asked.stderr).toContain(`${LIBRARIES} will run on the restored data`);
  const { stderr } = await cluster.cli(
    'set',
    `shared_preload_libraries=${LIBRARIES}`,
    '--no-restart',
  );
  expect(stderr).toContain(
    'no longer preloads pgaudit, but has the extension pgaudit in database shop',
  );
});

step(
  'pgvector comes through a `switchover`, an `undo --merge` and a `restore --as`',
  async () => {
    const own = await tour.open({ PGORBIT_CLUSTER: 'test' });
    await own.up(
      manifest(
        own,
        CONDA,
        `    settings: { shared_preload_libraries: vector }
    databases: { search: { extensions: [vector] } }
${pair(own)}`,
      ),
    );
    const uri = await own.uri('--db', 'search');
    await ask(
      uri,
      'create table items (id int primary key, at vector(2))',
      'create index on items using hnsw (at vector_l2_ops)',
      'insert into items select i, array[i, 0] from generate_series(1, 1200) i',
    );
    await own.must('backup');
    await own.must('switchover', 'n2');
    await ask(uri, 'update items set at = array[-id, 9]');
    await undoLast(own);
    await own.must('backup');
    await own.must('restore', '--as', 'rescue', '--port', String(own.firstPort + 22));
    const copy = await own.uri('--cluster', 'rescue', '--db', 'search');
    for (const one of [uri, copy])
      expect(await ask(one, "select id from items order by at <-> '[700.1,0]' limit 1")).toBe(
        '700',
      );
    expect(await ask(copy, 'show max_worker_processes')).toBe('8');
  },
  existsSync(join(CONDA, '../lib/vector.so'))
    ? null
    : 'PGORBIT_POSTGRES_18 names no build with pgvector',
);
