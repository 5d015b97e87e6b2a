/** A cluster that takes and prunes its backups by itself. */
import { existsSync, readdirSync, rmSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { leaseFile } from '../src/backup/lock.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { kinds, listed, OFTEN, PERIOD_MS, RARELY, until } from './support/schedules.ts';

/** Waits for a backup that begins after now. */
function another(cluster: TestCluster): ReturnType<typeof until> {
  const now = new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '');
  return until(cluster, ({ last }) => last !== null && last.label.slice(0, 16) > now);
}

describe('a quorum group with a schedule', () => {
  let cluster: TestCluster;
  let repository: string;
  const up = (backup: string): Promise<unknown> =>
    cluster.up(
      quorumManifest({
        cluster: 'quorum',
        version: 18,
        firstPort: cluster.firstPort,
        backup: `{ to: ${repository}, ${backup} }`,
        settings: { shared_buffers: '32MB' },
      }),
    );
  const inSystem = (name: string): string =>
    join(
      repository,
      readdirSync(repository).find((one) => one.startsWith('quorum-'))!,
      name,
    );

  beforeAll(async () => {
    cluster = await TestCluster.open();
    repository = join(cluster.folder, 'backups');
    await up(`full: ${RARELY}`);
  });
  afterAll(() => cluster?.destroy());

  test('takes the first backup at once, and shows it', async () => {
    const { backups } = await until(cluster, ({ last, running }) => last !== null && !running);
    expect(backups).toMatchObject({
      last: { kind: 'full' },
      restorableFrom: backups.last!.stoppedAt,
      next: { kind: 'full', at: expect.stringContaining('-02-29T00:00') },
      overdue: false,
      errors: [],
    });
    expect((await cluster.cli('status')).stdout).toMatch(
      /Backups: the last ended .* ago .*; restorable from .*; the next \(full\) is due at/,
    );
  });

  test('takes one backup for each time, through a failover and the loss of its agent', async () => {
    const before = (await listed(cluster)).length;
    await up(`full: ${OFTEN}, rate: 20MB`);
    await another(cluster);
    expect((await listed(cluster)).at(-1)).toMatchObject({ source: 'n2' });
    await cluster.kill('n1');
    await until(cluster, (_, { primary }) => primary === 'n2');
    const { archive } = await until(
      cluster,
      ({ running }) => running?.progress.includes('%') === true,
    );
    await cluster.killAgentAndWatchdogs(archive!.host!);
    expect((await another(cluster)).archive!.host).not.toBe(archive!.host);
    await up(`full: ${RARELY}`);
    await until(cluster, ({ running, next }) => running === null && next!.at.includes('-02-29'));
    const all = await listed(cluster);
    const periods = all
      .slice(before)
      .map((one) => Math.floor(Date.parse(one.startedAt) / PERIOD_MS));
    expect(periods).toEqual([...new Set(periods)]);
    expect(all.map(({ timeline }) => timeline)).toEqual(expect.arrayContaining([1, 2]));
    expect(all.flatMap(({ walMissing }) => walMissing)).toEqual([]);
    expect(await kinds(cluster)).toContain('backup-done');
  });

  test('removes old backups and WAL, and a pinned backup stays sound', async () => {
    const [first, ...later] = await listed(cluster);
    await cluster.must('backup', 'pin', first!.label);
    await cluster.must('backup');
    await up(`full: ${RARELY}, keep: { monthly: 1 }`);
    await expect.poll(() => kinds(cluster), { timeout: 60_000 }).toContain('backup-pruned');
    const [pinned, newest, ...others] = await listed(cluster);
    expect([pinned, others]).toMatchObject([
      { label: first!.label, pinned: true, walPruned: true, walMissing: [] },
      [],
    ]);
    await until(cluster, ({ restorableFrom }) => restorableFrom === newest!.stoppedAt);
    expect(await cluster.must('backup', 'verify', first!.label)).toMatchObject({ sound: true });
    expect(await cluster.cli('restore', '--as', 'old', '--to', later[0]!.startedAt)).toMatchObject({
      stderr: expect.stringContaining('was removed as too old'),
    });
    expect((await cluster.cli('backup', 'rm', '--expired', '--dry-run')).stdout).toMatch(
      /-full +pinned\n.*-full +newest, window, monthly\nThere is nothing to remove/,
    );
  });

  test('restores the pinned backup without archived WAL', async () => {
    const [pinned] = await listed(cluster);
    expect(await cluster.must('backup', 'verify', '--restore', pinned!.label)).toMatchObject({
      sound: true,
    });
  });

  test.each([
    // Here a job of the primary's agent finds it.
    [['restore', '--in-place', '--yes'], 'missing', 3],
    [['backup', 'ls'], 'missing', 0],
    [['backup', 'verify'], 'empty', 3],
  ])('takes a backup when %j has found a segment %s', async (command, damage, code) => {
    await up(`full: ${RARELY}`);
    for (let i = 0; i < 3; i += 1)
      await askMember(cluster, "select pg_create_restore_point('p'), pg_switch_wal()");
    const name = (await askMember(
      cluster,
      'select pg_walfile_name(pg_current_wal_lsn() - 20000000)',
    ))!;
    // A lag of 0 alone may come from reports that are older than this WAL.
    await until(
      cluster,
      (_, { archive }) => (archive!.segment ?? '') > name && archive!.lagBytes === 0,
    );
    expect(existsSync(inSystem(`wal/${name}`))).toBe(true);
    const taken = another(cluster);
    // The lock keeps the backup back, which would close the gap before the status is seen.
    await until(cluster, ({ running }) => running === null);
    const held = await leaseFile(inSystem('schedule.lock'), 'a job of another host');
    try {
      (damage === 'missing' ? rmSync : truncateSync)(inSystem(`wal/${name}`));
      expect(await cluster.cli(...command)).toMatchObject({ code });
      if (code === 0) expect(await cluster.group()).toMatchObject({ restorable: false });
      else await until(cluster, (_, { restorable }) => restorable === false);
    } finally {
      await held.release();
    }
    const { backups } = await taken;
    expect(backups.restorableFrom).toBe(backups.last!.stoppedAt);
    expect(existsSync(inSystem(`damaged/${name}`))).toBe(damage === 'empty');
  });

  test('is degraded while a backup is overdue, which hinders no operation', async () => {
    const held = await leaseFile(inSystem('lock'), 'a backup by hand');
    try {
      await up(`full: ${RARELY}, incremental: ${OFTEN}`);
      expect(
        await until(cluster, ({ overdue }, { reason }) => overdue && reason.includes('by hand')),
      ).toMatchObject({
        state: 'degraded',
      });
      await cluster.must('up');
      await cluster.must('switchover');
      await cluster.must('restart');
      await cluster.must('set', 'work_mem=8MB');
    } finally {
      await held.release();
    }
    await until(
      cluster,
      ({ last }, { state }) => last!.kind === 'incremental' && state === 'healthy',
    );
    expect(await kinds(cluster)).toContain('backup-overdue');
  });
});
