/**
 * Shows with an unmodified PostgreSQL what proof.ts guards against: a standby acknowledges a commit
 * that it does not have and will never receive.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { caughtUp, conninfo, promote } from '../../engine/rewind/testing/pair.ts';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';

// The settings that pgorbit uses. A standby of PostgreSQL 15 reports its WAL position when the
// position changes, or once a second; version 18 also reports it whenever streaming starts.
const SETTINGS = {
  fsync: 'off',
  wal_keep_size: '1GB',
  max_wal_size: '1GB',
  checkpoint_timeout: '1h',
  hot_standby: 'on',
  wal_receiver_status_interval: '1s',
};

async function set(server: TestPostgres, name: string, value: string): Promise<void> {
  await server.value(`alter system set ${name} = '${value}'`);
  await server.value('select pg_reload_conf()');
}

/**
 * Creates `primary`, which was promoted to timeline 2, and the standbys c and d. Both standbys have
 * WAL of timeline 1 from after the fork, in the segment in which timeline 2 begins.
 */
async function forked(
  version: number,
): Promise<{ primary: TestPostgres; c: TestPostgres; d: TestPostgres }> {
  const former = await TestPostgres.create(version, { settings: SETTINGS });
  onTestFinished(() => former.destroy());
  await former.value('create table kept (id int primary key)');
  await former.stop();
  const standby = async (settings = {}): Promise<TestPostgres> => {
    const made = await former.copyAsStandby({ primary_conninfo: conninfo(former), ...settings });
    onTestFinished(() => made.destroy());
    return made;
  };
  // After a reload, commits would not wait until the checkpointer has read the setting too.
  const primary = await standby({ synchronous_standby_names: 'ANY 1 ("c@2", "d@2")' });
  const [c, d] = [await standby(), await standby()];
  await former.start();
  // A WAL receiver starts streaming at the beginning of a segment, which belongs to both timelines.
  await former.value('select pg_switch_wal()');
  await former.value('insert into kept values (1)');
  await caughtUp(former, primary);
  await set(primary, 'primary_conninfo', '');
  while ((await primary.value('select count(*) from pg_stat_wal_receiver')) !== '0')
    await pause(20);
  await former.value('insert into kept select g from generate_series(1000, 20000) g');
  await caughtUp(former, c);
  await caughtUp(former, d);
  await former.kill();
  await promote(primary);
  return { primary, c, d };
}

/**
 * Changes the upstream and the application_name. With the same upstream a reload would not be
 * enough, because a WAL receiver that fails again and again keeps its connection.
 */
const follow = (standby: TestPostgres, primary: TestPostgres, name: string): Promise<void> =>
  set(standby, 'primary_conninfo', `${conninfo(primary)} application_name=${name}`);

/** Counts the standby's attempts to stream. Each one ends where timeline 2 forks off. */
const rounds = (standby: TestPostgres): number =>
  standby.log.split('End of WAL reached on timeline 1').length - 1;

describe.each(suiteVersions(18))(
  'PostgreSQL %i: a standby with WAL from after the fork',
  (version) => {
    it('acknowledges a commit that it never receives, if synchronous_standby_names lists its name', async () => {
      const { primary, c, d } = await forked(version);
      const session = await primary.connect();
      const { rows } = await session.query<{ pid: number }>('select pg_backend_pid() as pid');
      const waitsFor = (): Promise<string> =>
        primary.value(`select wait_event from pg_stat_activity where pid = ${rows[0]?.pid}`);
      let answer = 'none';
      void session
        .query('insert into kept values (2)')
        .then(() => 'success', String)
        .then((text) => {
          answer = text;
        });
      await expect.poll(waitsFor).toBe('SyncRep');

      await follow(c, primary, 'c@0');
      await expect.poll(() => rounds(c)).toBeGreaterThan(20);
      expect([answer, await waitsFor()]).toEqual(['none', 'SyncRep']);

      await follow(d, primary, 'd@2');
      await expect.poll(() => answer).toBe('success');
      await expect
        .poll(() => d.log)
        .toMatch(
          /new timeline 2 forked off current database system timeline 1 before current recovery point/,
        );
      expect(await d.value('select count(*) from kept where id = 2')).toBe('0');
    });
  },
);
