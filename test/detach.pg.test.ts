/**
 * A standby is detached and becomes a cluster of its own: once while the old cluster is healthy,
 * and once after it was lost. The lost cluster's data then become a standby of the new one.
 */
import { readdir, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { adminDir } from '../src/system/home.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { processesOf, signal } from './support/host.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { askCluster } from './support/ask-cluster.ts';

const WAIT = { timeout: 60_000, interval: 50 };

/** @param hosts those of n1, n2 and s1 */
const manifest = (cluster: TestCluster, hosts: string[]): string => `
cluster: old
engine: { kind: postgres, version: 15 }
hosts: { ${[...new Set(hosts)].map((host) => `${host}: 127.0.0.1`).join(', ')} }
volumes: { main: ${JSON.stringify(cluster.volume)} }
groups:
  main:
    storage: shared
    volume: main
    settings: { shared_buffers: 32MB }
    members:
      n1: { host: ${hosts[0]}, role: primary, port: ${cluster.firstPort} }
      n2: { host: ${hosts[1]}, role: replica, port: ${cluster.firstPort + 1} }
      s1: { host: ${hosts[2]}, role: standby, port: ${cluster.firstPort + 2} }
`;

interface Promoted {
  cluster: string;
  recoveryPoint: { timeline: number; lsn: string; time: string | null };
  forgotten: boolean;
}

/**
 * Kills everything on the given hosts at the same moment: the agents and the servers of their
 * members.
 */
async function lose(cluster: TestCluster, hosts: readonly string[]): Promise<void> {
  signal((await Promise.all(hosts.map((host) => processesOf(cluster, host)))).flat(), 'SIGKILL');
}

describe('a standby of a healthy cluster', () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest(cluster, ['h1', 'h1', 'h1']));
    await askMember(cluster, 'create table t (a int); insert into t values (1), (2)');
  });
  afterAll(() => cluster?.destroy());

  test('can be tested in a drill, which leaves no files', async () => {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 's1').catch(String), WAIT)
      .toBe('2');
    const before = await cluster.pids();
    const drilled = await cluster.must<{
      passed: boolean;
      how: string;
      point: { timeline: number };
      checks: { ok: boolean; message: string }[];
    }>(
      'drill',
      's1',
      '-c',
      'select count(*) = 2 from t',
      '-c',
      'insert into t values (7); select count(*) from t',
    );
    expect(drilled).toMatchObject({
      passed: true,
      how: 'copy',
      point: { timeline: 2 },
      checks: [
        { ok: true, message: 'true' },
        { ok: true, message: '3' },
      ],
    });
    const failed = await cluster.cli(
      'drill',
      's1',
      '-c',
      'select count(*) = 99 from t',
      '-c',
      'select 1 / 0',
      '--json',
    );
    expect(failed.code).toBe(1);
    expect(failed.json).toMatchObject({
      passed: false,
      checks: [
        { ok: false, message: 'false' },
        { ok: false, message: expect.stringContaining('division by zero') },
      ],
    });
    expect(await readdir(join(cluster.home, 'old', 'h1', 'members', 'main', 's1'))).not.toContain(
      'storage.drill',
    );
    expect(await cluster.pids()).toEqual(before);
    expect(await askMember(cluster, 'select count(*) from t')).toBe('2');
  });

  test('is detached, and the old cluster continues without it', async () => {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 's1').catch(String), WAIT)
      .toBe('2');
    expect(await cluster.cli('promote', 's1', '--as', 'My_DR')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('not a valid cluster name'),
    });
    const promoted = await cluster.must<Promoted>('promote', 's1', '--as', 'dr');
    expect(promoted).toMatchObject({
      cluster: 'dr',
      forgotten: true,
      recoveryPoint: {
        timeline: 1,
        lsn: expect.stringMatching(/^[0-9A-F]+\/[0-9A-F]+$/),
        time: expect.stringMatching(/^20\d\d-/),
      },
    });
    await askCluster(cluster, 'dr', 'insert into t values (3)');
    expect(await askCluster(cluster, 'dr', 'select count(*) from t')).toBe('3');
    expect(await askCluster(cluster, 'old', 'select count(*) from t')).toBe('2');
    const old = await cluster.must<StatusDocument>('status', '--cluster', 'old');
    expect(old.groups[0]).toMatchObject({
      state: 'healthy',
      members: [{ name: 'n1' }, { name: 'n2' }],
    });
    expect(
      await askCluster(
        cluster,
        'old',
        "select string_agg(slot_name, ' ') from pg_replication_slots",
      ),
    ).toBe('pgorbit_n2');
    const marker = JSON.parse(
      await readFile(
        join(cluster.home, 'dr', 'h1', 'members', 'main', 's1', 'storage', 'pgorbit.json'),
        'utf8',
      ),
    ) as { cluster: string };
    expect(marker.cluster).toBe('dr');
  });

  test('can get a replica once detached, and the old cluster can reuse its name', async () => {
    await cluster.must('add', 'replica', '--cluster', 'dr', '--name', 'r1');
    await cluster.must('add', 'standby', '--cluster', 'old', '--name', 's1', '--host', 'h1');
    expect(await askCluster(cluster, 'old', 'select count(*) from pg_stat_replication')).toBe('2');
    expect(await askCluster(cluster, 'dr', 'select count(*) from pg_stat_replication')).toBe('1');
  });

  test('is not affected when the old cluster is destroyed', async () => {
    await cluster.must('destroy', '--yes', '--cluster', 'old');
    expect(await askCluster(cluster, 'dr', 'select count(*) from t')).toBe('3');
    await cluster.must('down', '--cluster', 'dr');
    await cluster.must('up', '--cluster', 'dr');
    expect(await askCluster(cluster, 'dr', 'select count(*) from t')).toBe('3');
  });
});

