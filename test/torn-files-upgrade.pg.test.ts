/** Files that a power cut has torn keep neither a restore in place nor a major upgrade from working. */
import { chownSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, describe, expect, test, vi } from 'vitest';
import { PORTS } from '../src/engine/upgrade/job.ts';
import { memberDir } from '../src/system/home.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { socketFolder } from '../src/system/socket-folder.ts';
import { TORN } from '../src/system/testing/fixtures.ts';
import { UPGRADE } from './support/major-upgrade.ts';
import {
  ask,
  cluster,
  cutPower,
  expectCommits,
  LONG,
  manifest,
  PATIENT,
  run,
  upgrades,
  useCluster,
  writer,
} from './support/torn-files.ts';

describe('after a power cut, a quorum group with a router, an archive and a branch', LONG, () => {
  useCluster();

  beforeAll(async () => {
    let since = 0;
    for (const tear of Object.values(TORN)) {
      await writer.acknowledgedAfter(since, PATIENT.timeout);
      await cutPower(tear);
      since = performance.now();
      await cluster.up(manifest);
      await expectCommits();
    }
  });

  test('restores in place', async () => {
    await writer.stop();
    await ask("select pg_create_restore_point('before')");
    await ask("update notes set note = 'second'");
    const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
    await vi.waitUntil(
      async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0') >= end,
      PATIENT,
    );
    await run('restore', '--in-place', '--yes', '--to', 'before');
    await expectCommits();
    expect(await ask('select note from notes')).toBe('first');
  });

  test.skipIf(upgrades.skip)(`${upgrades.name}`, async () => {
    const locks = ['1', '2'].flatMap((n) => {
      const home = memberDir(cluster.home, 'test', `h${n}`, 'main', `n${n}`);
      const sockets = socketFolder(join(home, 'socket'));
      return [PORTS.oldSide, PORTS.upgrade].map((port) => join(sockets, `.s.PGSQL.${port}.lock`));
    });
    const running = cluster.start(UPGRADE, { timeoutMs: LONG.timeout });
    await vi.waitUntil(() => locks.some(existsSync), { ...PATIENT, interval: 10 });
    await cutPower(TORN.empty);
    await running.stop('SIGKILL');
    // At another moment, or with another primary, it would have been one of the others.
    for (const lock of locks) {
      const { uid, gid } = statSync(dirname(lock));
      writeFileSync(lock, '');
      chownSync(lock, uid, gid);
    }
    await run('agent', '--background');
    await expect.poll(async () => (await cluster.group()).restore, PATIENT).toBeUndefined();
    await cluster.waitHealthy({ timeoutMs: PATIENT.timeout });
    await run(...UPGRADE);
    expect(await cluster.group()).toMatchObject({ major: 18 });
    await expectCommits();
  });
});
