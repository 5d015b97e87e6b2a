/**
 * PostgreSQL 19, which is not part of pgorbit and is used only on request. The test installs it as
 * docs/manifest.md describes.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest, sharedManifest } from './support/manifest.ts';
import { installPostgres19 } from './support/postgres-19.ts';
import { Writer } from './support/writer.ts';

describe('PostgreSQL 19', () => {
  let cluster: TestCluster;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await installPostgres19(cluster.home);
  });
  afterAll(() => cluster?.destroy());

  test('a quorum group loses no commit when its primary is killed, and the old primary returns as a replica', async () => {
    await cluster.up(quorumManifest({ version: 19, firstPort: cluster.firstPort }));
    const targets = await targetsIn(cluster);
    const writer = await Writer.start({ targets: () => targets, sessions: 4 });
    try {
      await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(100);
      const killed = performance.now();
      await cluster.kill('n1');
      await writer.acknowledgedAfter(killed, 60_000);
    } finally {
      await writer.stop();
    }
    expect(await writer.verify()).toMatchObject({ missing: [] });
    expect(await cluster.waitHealthy()).toMatchObject({ groups: [{ primary: 'n2' }] });
    expect(await askMember(cluster, 'show server_version', 'n1')).toMatch(/^19/);
  });

  test('a replica that was promoted by hand is rewound', async () => {
    const rewinds = async (): Promise<number> =>
      (await cluster.events()).filter(({ kind }) => kind === 'rewound').length;
    const before = await rewinds();
    await askMember(cluster, 'select pg_promote(false)', 'n1');
    await askMember(cluster, 'create table later as select 7 as id', 'n2');
    await expect.poll(rewinds, { timeout: 60_000 }).toBeGreaterThan(before);
    await cluster.waitHealthy();
    await expect.poll(() => askMember(cluster, 'table later', 'n1')).toBe('7');
  });

  test('a former primary holds no dead rows back for a subscription', async () => {
    const slots =
      "select count(*) from pg_replication_slots where slot_name = 'pg_conflict_detection'";
    await askMember(
      cluster,
      `create subscription kept connection 'host=/nowhere' publication p
       with (connect = false, slot_name = none, retain_dead_tuples = true)`,
    );
    await expect.poll(() => askMember(cluster, slots)).toBe('1');
    for (const [next, former] of [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      await cluster.must('switchover', next);
      await cluster.waitHealthy();
      expect(await askMember(cluster, slots, former)).toBe('0');
      await expect.poll(() => askMember(cluster, slots, next)).toBe('1');
    }
    await askMember(cluster, 'drop subscription kept');
  });

  test('under the default wal_level, a logical slot waits for the quorum and survives a failover', async () => {
    const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
    const changes = (how: 'peek' | 'get') =>
      ask(`set statement_timeout = '5s';
        select count(*) from pg_logical_slot_${how}_changes('feed', null, null) where data ~ ':777'`);
    expect(await ask('show sync_replication_slots', 'n1')).toBe('off');
    await ask(
      "select pg_create_logical_replication_slot('feed', 'test_decoding', false, false, true)",
    );
    const copies = async () => {
      await ask('select pg_log_standby_snapshot()');
      await changes('get').catch(String);
      return ask('select count(*) from pg_replication_slots where synced and not temporary', 'n1');
    };
    await expect.poll(copies, { timeout: 60_000 }).toBe('1');

    await cluster.must('stop', 'n1');
    await cluster.must('stop', 'n3', '--force');
    await ask('set synchronous_commit = local; insert into later values (777)');
    await expect(changes('peek')).rejects.toThrow('statement timeout');
    await cluster.must('start', 'n1');
    await cluster.must('start', 'n3');
    await cluster.waitHealthy();
    await expect.poll(() => ask('select max(id) from later', 'n1')).toBe('777');

    await cluster.must('promote', 'n1', '--force');
    await cluster.waitHealthy();
    await expect.poll(() => changes('peek').catch(String)).toBe('1');

    await cluster.must('set', 'wal_level=logical');
    await cluster.must('set', 'wal_level=replica');
    await cluster.waitHealthy();
    await expect.poll(() => changes('peek').catch(String)).toBe('1');
    await ask("select pg_drop_replication_slot('feed')");
    for (const member of ['n1', 'n2'])
      await expect.poll(() => ask('show sync_replication_slots', member)).toBe('off');
    await cluster.must('destroy', '--yes');
  });

  test('a replica on a shared volume takes over', async () => {
    await cluster.up(
      sharedManifest({
        volume: cluster.volume,
        version: 19,
        firstPort: cluster.firstPort,
        settings: { summarize_wal: 'on' },
      }),
    );
    const repository = repositoryIn(cluster);
    await cluster.must('backup', '--to', repository);
    await askMember(cluster, 'create table t as select generate_series(1, 1000) as id');
    await cluster.must('backup', '--to', repository, '--incremental');
    await cluster.kill('n1');
    await cluster.waitHealthy();
    expect(await askMember(cluster, 'select count(*) from t')).toBe('1000');
  });

  test('an incremental backup is restored', async () => {
    await cluster.must('restore', '--from', repositoryIn(cluster), '--as', 'copy');
    const { stdout } = await cluster.cli(
      'sql',
      '--cluster',
      'copy',
      '-c',
      'select count(*) from t',
    );
    expect(stdout).toContain('1000');
  });
});

const repositoryIn = ({ folder }: TestCluster): string => join(folder, 'backups');
