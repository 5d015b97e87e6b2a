/** A restored copy, a detached site and a promoted standby do not act on the systems with which their source works. */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, targetsOf } from './support/connect.ts';
import { queryAt } from './support/old-servers.ts';

const HAS_CRON = existsSync('/usr/share/postgresql/15/extension/pg_cron.control');

let cluster: TestCluster;
let other: TestPostgres;

const askCopy = async (name: string, sql: string): Promise<unknown> => {
  const [row] = await queryAt(targetsOf(await cluster.uri('--cluster', name))[0]!, sql);
  return Object.values(row ?? {})[0];
};
const SUBSCRIPTION = "select concat_ws(' ', subenabled, subslotname) from pg_subscription";

async function expectCutOff(name: string, ...command: string[]): Promise<void> {
  const { code, stderr } = await cluster.cli(...command);
  expect({ code, stderr }).toEqual({
    code: 0,
    stderr: expect.stringContaining(`\`pgorbit --cluster ${name} resume --reconnect\``),
  });
  await expect(askCopy(name, 'delete from stock')).rejects.toThrow('could not connect to server');
  expect(await askCopy(name, SUBSCRIPTION)).toBe('f');
  expect(await askCopy(name, 'show max_worker_processes')).toBe(HAS_CRON ? '0' : '8');
}

beforeAll(async () => {
  other = await TestPostgres.create(15, { settings: { wal_level: 'logical' } });
  await other.value('create table stock as select 1 as i');
  await other.value('create table feed (i int primary key)');
  await other.value('create publication p for table feed');
  cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  await cluster.up(`cluster: test
engine: { bin: /usr/lib/postgresql/15/bin }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    archive: ${cluster.folder}/backups
    settings: { shared_preload_libraries: '${HAS_CRON ? 'pg_cron' : ''}' }
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      s1: { role: standby, port: ${cluster.firstPort + 21} }
`);
  await askMember(
    cluster,
    `create extension postgres_fdw;
     create server other foreign data wrapper postgres_fdw options (host '127.0.0.1', port '${other.port}');
     create user mapping for postgres server other options (user 'postgres');
     create foreign table stock (i int) server other;
     create table feed (i int primary key)`,
  );
  await askMember(
    cluster,
    `create subscription s connection 'host=127.0.0.1 port=${other.port} user=postgres dbname=postgres' publication p with (copy_data = false)`,
  );
  await cluster.must('backup');
});
afterAll(async () => {
  await cluster.destroy();
  await other.destroy();
});

test('a restored copy is cut off until it takes the place of its source', async () => {
  const port = String(cluster.firstPort + 22);
  await expectCutOff('rescue', 'restore', '--as', 'rescue', '--port', port);
  await cluster.must(
    'backup',
    '--cluster',
    'rescue',
    '--take-over',
    '--repo',
    `${cluster.folder}/own`,
  );
  expect(await askCopy('rescue', 'table stock')).toBe(1);
  expect(await askCopy('rescue', SUBSCRIPTION)).toBe('f s');
  await cluster.must('destroy', '--cluster', 'rescue', '--yes');
});

test.each([
  ['beside its source', 'test'],
  ['whose source is down', 'b'],
])('a detached site %s is cut off until `resume --reconnect`', async (_, asked) => {
  const port = cluster.firstPort + (asked === 'b' ? 26 : 23);
  const file = `${cluster.folder}/b.yaml`;
  await writeFile(
    file,
    `cluster: b
standby_of: test
engine: { bin: /usr/lib/postgresql/15/bin }
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    settings: { shared_preload_libraries: '${HAS_CRON ? 'pg_cron' : ''}' }
    members:
      n1: { role: primary, port: ${port + 1} }
      n2: { role: replica, port: ${port + 2} }
`,
  );
  await cluster.must('up', file, '--cluster', 'b');
  onTestFinished(async () => {
    await cluster.must('destroy', '--cluster', 'b', '--yes');
    await cluster.must('up');
  });
  const slot = () => other.value('select confirmed_flush_lsn from pg_replication_slots');
  if (asked === 'b') await cluster.must('down');
  await other.value('truncate feed');
  const before = await slot();
  await expectCutOff('b', 'site', 'detach', '--yes', '--cluster', asked);
  if (asked === 'b') expect(await slot()).toBe(before);
  else expect(await cluster.must('status')).not.toHaveProperty('site');
  expect(await cluster.must('resume', '--reconnect', '--cluster', 'b')).toMatchObject({
    subscriptions: ['postgres.s'],
    servers: ['postgres.other'],
  });
  expect(await askCopy('b', 'table stock')).toBe(1);
  expect(await askCopy('b', SUBSCRIPTION)).toBe('t s');
  expect(await askCopy('b', 'show shared_preload_libraries')).toBe(HAS_CRON ? 'pg_cron' : '');
});

