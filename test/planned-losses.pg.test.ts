/** A planned change gives up nothing without a person's word. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';

let cluster: TestCluster;
let manifest: string;

beforeAll(async () => {
  cluster = await TestCluster.open();
  const settings = { wal_level: 'logical' };
  manifest = quorumManifest({ version: 18, firstPort: cluster.firstPort, settings });
  await cluster.up(manifest);
  await askMember(cluster, 'create role app');
  await askMember(cluster, 'create database "a shop" owner app');
});
afterAll(() => cluster?.destroy());

const inShop = (sql: string): Promise<unknown> => cluster.must('sql', '-d', 'a shop', '-c', sql);
const primary = async (): Promise<string> => (await cluster.primary()).name;

async function refused(...command: string[]): Promise<string> {
  const { code, stderr } = await cluster.cli(...command);
  expect(code, stderr).toBe(3);
  return stderr;
}

test('a switchover refuses to empty unlogged tables and sequences, until that is accepted', async () => {
  await inShop(`set role app; create unlogged table "Carts" as select generate_series(1, 1000) i;
    alter table "Carts" enable row level security, force row level security;
    create unlogged table emptied as select 1 i; delete from emptied;
    create unlogged table unused (id serial); create unlogged sequence used; select nextval('used')`);
  expect(await refused('switchover', 'n2')).toContain(
    'sequences a shop.public."Carts", a shop.public.used; n1 remains',
  );
  expect(await inShop('select count(*) from "Carts"')).toMatchObject({
    results: [{ rows: [['1000']] }],
  });
  await cluster.must('switchover', 'n2', '--accept-loss');
  expect(await primary()).toBe('n2');
  await cluster.waitHealthy();
  await cluster.must('switchover', 'n1');
  await cluster.waitHealthy();
});

test('a row that comes after the search calls the switchover off, and is kept', async () => {
  const { pid } = await cluster.primary();
  const checkpointer = "select pid from pg_stat_activity where backend_type = 'checkpointer'";
  const held = Number(await askMember(cluster, checkpointer, 'n2'));
  const checkpoints = (): Promise<unknown> =>
    askMember(cluster, 'select num_done from pg_stat_checkpointer');
  const before = await checkpoints();
  // The switchover waits for the checkpoint of n2, while n1 ends its own and searches.
  process.kill(held, 'SIGSTOP');
  const refusal = refused('switchover', 'n2');
  try {
    await expect.poll(checkpoints).not.toBe(before);
    await sleep(3_000);
    await inShop('insert into emptied values (5)');
  } finally {
    process.kill(held, 'SIGCONT');
  }
  expect(await refusal).toMatch(/a shop.public.emptied; n1 remains.*switchover n2 --accept-loss/s);
  await cluster.waitHealthy();
  expect(await primary()).toBe('n1');
  expect((await cluster.primary()).pid).not.toBe(pid);
  expect(await inShop('table emptied')).toMatchObject({ results: [{ rows: [['5']] }] });
});

test('a minor upgrade restarts the primary in place, which keeps the rows', async () => {
  await inShop('insert into "Carts" values (7)');
  const { pid } = await cluster.primary();
  const request = { kind: 'restart', group: 'main', members: null, switchover: true } as const;
  const { id } = await cluster.call('POST /v1/operate', request);
  await expect
    .poll(async () => (await cluster.group()).results.find((one) => one.id === id))
    .toMatchObject({ kind: 'restart', ok: true });
  await cluster.waitHealthy();
  expect(await primary()).toBe('n1');
  expect((await cluster.primary()).pid).not.toBe(pid);
  expect(await inShop('table "Carts"')).toMatchObject({ results: [{ rows: [['7']] }] });
});

test('the manifest accepts the loss of caches, but not thereby that of a slot', async () => {
  manifest = manifest.replace('commit: quorum', '$&\n    switchover_may_lose: [unlogged_tables]');
  await cluster.up(manifest);
  await askMember(cluster, "select pg_create_logical_replication_slot('feed', 'pgoutput')");
  expect(await refused('switchover', 'n2')).toContain('would strand the logical slots feed');
  await askMember(cluster, "select pg_drop_replication_slot('feed')");
  await expect.poll(async () => (await cluster.group()).slots ?? []).toEqual([]);
  await cluster.must('switchover', 'n2');
  await cluster.waitHealthy();
});

test('an outdated manifest deletes no standby, and ends neither backups nor the quorum, without a yes', async () => {
  await cluster.must('add', 'standby', '--name', 's1');
  await cluster.must('add', 'backup', join(cluster.folder, 'backups'));
  const outdated = manifest.replace('commit: quorum', 'commit: async').replace(/.*logger.*\n/, '');
  const file = join(cluster.folder, 'outdated.yaml');
  await writeFile(file, outdated);
  const losses = /deletes the standby s1.*ends the backups.*no longer wait for a quorum/s;
  expect(await refused('up', file)).toMatch(losses);
  await expect(cluster.call('POST /v1/change', { manifest: outdated })).rejects.toMatchObject({
    code: 'unsafe',
    message: expect.stringMatching(losses),
  });
  const planned = await cluster.call('POST /v1/change', { manifest: outdated, dryRun: true });
  expect(planned.losses).toHaveLength(3);
  expect(await cluster.group()).toMatchObject({
    commit: 'quorum',
    archive: {},
    members: { length: 4 },
  });
  await cluster.must('up', file, '--yes');
  expect(await cluster.group()).toMatchObject({
    commit: 'async',
    archive: null,
    members: { length: 2 },
  });
});

test('the third voter of a group without `commit` is removed only with a yes', async () => {
  await cluster.up(manifest.replace('    commit: quorum\n', ''));
  expect(await refused('remove', 'n3')).toContain('no longer wait for a quorum');
  expect(await refused('set', 'synchronous_commit=off')).toContain('no longer wait for a quorum');
  await cluster.must('remove', 'n3', '--yes');
  expect(await cluster.group()).toMatchObject({ commit: 'async', members: { length: 2 } });
});

test("the guards of a sharded cluster do not hide whether a datanode's table has rows", async () => {
  const sharded = await TestCluster.open();
  onTestFinished(() => sharded.destroy());
  const port = sharded.firstPort;
  await sharded.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1], coordinators: { co1: { port: ${port + 35} } } }
    members: { g1: { role: primary, port: ${port + 20} } }
  dn1:
    storage: local
    members: { d1: { role: primary, port: ${port + 21} }, d2: { port: ${port + 22} } }
`);
  await sharded.must('sql', '-c', 'create unlogged table carts (i int) distribute by hash (i)');
  await sharded.must('sql', '-c', 'insert into carts values (1)');
  expect(await sharded.cli('switchover', 'd2')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('sequences postgres.public.carts; d1 remains'),
  });
  await sharded.must('sql', '-c', 'delete from carts');
  await sharded.must('switchover', 'd2');
});
