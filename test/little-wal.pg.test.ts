/** Copies and members whose source keeps hardly any WAL. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { onVersion } from './support/versions.ts';

const SOON = { timeout: 90_000 };
const settings = {
  shared_buffers: '16MB',
  max_slot_wal_keep_size: '48MB',
  wal_keep_size: 0,
  max_wal_size: '64MB',
  min_wal_size: '32MB',
};

describe.each(onVersion(18))('a quorum group that keeps 48 MB of WAL, PostgreSQL %i', (version) => {
  let cluster: TestCluster;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(quorumManifest({ version, firstPort: cluster.firstPort, settings }));
    await askMember(cluster, 'create table t (n int)');
  });
  afterAll(() => cluster?.destroy());

  const ask = (sql: string) => askMember(cluster, sql);
  const messagesOf = async (kind: string): Promise<string[]> =>
    (await cluster.events()).filter((event) => event.kind === kind).map(({ message }) => message);

  /** Writes five segments and has them removed. The slots that match `awaited` get each of them. */
  async function useUpWal(awaited: string): Promise<void> {
    const behind = `select count(*) from pg_replication_slots where ${awaited} and restart_lsn < pg_current_wal_lsn() - 1e6`;
    for (let n = 0; n < 5; n++) {
      await ask(`insert into t values (${n})`);
      await ask('select pg_switch_wal()');
      await expect.poll(() => ask(behind), SOON).toBe('0');
    }
    await ask('checkpoint');
  }

  /** Runs a command, and uses up the WAL as soon as a member sends files for it. */
  async function duringCopy(source: string, ...args: string[]): Promise<void> {
    const sends = "select count(*) from pg_stat_progress_basebackup where phase ~ 'database files'";
    const ended = cluster.cli(...args);
    await expect.poll(() => askMember(cluster, sends, source), SOON).toBe('1');
    await useUpWal('true');
    expect(await ended).toMatchObject({ code: 0 });
  }

  async function isRepaired(member: string): Promise<void> {
    await cluster.must('stop', member);
    await useUpWal(`slot_name <> 'pgorbit_${member}'`);
    await expect
      .poll(() => messagesOf('slot-invalidated'), SOON)
      .toContainEqual(expect.stringContaining(`pgorbit_${member}`));
    const started = cluster.cli('start', member);
    await expect
      .poll(async () => (await cluster.group()).reason, SOON)
      .toMatch(new RegExp(`${member} is .*has already removed the WAL`));
    await started;
    await cluster.waitHealthy();
    const why = expect.stringMatching(new RegExp(`^${member}.*has already removed the WAL`));
    expect(await messagesOf('member-error')).toContainEqual(why);
    expect(await messagesOf('member-reinitialize')).toContainEqual(why);
  }

  test('a replica whose WAL is gone says so, and is copied again', () => isRepaired('n2'));

  test('so is a logger', () => isRepaired('n3'));

  test('backups and standbys get all WAL that is written during their copy', async () => {
    const before = await messagesOf('slot-invalidated');
    const to = join(cluster.folder, 'backups');
    await duringCopy('n1', 'backup', '--to', to, '--rate', '1MB');
    expect(await cluster.must('backup', 'verify', '--from', to)).toMatchObject({ sound: true });
    await duringCopy('n1', 'add', 'standby', '--name', 's1', '--host', 'h3', '--rate', '1MB');
    await duringCopy('n2', 'reinit', 's1', '--from', 'n2');
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 's1'), SOON)
      .toBe(await ask('select count(*) from t'));
    expect(await messagesOf('slot-invalidated')).toEqual(before);
  });
});