test('no client of a detached site reaches another system through a foreign server', async () => {
  // Without workers to hold, no restart ends the sessions.
  const port = cluster.firstPort + 30;
  const manifest = async (name: string, first: number, more = ''): Promise<string> => {
    const file = `${cluster.folder}/${name}.yaml`;
    await writeFile(
      file,
      `cluster: ${name}
${more}
engine: { bin: /usr/lib/postgresql/15/bin }
hosts: { h1: { address: 127.0.0.1, port: ${first} } }
groups:
  main:
    storage: local
    members:
      n1: { role: primary, port: ${first + 1} }
      ${more && `n2: { role: replica, port: ${first + 2} }`}
`,
    );
    return file;
  };
  const up = async (name: string, first: number, more?: string): Promise<void> => {
    await cluster.must('up', await manifest(name, first, more), '--cluster', name);
    onTestFinished(async () => void (await cluster.must('destroy', '--cluster', name, '--yes')));
  };
  await other.value('create table orders (i int)');
  await up('live', port);
  for (const statement of [
    'create extension postgres_fdw',
    'create extension dblink',
    `create server other foreign data wrapper postgres_fdw options (host '127.0.0.1', port '${other.port}')`,
    "create user mapping for postgres server other options (user 'postgres')",
    'create foreign table orders (i int) server other',
  ])
    await askCopy('live', statement);
  await up('twin', port + 3, 'standby_of: live');
  const targetOf = async (member: string) =>
    targetsOf(await cluster.uri('--cluster', 'twin', '--member', member))[0]!;
  const targets = [await targetOf('n1'), await targetOf('n2')];
  const linked = await Promise.all(targets.map((target) => connectTo(target)));
  for (const client of linked) {
    client.on('error', () => {});
    onTestFinished(() => client.end());
    await client.query("select dblink_connect('kept', 'other')");
  }
  const detached = new AbortController();
  const writers = targets.map(async (target) => {
    while (!detached.signal.aborted)
      await queryAt(target, 'insert into orders values (1)').catch(() => sleep(5));
  });
  await cluster
    .must('site', 'detach', '--yes', '--cluster', 'twin')
    .finally(() => detached.abort());
  await askCopy('twin', 'create table own ()');
  await Promise.all(writers);
  for (const client of linked)
    await expect(
      client.query("select dblink_exec('kept', 'insert into orders values (2)')"),
    ).rejects.toThrow('not queryable');
  expect(await other.value('select count(*) from orders')).toBe('0');
});

test("a promoted standby takes nothing from its source's slot until `resume --reconnect`", async () => {
  // The slot is free, and has a change, while the standby is promoted.
  await cluster.must('stop', 'n1', '--force');
  await other.value('insert into feed values (1)');
  await expectCutOff('dr', 'promote', 's1', '--as', 'dr');
  expect(await askCopy('dr', 'select count(*)::int from feed')).toBe(0);
  expect(await cluster.must('resume', '--reconnect', '--cluster', 'dr')).toMatchObject({
    subscriptions: ['postgres.s'],
    servers: ['postgres.other'],
    disabled: [],
  });
  expect(await askCopy('dr', 'table stock')).toBe(1);
  await expect.poll(() => askCopy('dr', 'table feed')).toBe(1);
});
