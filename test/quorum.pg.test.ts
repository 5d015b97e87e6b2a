/**
 * A quorum group on local storage with two copies of the data and a logger. Whatever fails, no
 * acknowledged commit is lost.
 */
import { readlinkSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { withDescendants } from '../src/system/proc.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { processesOf, signal } from './support/host.ts';
import { onVersion } from './support/versions.ts';
import {
  cluster,
  fromN1,
  underWriter,
  useQuorumGroup,
  whole,
  WRITABLE_MS,
} from './support/quorum-group.ts';

describe.each(onVersion(18))('a quorum group of PostgreSQL %i', (version) => {
  useQuorumGroup(version);

  test('every commit waits for one of the other two voters, whose names contain the term', async () => {
    expect(await askMember(cluster, 'show synchronous_standby_names')).toBe(
      'ANY 1 ("n2@1", "n3@1")',
    );
    expect(
      await askMember(
        cluster,
        "select string_agg(application_name, ',' order by application_name) from pg_stat_replication",
      ),
    ).toBe('n2@1,n3@1');
  });

  test('kill -9 of the primary: the replica takes over, and the old primary returns as a replica', async () => {
    await fromN1();
    await underWriter(async () => {
      // An attempt to switch the quorum off must not cost a commit.
      if (version >= 17) {
        await expect(
          askMember(cluster, "alter system set synchronous_standby_names = ''"),
        ).rejects.toThrow('ALTER SYSTEM is not allowed in this environment');
        await askMember(cluster, 'select pg_reload_conf()');
      }
      await cluster.kill('n1');
    });
    await whole();
    expect(await cluster.group()).toMatchObject({ primary: 'n2' });
  });

  test('loss of the primary and its data: the replica takes over, and the old primary is copied again', async () => {
    await fromN1();
    const { pid } = await cluster.member('n1');
    const storage = join(readlinkSync(`/proc/${pid}/cwd`), '..');
    const family = withDescendants([pid!]);
    await underWriter(async () => {
      renameSync(storage, `${storage}.lost`);
      signal(family, 'SIGKILL');
    });
    await whole();
    expect((await cluster.group()).primary).toBe('n2');
    rmSync(`${storage}.lost`, { recursive: true });
  });

  test('the last copy of the data is elected although somebody promoted it by hand', async () => {
    await fromN1();
    await askMember(cluster, 'create table kept as select 1 as id');
    await expect.poll(() => askMember(cluster, 'select id from kept', 'n2')).toBe('1');
    const { pid } = await cluster.member('n1');
    const storage = join(readlinkSync(`/proc/${pid}/cwd`), '..');
    // Freeze the logger. The election waits for its promise, which leaves time to promote n2.
    const logger = await cluster.member('n3');
    signal([logger.pid!], 'SIGSTOP');
    try {
      renameSync(storage, `${storage}.lost`);
      signal(withDescendants([pid!]), 'SIGKILL');
      await expect.poll(() => askMember(cluster, 'show primary_conninfo', 'n2')).toBe('');
      await askMember(cluster, 'select pg_promote(false)', 'n2');
      await expect.poll(async () => (await cluster.member('n2')).pid).toBeNull();
    } finally {
      signal([logger.pid!], 'SIGCONT');
    }
    await cluster.waitHealthy({ members: 3 });
    expect((await cluster.group()).primary).toBe('n2');
    expect(await askMember(cluster, 'select id from kept', 'n1')).toBe('1');
    rmSync(`${storage}.lost`, { recursive: true });
  });

  test('kill -9 during a bulk load: no acknowledged commit is lost', async () => {
    await fromN1();
    for (const moment of [400, 900]) {
      const { primary } = await cluster.group();
      await underWriter(async () => {
        const loading = askMember(
          cluster,
          "select pg_logical_emit_message(false, 'bulk', repeat('x', 30000)) from generate_series(1, 1000000)",
        ).catch(String);
        await sleep(moment);
        await cluster.kill(primary ?? '');
        await loading;
      });
      await whole();
    }
  });

  test('the WAL of the logger is sufficient, even if it ends within a record', async () => {
    await fromN1();
    // More than a segment, and far more than the socket of the frozen replica holds.
    const emit = "select pg_logical_emit_message(false, 'bulk', repeat('x', 24000000))";
    const lsnOf = async (sql: string): Promise<bigint> =>
      parseLsn((await askMember(cluster, sql, 'n1')) ?? '');
    const flushers = await askMember(
      cluster,
      "select string_agg(pid::text, ' ') from pg_stat_activity where backend_type in ('walwriter', 'background writer', 'checkpointer', 'autovacuum launcher')",
    );
    const replica = withDescendants([(await cluster.member('n2')).pid!]);
    let end: bigint;
    signal(replica, 'SIGSTOP');
    try {
      await lsnOf(emit);
      await askMember(cluster, 'create table before_torn as select 1 as id', 'n1');
      // Without these processes, WAL is flushed only up to the end of the last full segment.
      signal(flushers!.split(' ').map(Number), 'SIGSTOP');
      end = await lsnOf(emit);
      const logged = "select flush_lsn from pg_stat_replication where application_name ~ '^n3@'";
      await expect.poll(() => lsnOf(logged)).toBeGreaterThan(end - 23_000_000n);
    } finally {
      // The agent is killed too, so that the old primary cannot take part in the election.
      signal(await processesOf(cluster, 'h1'), 'SIGKILL');
      signal(replica, 'SIGCONT');
    }
    const group = async () => (await cluster.call('GET /v1/status', {}, 'h2')).groups[0];
    await expect.poll(group, { timeout: WRITABLE_MS }).toMatchObject({ primary: 'n2' });
    await cluster.must('up');
    await cluster.waitHealthy({ members: 3 });
    const elected = (await cluster.events()).findLast((event) => event.kind === 'elected');
    expect(elected?.message).toMatch(/elected n2.*streams WAL up to .* from n3/);
    expect(await askMember(cluster, 'select id from before_torn', 'n2')).toBe('1');
    // The new timeline begins before the record of which the logger had only a part.
    const history = "'pg_wal/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '.history'";
    const forks = (await askMember(cluster, `select pg_read_file(${history})`, 'n2'))!.match(
      /\w+\/\w+/g,
    );
    expect(parseLsn(forks!.at(-1)!)).toBeLessThan(end - 24_000_000n);
  });

  test.skipIf(version < 17)(
    'a logical slot with failover enabled continues on the new primary (only from PostgreSQL 17 on)',
    async () => {
      await fromN1();
      await askMember(
        cluster,
        'create table told (id int primary key); create publication news for table told',
      );
      await createSlot('subscriber');
      const synced =
        "select count(*) from pg_replication_slots where slot_name = 'subscriber' and synced and not temporary";
      await expect
        .poll(
          async () => {
            // The synchronized slot is complete only after the primary's slot has advanced to the
            // oldest WAL and catalog rows that the standby retains.
            await askMember(cluster, 'select pg_log_standby_snapshot()');
            await askMember(
              cluster,
              "select pg_replication_slot_advance('subscriber', pg_current_wal_lsn())",
            );
            return askMember(cluster, synced, 'n2');
          },
          { timeout: 60_000, interval: 500 },
        )
        .toBe('1');
      await askMember(cluster, 'insert into told values (1), (2)');
      await cluster.kill('n1');
      await cluster.waitHealthy({ members: 3 });
      expect((await cluster.group()).primary).toBe('n2');
      const changes =
        "select count(*) from pg_logical_slot_peek_binary_changes('subscriber', null, null, 'proto_version', '1', 'publication_names', 'news') where substr(data, 1, 1) = 'I'::bytea";
      expect(await askMember(cluster, changes)).toBe('2');
    },
  );

  /**
   * Creates a logical slot that is copied to standbys. It is dropped even if the test fails, because
   * the switchovers of the next tests would wait for its consumer.
   */
  async function createSlot(name: string): Promise<void> {
    onTestFinished(
      async () =>
        void (await askMember(
          cluster,
          `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '${name}'`,
        )),
    );
    await askMember(
      cluster,
      `select pg_create_logical_replication_slot('${name}', 'pgoutput', false, false, true)`,
    );
  }

  /** Returns the process ID of the slot synchronization worker on n2, or 0. */
  const copier = async (): Promise<number> =>
    Number(
      await askMember(
        cluster,
        "select max(pid) from pg_stat_activity where backend_type = 'slotsync worker'",
        'n2',
      ),
    );

  test.skipIf(version < 17)(
    'a switchover waits until the new primary has the logical slots (only from PostgreSQL 17 on)',
    async () => {
      await fromN1();
      // This common hardening measure must not lock out the slot synchronization worker.
      await askMember(cluster, 'revoke connect on database postgres from public');
      const former = await copier();
      // Force a reconnect. Do it on n2: the primary sees the worker under the WAL receiver's name.
      await askMember(
        cluster,
        "select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'slotsync worker'",
        'n2',
      );
      // Suspend the new worker, so that n2 copies the slot only after replaying later transactions.
      // Such a copy stays incomplete until the slot's consumer has consumed these transactions too.
      await expect
        .poll(async () => [0, former].includes(await copier()), { timeout: 60_000 })
        .toBe(false);
      const worker = await copier();
      signal([worker], 'SIGSTOP');
      await createSlot('fresh');
      await askMember(
        cluster,
        'create table later (); drop table later; select pg_log_standby_snapshot()',
      );
      const later = await askMember(cluster, 'select pg_current_wal_insert_lsn()');
      await expect
        .poll(
          () => askMember(cluster, `select pg_last_wal_replay_lsn() + 40 >= '${later}'`, 'n2'),
          { timeout: 60_000 },
        )
        .toBe('true');
      signal([worker], 'SIGCONT');
      const { ended } = cluster.start(['switchover', '--to', 'n2']);
      // A reload wakes the slot synchronization worker, which otherwise may sleep for 30 s.
      const wake = (): Promise<unknown> => askMember(cluster, 'select pg_reload_conf()', 'n2');
      await expect
        .poll(async () => (await wake(), (await cluster.member('n2')).problems))
        .toMatchObject([{ code: 'slot-incomplete' }]);
      expect(await cluster.group()).toMatchObject({ primary: 'n1' });
      await expect
        .poll(
          async () => {
            if ((await cluster.group()).primary !== 'n1') return 'n2';
            await askMember(cluster, 'select pg_log_standby_snapshot()', 'n1');
            await askMember(
              cluster,
              "select pg_replication_slot_advance('fresh', pg_current_wal_lsn())",
              'n1',
            );
            await wake();
            return 'n1';
          },
          { interval: 500 },
        )
        .toBe('n2');
      expect(await ended).toMatchObject({ code: 0 });
    },
  );

  test('a switchover under load', async () => {
    const { primary } = await cluster.group();
    await underWriter(async () => void (await cluster.must('switchover')));
    await whole();
    expect((await cluster.group()).primary).not.toBe(primary);
  });
});
