/** Replicas that are behind keep their data, and writes resume without waiting for a long replay. */
import { rm, truncate } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { childrenOf, commandOf } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { onVersion } from './support/versions.ts';

describe.each(onVersion(18))('a quorum group with two replicas, PostgreSQL %i', (version) => {
  let cluster: TestCluster;
  let manifest: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    manifest = quorumManifest({ version, firstPort: cluster.firstPort }).replace(
      'logger',
      'replica',
    );
    await cluster.up(manifest);
    await askMember(cluster, 'create table t (n int)');
  });
  afterAll(() => cluster?.destroy());

  const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
  const reason = async () => (await cluster.group()).reason;
  const primary = async () => (await cluster.group()).primary;
  const messagesOf = async (kind: string) =>
    (await cluster.events()).filter((event) => event.kind === kind).map(({ message }) => message);
  const INSERT = 'insert into t select generate_series(1, 200000)';

  test('a silence of 3 s ends no idle replication connection', async () => {
    const SENDERS = "select string_agg(pid::text, ' ' order by pid) from pg_stat_replication";
    const senders = await ask(SENDERS);
    const signal = (name: string) =>
      senders!.split(' ').map((pid) => process.kill(Number(pid), name));
    signal('SIGSTOP');
    await sleep(3_300);
    signal('SIGCONT');
    await ask('insert into t values (0)');
    expect(await ask(SENDERS)).toBe(senders);
  });

  test('replicas that lose their connection with WAL left to replay keep their data', async () => {
    for (const name of ['n2', 'n3']) await ask('select pg_wal_replay_pause()', name);
    await ask(INSERT);
    await ask('select count(pg_terminate_backend(pid)) from pg_stat_replication');
    await expect.poll(reason).toMatch(/no commit.*n2 .*replay is resumed.*n3 .*replay is resumed/);
    // Evidence against the data would lead to a repair after 10 s.
    await sleep(13_000);
    for (const name of ['n2', 'n3']) await ask('select pg_wal_replay_resume()', name);
    await cluster.waitHealthy();
    expect(await messagesOf('member-reinitialize')).toEqual([]);
  });

  test('the replica that has replayed furthest is elected, and gets the WAL that it lacks', async () => {
    await ask('select pg_wal_replay_pause()', 'n2');
    await ask(INSERT);
    await expect.poll(() => ask('select count(*) from t', 'n3')).toBe('400001');
    await ask('select pg_wal_replay_pause()', 'n3');
    await expect.poll(() => ask('select pg_get_wal_replay_pause_state()', 'n3')).toBe('paused');
    await ask(
      "select pg_terminate_backend(pid, 60000) from pg_stat_replication where application_name like 'n3%'",
    );
    await ask('insert into t values (0)');
    await cluster.kill('n1');
    await expect.poll(primary).toBe('n3');
    expect(await messagesOf('elected')).toEqual([
      expect.stringMatching(/first streams .* from n2/),
    ]);
    expect(await ask('select count(*) from t', 'n3')).toBe('400002');
    await ask('select pg_wal_replay_resume()', 'n2');
    await cluster.waitHealthy();
  });

  test('a crash recovery that outlasts stall_timeout ends in a failover', async () => {
    const { name, pid } = await cluster.primary();
    await ask(INSERT);
    const writer = await ask("select pid from pg_stat_activity where backend_type = 'walwriter'");
    const holder = setInterval(() => {
      const startup = childrenOf(pid!).find((child) => `${commandOf(child)}`.includes('startup'));
      if (startup === undefined) return;
      clearInterval(holder);
      process.kill(startup, 'SIGSTOP');
    }, 2);
    onTestFinished(() => clearInterval(holder));
    process.kill(Number(writer), 'SIGKILL');
    await expect
      .poll(() => messagesOf('primary-hung'))
      .toEqual([expect.stringContaining('recovering from a crash')]);
    await cluster.waitHealthy();
    expect(await primary()).not.toBe(name);
    expect(await ask('select count(*) from t')).toBe('600002');
  });

  test('a replica that accepts no session says so, and holds no election up', async () => {
    const old = (await primary())!;
    const [damaged, sound] = ['n1', 'n2', 'n3'].filter((name) => name !== old) as [string, string];
    const data = await ask('show data_directory', damaged);
    await cluster.must('stop', damaged);
    await truncate(`${data}/global/pg_filenode.map`);
    await cluster.call('POST /v1/member/start', { group: 'main', member: damaged });
    await expect.poll(reason).toContain('accepts no session');
    await cluster.killWithAgent(old);
    await expect.poll(primary).toBe(sound);
    await cluster.must('reinit', damaged, '--force');
    await cluster.must('up');
    expect(await ask('select count(*) from t', damaged)).toBe('600002');
  });

  test('with `reinit: manual`, a member without data waits for a person', async () => {
    await cluster.up(manifest.replace('commit: quorum', 'commit: quorum\n    reinit: manual'));
    if ((await primary()) === 'n3') await cluster.must('switchover');
    await cluster.waitHealthy();
    const data = await ask('show data_directory', 'n3');
    await cluster.must('stop', 'n3');
    await rm(data!, { recursive: true });
    const started = cluster.cli('start', 'n3');
    await expect.poll(reason).toContain('`reinit: manual` leaves to a person');
    expect((await started).code).not.toBe(0);
    await cluster.must('reinit', 'n3');
    await expect.poll(() => ask('select count(*) from t', 'n3')).toBe('600002');
  });
});
