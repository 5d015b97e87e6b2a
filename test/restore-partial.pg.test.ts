/** `restore --as --db`, also where leaving a database out does not work, and workers that ALTER SYSTEM has added. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { StatusDocument } from '../src/model/api.ts';
import type { MistakeList } from '../src/model/mistake.ts';
import { targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { queryAt } from './support/old-servers.ts';

let cluster: TestCluster;

async function run(database: string, ...statements: string[]): Promise<Record<string, unknown>[]> {
  const target = { ...(await targetsIn(cluster))[0]!, database };
  let rows: Record<string, unknown>[] = [];
  for (const one of statements) rows = await queryAt(target, one);
  return rows;
}
const inCopy = async (database: string, sql: string) =>
  queryAt(targetsOf(await cluster.uri('--cluster', 'part', '--db', database))[0]!, sql);
/** The search waits for the archive. */
const mistakes = async () => (await cluster.must<MistakeList>('undo', 'ls')).mistakes;
const restore = (...args: string[]) =>
  cluster.cli('restore', '--as', 'part', '--port', String(cluster.firstPort + 22), ...args);
const destroyCopy = () => cluster.must('destroy', '--cluster', 'part', '--yes');
const SUM = 'select count(*), sum(n) from t';

/** @returns whether all databases had to be restored */
async function expectRestored(database: string): Promise<boolean> {
  await mistakes();
  const result = await restore('--db', database);
  expect(result).toMatchObject({ code: 0 });
  expect(await inCopy(database, SUM)).toEqual(await run(database, SUM));
  expect(await inCopy(database, 'select datname from pg_database where oid > 5')).toEqual([
    { datname: database },
  ]);
  await destroyCopy();
  return result.stderr.includes('begins again');
}

beforeAll(async () => {
  cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    archive: ${cluster.folder}/backups
    settings: { summarize_wal: on, max_prepared_transactions: 2, allow_alter_system: on }
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`);
  await run(
    'postgres',
    "create tablespace space location ''",
    'create database shop tablespace space',
    'create database other is_template true',
  );
  const fill = (rows: number) =>
    `create table t (id int primary key, n int); insert into t select i, i from generate_series(1, ${rows}) i`;
  await run('shop', fill(2000));
  await run(
    'other',
    fill(150_000),
    'create unlogged table u as select 1',
    "create subscription s connection 'host=/nowhere' publication p with (connect = false)",
  );
});
afterAll(() => cluster.destroy());

async function write(): Promise<void> {
  await run('other', 'update t set n = n + 1 where id % 500 = 0', 'vacuum t');
  await run('shop', 'update t set n = n + 1 where id < 100');
}

test.each([[[]], [['--incremental']], [['--bundle']], [['--incremental', '--bundle']]])(
  'one database is restored while another was written: backup %j',
  async (options: string[]) => {
    await cluster.must('backup', ...options);
    await write();
    expect(await expectRestored('shop')).toBe(false);
  },
);

test('neither a restore nor an undo reads the tables of another database', async () => {
  const { data } = await cluster.must<{ data: string }>('backup');
  const [found] = await run('other', "select pg_relation_filepath('t') as file");
  await rm(join(data, String(found!['file'])));
  await write();
  await run('shop', 'delete from t');
  await cluster.must('undo', (await mistakes())[0]!.id, '--merge', '--yes');
  expect(await run('shop', SUM)).toMatchObject([{ count: '2000' }]);
  expect(await expectRestored('shop')).toBe(false);
  expect(await restore()).toMatchObject({ code: 3, stderr: expect.stringContaining('is missing') });
});

test('a database that was copied from an omitted one after the backup is whole', async () => {
  await cluster.must('backup');
  await run(
    'postgres',
    'create database logged template other',
    'create database copied template other strategy file_copy',
  );
  expect(await expectRestored('logged')).toBe(false);
  expect(await expectRestored('copied')).toBe(true);
  await run('copied', 'delete from t where id <= 2000');
  await cluster.must('undo', (await mistakes())[0]!.id, '--merge', '--yes');
  expect(await run('copied', SUM)).toEqual(await run('other', SUM));
  await run('postgres', 'drop database logged', 'drop database copied');
});

test('a name means the database that has it at the target', async () => {
  await cluster.must('backup');
  await run('postgres', 'alter database shop rename to store');
  expect(await expectRestored('store')).toBe(true);
  expect(await restore('--db', 'shop')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('"store"'),
  });
  expect(await readdir(cluster.home)).not.toContain('part');
  await run('postgres', 'alter database store rename to shop');
});

test('records without their page, and a prepared transaction, in another database do no harm', async () => {
  await run(
    'other',
    'create table h as select 1 as k, i from generate_series(1, 3000) i',
    'create index on h using hash (k)',
  );
  await cluster.must('backup');
  await run(
    'other',
    'delete from h where i between 1500 and 1900',
    'vacuum h',
    "begin; delete from h where i = 1; prepare transaction 'open'",
  );
  await write();
  expect(await expectRestored('shop')).toBe(true);
  await run('other', "rollback prepared 'open'");
});

test('a part, and a backup of it, never get the name of the whole', async () => {
  await cluster.must('backup');
  const repo = ['--repo', join(cluster.folder, 'of-part')];
  expect(await restore('--db', 'shop')).toMatchObject({ code: 0 });
  await cluster.must('backup', '--cluster', 'part', ...repo);
  await destroyCopy();
  const elsewhere = await TestCluster.open();
  const refused = await elsewhere
    .cli('restore', '--as', 'test', ...repo)
    .finally(() => elsewhere.destroy());
  expect(refused).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('only some databases'),
  });
  expect(await cluster.cli('restore', '--in-place', '--db', 'shop', '--yes')).toMatchObject({
    code: 2,
  });
});

test('workers from ALTER SYSTEM are held, unless they are asked for', async () => {
  await run(
    'postgres',
    'alter system set shared_preload_libraries = pg_prewarm',
    'alter system set max_worker_processes = 11',
  );
  await cluster.must('backup', '--bundle');
  const workers = async () =>
    Object.values((await inCopy('shop', 'show max_worker_processes'))[0]!);
  expect(await restore()).toMatchObject({ code: 0 });
  expect(await workers()).toEqual(['0']);
  await expect
    .poll(
      async () =>
        (await cluster.must<StatusDocument>('status', '--cluster', 'part')).groups[0]!.members[0]!
          .problems,
    )
    .toMatchObject([{ code: 'workers-held' }]);
  const taken = await cluster.cli(
    'backup',
    '--cluster',
    'part',
    '--take-over',
    '--repo',
    join(cluster.folder, 'next'),
  );
  expect(taken.stdout).toContain('The workers of pg_prewarm are started');
  expect(await workers()).toEqual(['11']);
  await destroyCopy();
  expect((await restore('--start-workers')).stderr).toContain('start with the cluster');
  expect(await workers()).toEqual(['11']);
});
