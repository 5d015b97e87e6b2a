/** Restores in place, one after another, to times of the timelines that they have abandoned. */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { onVersion } from './support/versions.ts';
import {
  ask,
  backUp,
  cluster,
  dirOf,
  expectWhole,
  group,
  keptPaths,
  note,
  prepared,
  restore,
  SOON,
  upQuorum,
} from './support/in-place.ts';

describe.each(onVersion(18))('a quorum group of PostgreSQL %i', (version) => {
  const times: Record<string, string> = {};
  const backups: string[] = [];

  beforeAll(async () => {
    await upQuorum(version, { oneHost: true });
    await note('a');
    backups.push(await backUp());
    times['b'] = await note('b');
    await note('c');
    backups.push(await backUp());
    times['d'] = await note('d');
  });
  afterAll(() => cluster?.destroy());

  test('goes back with the last backup before the target', async () => {
    expect((await restore('--in-place', '--to', times['b']!)).backup).toBe(backups[0]);
    await expectWhole('a b');
    times['x'] = await note('x');
  });

  test('corrects a wrong target from the abandoned timeline, and keeps both former data', async () => {
    const done = await restore('--in-place', '--to', times['d']!);
    expect(done.backup).toBe(backups[1]);
    expect(keptPaths(done.status.groups[0]!).map((path) => existsSync(path!))).toEqual([
      true,
      true,
    ]);
    await expectWhole('a b c d');
    // No commit lies between this time and the end of the timeline.
    times['idle'] = (await ask('select clock_timestamp()::text'))!;
  });

  test('restores earlier times as the cluster had them', async () => {
    await restore('--in-place', '--to', times['x']!);
    await expectWhole('a b x');
    await restore('--in-place', '--to', times['idle']!);
    await expectWhole('a b c d');
  });

  test('puts the former data back on local storage', async () => {
    await restore('--undo');
    await expectWhole('a b x');
  });

  test('outlasts a switchover during the preparation', async () => {
    const { primary } = await group();
    const running = cluster.start(['restore', '--in-place', '--yes', '--to', times['b']!]);
    await expect.poll(() => prepared(dirOf(primary!)), SOON).toHaveLength(1);
    running.child.kill('SIGSTOP');
    try {
      await expect.poll(async () => (await group()).restore?.prepared, SOON).toBeTruthy();
      await cluster.must('switchover');
    } finally {
      running.child.kill('SIGCONT');
    }
    const { code, stderr } = await running.ended;
    expect(code, stderr).toBe(0);
    await expectWhole('a b');
  });

  test('restores `latest` without the backup of an abandoned timeline', async () => {
    await note('y');
    expect((await restore('--in-place')).backup).toBe(backups[0]);
    await expectWhole('a b y');
  });
});
