/** `pgorbit backup verify --restore`: what it finds, what it records, and that it leaves nothing. */
import { existsSync } from 'node:fs';
import { mkdir, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { chooseSystem, openRepository } from '../src/backup/repository.ts';
import type { TestRecord } from '../src/contract/copies.ts';
import { lastTest } from '../src/jobs/restore/test-restore.ts';
import { postgresProcessesIn } from '../src/engine/fence.ts';
import { isAlive } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

const WAIT = { timeout: 60_000, interval: 50 };

let cluster: TestCluster;
let repository: string;

const recorded = async (): Promise<TestRecord | null> =>
  lastTest(
    await chooseSystem(await openRepository(repository), { cluster: undefined, group: undefined }),
  );

beforeAll(async () => {
  cluster = await TestCluster.open();
  repository = join(cluster.folder, 'backups');
  await cluster.up(`
cluster: test
engine: { kind: postgres, version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    archive: ${repository}
    settings: { shared_buffers: 16MB }
    members:
      n1: { host: h1, role: primary, port: ${cluster.firstPort + 20} }
`);
  await askMember(
    cluster,
    `create function key(int) returns int immutable language plpgsql as 'begin return $1; end';
     create table t as select generate_series(1, 100) as a;
     create index t_key on t (public.key(a));
     create role app; create function other(int) returns int immutable return $1; alter function other owner to app;
     create table u (a int); create index u_other on u (public.other(a))`,
  );
  await cluster.must('backup');
});
afterAll(() => cluster?.destroy());

test('passes for a sound backup, and removes what a killed test has left', async () => {
  const dir = join(cluster.folder, 'room');
  await mkdir(dir, { mode: 0o700 });
  const killed = cluster.start([
    'backup',
    'verify',
    '--restore',
    '--dir',
    dir,
    '-c',
    'select pg_sleep(600)',
  ]);
  const server = async () =>
    existsSync(join(cluster.home, '.test-restore', 'run', 'pg_hba.conf'))
      ? postgresProcessesIn(join(dir, (await readdir(dir))[0]!, 'data'))
      : [];
  await expect.poll(async () => (await server()).length, WAIT).toBeGreaterThan(2);
  const left = await server();
  await killed.stop('SIGKILL');
  expect(await recorded()).toBeNull();
  expect(await cluster.must('backup', 'verify', '--restore')).toMatchObject({ sound: true });
  expect(await recorded()).toMatchObject({ passed: true, error: null });
  expect(left.filter(isAlive)).toEqual([]);
  expect(await readdir(dir)).toEqual([]);
});

test('finds a corrupt index and a failing query in the WAL after the backup, without a cluster', async () => {
  await askMember(
    cluster,
    `insert into t values (101);
     create or replace function key(int) returns int immutable language plpgsql as 'begin return -$1; end'`,
  );
  await cluster.must('down');
  const queries = [
    'select count(*) = 101 from t',
    'select count(*) = 100 from t; select true',
    'table nothing',
    'select true where false',
  ];
  const { code, json } = await cluster.cli(
    'backup',
    'verify',
    '--restore',
    '--from',
    repository,
    '--json',
    ...queries.flatMap((sql) => ['-c', sql]),
  );
  expect(code).toBe(3);
  const [record] = (json as { tests: TestRecord[] }).tests;
  expect(json).toMatchObject({ sound: false });
  expect(await recorded()).toEqual({ ...record, checks: record!.checks.slice(0, 2) });
  expect(record).toMatchObject({
    passed: false,
    error: null,
    checks: [
      {
        name: 'amcheck of postgres',
        ok: false,
        message: expect.stringMatching(
          /^index public.t_key: .* lacks matching index tuple[^;]*; not checked, .*: public.u_other$/,
        ),
      },
      { name: 'amcheck of template1', ok: true },
      { name: queries[0], ok: true },
      { name: queries[1], ok: false, message: 'false' },
      { name: queries[2], ok: false, message: 'relation "nothing" does not exist' },
      { name: queries[3], ok: false, message: 'no row' },
    ],
  });
  expect(Math.min(...Object.values(record!.seconds))).toBeGreaterThan(0);
  // The folder `engines` exists only if the machine has no PostgreSQL 18 of its own.
  expect((await readdir(cluster.home)).filter((name) => name !== 'engines')).toEqual(['test']);
});

test('refuses options that make no sense', async () => {
  const verify = ['backup', 'verify', '--from', repository];
  expect(await cluster.cli(...verify, '-c', 'select')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('add --restore'),
  });
  expect(await cluster.cli(...verify, '--restore', '--dir', 'missing')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('is not a folder'),
  });
});

test('tests each part of a sharded backup, of which there are no branches', async () => {
  await cluster.destroy();
  cluster = await TestCluster.open();
  const port = cluster.firstPort;
  const group = (member: string, at: number): string =>
    `storage: local, settings: { shared_buffers: 16MB }, members: { ${member}: { host: h1, role: primary, port: ${port + at} } }`;
  await cluster.up(`
cluster: test
engine: { kind: postgres, version: 15 }
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  gtm: { ${group('g', 20)}, sharding: { datanodes: [dn1], coordinators: { co1: { host: h1, port: ${port + 30} } } } }
  dn1: { ${group('d', 21)} }
`);
  await cluster.must(
    'sql',
    '-c',
    'create table t (a int primary key)',
    '-c',
    'insert into t values (1), (2)',
  );
  const to = join(cluster.folder, 'backups');
  await cluster.must('backup', '--to', to);
  const checks = ['-c', 'select count(*) = 2 from t', '-c', 'select false'];
  const { json } = await cluster.cli(
    'backup',
    'verify',
    '--restore',
    '--from',
    to,
    ...checks,
    '--json',
  );
  const amchecks = [{ ok: true }, { ok: true }];
  expect(json).toMatchObject({
    sound: false,
    tests: [
      {
        group: 'gtm',
        passed: false,
        checks: [...amchecks, { name: 'the part of dn1', ok: false }],
      },
      { group: 'dn1', passed: false, checks: [...amchecks, { ok: true }, { ok: false }] },
    ],
  });
  expect(await cluster.cli('branch', 'create', 'try')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('pgorbit restore --as'),
  });
});
