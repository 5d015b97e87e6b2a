import { appendFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { postgresAccount } from '../../system/account.ts';
import { parseLsn } from '../../system/lsn.ts';
import { command, TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { readControlFile } from '../control.ts';
import { isolateKept } from '../isolate-kept.ts';
import {
  caughtUp,
  conninfo,
  follow,
  makePair,
  promote,
  rewindTo,
  expectSame,
} from './testing/pair.ts';
import { work } from './testing/workload.ts';

async function started(
  version: number,
  settings: Record<string, string | number> = {},
): Promise<{ old: TestPostgres; next: TestPostgres }> {
  const pair = await makePair(version, settings);
  await work(pair.old, 21, 10, { checkpoints: true });
  return pair;
}

describe.each(suiteVersions(18))('a member of PostgreSQL %i', (version) => {
  it('needs no change if it did not diverge', async () => {
    const { old, next } = await started(version);
    await caughtUp(old, next);
    await old.stop(); // The shutdown waits until the standby has received everything.
    await promote(next);
    await work(next, 22, 5, { checkpoints: false });
    const written: number[] = [];
    const result = await rewindTo(old, next, { beforeWriting: async () => void written.push(1) });
    expect([result.how, result.from, result.to, written]).toEqual(['nothing-to-do', 1, 2, []]);
    await follow(old, next);
    await expectSame(old, next);
  });

  it('has its WAL truncated if it diverged only by an incomplete record at the end of a segment', async () => {
    const { old, next } = await started(version);
    await caughtUp(old, next);
    await next.stop();
    const segment = await old.value('select pg_walfile_name(pg_current_wal_lsn())');
    // Write a record that is longer than a segment, then remove its last part, as if the disk had
    // been full.
    await old.value(
      `select length(pg_logical_emit_message(false, 'long', repeat('x', 20000000))::text)`,
    );
    await old.value('create table beyond ()');
    await old.kill();
    for (const name of readdirSync(old.walDir))
      if (/^[0-9A-F]{24}$/.test(name) && name > segment) rmSync(join(old.walDir, name));
    next.configure({ primary_conninfo: '' });
    await next.start();
    await promote(next);
    await work(next, 24, 5, { checkpoints: false });
    expect(await rewindTo(old, next)).toMatchObject({ how: 'cut', from: 1, to: 2 });
    expect((await rewindTo(old, next)).how).toBe('nothing-to-do');
    await follow(old, next);
    await expectSame(old, next);
  });

  it.each([{ wal: 'kept' }, { wal: 'gone' }])(
    'is rewound although the new primary has not flushed the common changes: from an older checkpoint if its WAL is kept, otherwise after a new one (WAL $wal)',
    async ({ wal }) => {
      const sizes =
        wal === 'kept'
          ? {}
          : { wal_keep_size: 0, wal_recycle: 'off', min_wal_size: '32MB', max_wal_size: '64MB' };
      const { old, next } = await started(version, { ...sizes, bgwriter_lru_maxpages: 0 });
      for (let round = 0; round < 3; round++) {
        await work(old, 23 + round, 4, { checkpoints: false });
        await old.value('select pg_switch_wal()');
        await caughtUp(old, next);
        await old.value('checkpoint');
      }
      // The standby has the following changes only in shared buffers, although they precede the old
      // primary's last checkpoint.
      await old.value(
        'create table lagging as select g as id, 0 as n from generate_series(1, 500) g',
      );
      await old.value('update lagging set n = 1');
      await old.value('checkpoint');
      await caughtUp(old, next);
      const before = await readControlFile(next.data);
      const { checkpoint } = await readControlFile(old.data);
      expect(parseLsn(before.redo)).toBeLessThan(parseLsn(checkpoint) - 0x200_0000n);
      await promote(next);
      await old.value('update lagging set n = 2');
      await work(old, 31, 4, { checkpoints: false });
      await work(next, 32, 1, { checkpoints: false });
      await old.kill();
      expect((await readControlFile(next.data)).redo).toBe(before.redo);
      expect((await rewindTo(old, next)).how).toBe('rewound');
      const { redo } = await readControlFile(next.data);
      await follow(old, next);
      await expectSame(old, next);
      expect(await old.value('select sum(n) from lagging')).toBe('500');
      if (wal === 'kept') expect(redo).toBe(before.redo);
      else expect(parseLsn(redo)).toBeGreaterThan(parseLsn(checkpoint));
    },
  );

  it('is rewound if it was a standby that had replayed more WAL than the promoted standby', async () => {
    const { old, next } = await started(version);
    await caughtUp(old, next);
    await next.stop();
    const ahead = await next.copyAsStandby({ primary_conninfo: conninfo(old) });
    onTestFinished(() => ahead.destroy());
    await next.start();
    await caughtUp(old, next);
    await caughtUp(old, ahead);
    // This creates a restartpoint. Later checkpoints are only replayed.
    await ahead.value('checkpoint');
    await work(old, 41, 6, { checkpoints: true });
    await old.value('checkpoint');
    await work(old, 42, 6, { checkpoints: false });
    await caughtUp(old, next);
    appendFileSync(join(next.data, 'postgresql.conf'), `primary_conninfo = ''\n`);
    await next.value('select pg_reload_conf()');
    while ((await next.value('select count(*) from pg_stat_wal_receiver')) !== '0') await pause(20);
    await work(old, 43, 10, { checkpoints: true });
    await caughtUp(old, ahead);
    await old.kill();
    await ahead.kill();
    await promote(next);
    await work(next, 44, 10, { checkpoints: true });
    for (const member of [ahead, old]) {
      expect(await rewindTo(member, next)).toMatchObject({ how: 'rewound', from: 1, to: 2 });
      await follow(member, next);
      await expectSame(member, next);
    }
  });

  it('counts and keeps the commits of a standby that crashed before it noted its timeline', async () => {
    const { old, next } = await makePair(version, { bgwriter_lru_maxpages: 0 });
    await next.stop();
    const [crashed, behind] = [
      await next.copyAsStandby({ primary_conninfo: conninfo(next) }),
      await next.copyAsStandby({ primary_conninfo: conninfo(old) }),
    ];
    onTestFinished(() => crashed.destroy());
    onTestFinished(() => behind.destroy());
    await next.start();
    await old.value('create table late (i int)');
    for (const standby of [next, behind]) await caughtUp(old, standby);
    await old.stop();
    await promote(next);
    await next.value('insert into late values (1)');
    await caughtUp(next, crashed);
    await crashed.kill();
    expect(await readControlFile(crashed.data)).toMatchObject({
      timeline: 1,
      minRecoveryTimeline: 1,
    });

    const kept = await TestPostgres.create(version);
    onTestFinished(() => kept.destroy());
    await kept.stop();
    rmSync(kept.data, { recursive: true });
    await command('cp', ['-a', crashed.data, kept.data]);
    await (await postgresAccount()).run(isolateKept, { dataDir: kept.data });
    appendFileSync(
      join(kept.data, 'postgresql.auto.conf'),
      `listen_addresses = '127.0.0.1'\nport = ${kept.port}\n`,
    );
    await kept.start();
    await expect.poll(() => kept.value('table late')).toBe('1');

    // With this file, it takes the next number for its own timeline.
    writeFileSync(join(behind.walDir, '00000002.history'), '');
    await promote(behind);
    expect(await rewindTo(crashed, behind)).toMatchObject({
      how: 'rewound',
      from: 2,
      to: 3,
      discarded: { commits: 1 },
    });
    await follow(crashed, behind);
    await expectSame(crashed, behind);
  });

  it("is rewound although the source's restartpoint had full_page_writes off, as after pg_upgrade", async () => {
    const { old, next } = await makePair(version);
    const restartWith = async (value: string) => {
      await old.stop();
      appendFileSync(join(old.data, 'postgresql.conf'), `full_page_writes = ${value}\n`);
      await old.start();
      await old.value('checkpoint');
    };
    await restartWith('off');
    await caughtUp(old, next);
    await next.value('checkpoint');
    await restartWith('on');
    // With many dirty pages, the spread checkpoint after the promotion takes minutes.
    await old.value(
      'create table dirty with (fillfactor = 10) as select generate_series(1, 40000)',
    );
    await caughtUp(old, next);
    await promote(next);
    await old.value('create table diverged as select 1');
    await old.kill();
    expect(await next.value('select full_page_writes from pg_control_checkpoint()')).toBe('false');
    expect(await rewindTo(old, next)).toMatchObject({ how: 'rewound' });
    await follow(old, next);
    await expectSame(old, next);
  });

  it("has the new primary's tablespaces after a rewind, whichever side changed, dropped or created them", async () => {
    const { old, next } = await started(version);
    const create = async (on: TestPostgres, name: string): Promise<void> => {
      await on.value(`create tablespace ${name} location ''`);
      await on.value(
        `create table in_${name} tablespace ${name} as select g, 0 as n from generate_series(1, 5000) g`,
      );
    };
    await create(old, 'changed');
    await create(old, 'dropped');
    await caughtUp(old, next);
    await promote(next);
    await old.value('update in_changed set n = 1 where g % 100 = 0');
    await old.value('drop table in_dropped');
    await old.value('drop tablespace dropped');
    await create(old, 'gone');
    await next.value('update in_changed set n = 2 where g % 150 = 0');
    await create(next, 'later');
    await old.kill();
    expect((await rewindTo(old, next)).how).toBe('rewound');
    await follow(old, next);
    await expectSame(old, next);
    expect(await old.value('select sum(n) from in_changed')).toBe('66');
    expect(readdirSync(join(old.data, 'pg_tblspc')).sort()).toEqual(
      readdirSync(join(next.data, 'pg_tblspc')).sort(),
    );
  });

  it('can be rewound to an older timeline, and to one whose number is reused', async () => {
    const { old, next } = await started(version);
    await caughtUp(old, next);
    await promote(next);
    await work(next, 51, 8, { checkpoints: true });
    await work(old, 52, 8, { checkpoints: true });
    await next.kill();
    expect(await rewindTo(next, old)).toMatchObject({ how: 'rewound', from: 2, to: 1 });
    await follow(next, old);
    await expectSame(next, old);
    // This promotion creates timeline 2 again, at another position. The rewind has removed all
    // traces of the earlier timeline 2.
    await promote(next);
    await work(next, 53, 8, { checkpoints: true });
    await work(old, 54, 8, { checkpoints: true });
    await old.kill();
    expect(await rewindTo(old, next)).toMatchObject({ how: 'rewound', from: 1, to: 2 });
    await follow(old, next);
    await expectSame(old, next);
  });
});
