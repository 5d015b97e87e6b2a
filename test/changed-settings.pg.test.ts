/** Users change settings on which the cluster relies. pgorbit reverts or reports this. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { MemberStatus } from '../src/model/api.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { onVersion } from './support/versions.ts';
import { oneHostQuorum } from './support/one-host-quorum.ts';

const NAMES = 'show synchronous_standby_names';

async function alterSystem(cluster: TestCluster, set: string, member?: string): Promise<void> {
  await askMember(cluster, `alter system set ${set}`, member);
  await askMember(cluster, 'select pg_reload_conf()', member);
}

const codes = ({ problems }: MemberStatus): string[] => problems.map(({ code }) => code);
const putBack = async (cluster: TestCluster, name: string): Promise<boolean> =>
  (await cluster.events()).some(
    ({ kind, message }) => kind === 'setting-put-back' && message.includes(name),
  );

describe.each(
  onVersion(15).map(
    (version) => [version, version === 18 ? { allow_alter_system: 'on' } : {}] as const,
  ),
)('a quorum group of PostgreSQL %i where ALTER SYSTEM is allowed', (version, settings) => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(
      oneHostQuorum({
        cluster: 'allowed',
        version,
        settings,
        firstPort: cluster.firstPort,
      }),
    );
    await cluster.waitHealthy({ members: 3 });
  });
  afterAll(() => cluster?.destroy());

  test('restores synchronous_standby_names and reports an event', async () => {
    const names = await askMember(cluster, NAMES);
    expect(names).toContain('ANY 1');
    await alterSystem(cluster, "synchronous_standby_names = ''");
    await expect.poll(() => askMember(cluster, NAMES)).toBe(names);
    await expect.poll(() => putBack(cluster, 'synchronous_standby_names')).toBe(true);
  });

  test('reverts a setting that would disable the quorum, and keeps other settings of the user', async () => {
    await alterSystem(cluster, "work_mem = '9MB'");
    await alterSystem(cluster, 'synchronous_commit = off');
    await expect.poll(() => askMember(cluster, 'show synchronous_commit')).toBe('on');
    expect(await askMember(cluster, 'show work_mem')).toBe('9MB');
    await alterSystem(cluster, "max_slot_wal_keep_size = '1GB'");
    await expect.poll(async () => codes(await cluster.primary())).toEqual(['setting-overridden']);
    expect(await cluster.group()).toMatchObject({ state: 'healthy' });
    await askMember(cluster, 'alter system reset max_slot_wal_keep_size');
    await askMember(cluster, 'select pg_reload_conf()');
  });

  test("reports roles whose commits do not wait for the quorum, and resets role settings of pgorbit's accounts", async () => {
    await askMember(cluster, 'create role app');
    await askMember(cluster, 'alter role app set synchronous_commit = off');
    await askMember(cluster, 'alter role pgorbit_agent set default_transaction_read_only = on');
    await askMember(cluster, 'alter role pgorbit_agent set role = app');
    await expect.poll(async () => codes(await cluster.primary())).toEqual(['commits-weakened']);
    await expect
      .poll(() =>
        askMember(
          cluster,
          "select count(*) from pg_db_role_setting s join pg_roles r on r.oid = setrole where rolname = 'pgorbit_agent'",
        ),
      )
      .toBe('0');
    await askMember(cluster, 'drop role app');
  });

  test('reports that replay is paused, and since when', async () => {
    await askMember(cluster, 'select pg_wal_replay_pause()', 'n2');
    await expect
      .poll(() => cluster.group())
      .toMatchObject({ state: 'degraded', reason: expect.stringContaining('replay is paused') });
    expect((await cluster.member('n2')).problems).toMatchObject([
      { code: 'replay-paused', since: expect.stringMatching(/^2/) },
    ]);
    expect((await cluster.events()).some(({ kind }) => kind === 'replay-paused')).toBe(true);
    await askMember(cluster, 'select pg_wal_replay_resume()', 'n2');
    await cluster.waitHealthy();
  });
});

test('unknown names in synchronous_standby_names block an asynchronous group only for a moment', async () => {
  const cluster = await TestCluster.open();
  try {
    await cluster.up(
      sharedManifest({
        cluster: 'ghost',
        version: 15,
        volume: cluster.volume,
        driver: 'copy',
        replicas: 1,
        hosts: 1,
        firstPort: cluster.firstPort,
      }),
    );
    await alterSystem(cluster, "synchronous_standby_names = 'ghost'");
    await askMember(cluster, 'create table written (id int)');
    await expect.poll(() => askMember(cluster, NAMES)).toBe('');
    await expect.poll(() => putBack(cluster, 'synchronous_standby_names')).toBe(true);
  } finally {
    await cluster.destroy();
  }
});
