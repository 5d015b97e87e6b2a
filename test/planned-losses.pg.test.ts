/** A planned change gives up nothing without a person's word. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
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