describe('a standby whose site is lost', () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest(cluster, ['h1', 'h2', 'h3']));
    await askMember(cluster, 'create table t (a int); insert into t values (1), (2)');
  });
  afterAll(() => cluster?.destroy());

  test('can be promoted from its own host with --force', async () => {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 's1').catch(String), WAIT)
      .toBe('2');
    await lose(cluster, ['h1', 'h2']);
    // Simulates a machine that has only the agent of this host.
    await rename(adminDir(cluster.home, 'old'), join(cluster.folder, 'admin'));
    const refused = await cluster.cli('promote', 's1', '--as', 'dr');
    expect(refused).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('pgorbit promote s1 --as dr --force'),
    });
    const promoted = await cluster.must<Promoted>('promote', 's1', '--as', 'dr', '--force');
    expect(promoted).toMatchObject({
      cluster: 'dr',
      forgotten: false,
      recoveryPoint: { timeline: 1 },
    });
    expect(await askCluster(cluster, 'dr', 'select count(*) from t')).toBe('2');
    await askCluster(cluster, 'dr', 'insert into t values (3)');
    await rename(join(cluster.folder, 'admin'), adminDir(cluster.home, 'old'));
  });

  test('stays detached when the old cluster returns, which can then remove the member', async () => {
    const up = cluster.start(['up', '--cluster', 'old', '--timeout', '25s']);
    expect(await up.ended).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('s1 left this cluster'),
    });
    await cluster.must('remove', 's1', '--cluster', 'old');
    expect(
      (await cluster.must<StatusDocument>('status', '--cluster', 'old')).groups[0],
    ).toMatchObject({ state: 'healthy', members: [{ name: 'n1' }, { name: 'n2' }] });
    expect(await askCluster(cluster, 'dr', 'select count(*) from t')).toBe('3');
  });

  test("can take the old cluster's data as its own standby, and keeps the commits that only they have", async () => {
    await askCluster(cluster, 'old', 'insert into t values (100)');
    const running = await cluster.cli('standby', 'follow', 'old', '--cluster', 'dr', '--json');
    expect(running).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('pgorbit down --cluster old'),
    });
    await cluster.must('down', '--cluster', 'old');
    const { standby } = await cluster.must<{ standby: string }>(
      'standby',
      'follow',
      'old',
      '--cluster',
      'dr',
    );
    await askCluster(cluster, 'dr', 'insert into t values (4)');
    const status = await cluster.must<StatusDocument>('status', '--cluster', 'dr');
    expect(status.groups[0]).toMatchObject({
      state: 'degraded',
      members: [
        { name: 's1', role: 'primary' },
        { name: standby, role: 'standby', state: 'streaming', problems: [{ code: 'wal-lost' }] },
      ],
    });
    const { uri } = await cluster.must<{ uri: string }>(
      'uri',
      '--cluster',
      'dr',
      '--member',
      standby,
    );
    const client = await connectTo(targetsOf(uri)[0]!);
    try {
      await expect
        .poll(
          async () =>
            (
              await client.query<{ all: string }>(
                "select string_agg(a::text, ' ' order by a) as all from t",
              )
            ).rows[0]?.all,
          WAIT,
        )
        .toBe('1 2 3 4');
    } finally {
      drop(client);
    }
    const events = await cluster.must<{ kind: string; member?: string }[]>(
      'events',
      '--cluster',
      'dr',
    );
    expect(events.filter((event) => event.member === standby).map((event) => event.kind)).toContain(
      'wal-lost',
    );
  });
});
