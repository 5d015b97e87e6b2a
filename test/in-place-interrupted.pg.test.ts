/** A restore in place whose command is interrupted, or during which all processes are killed. */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { onVersion } from './support/versions.ts';
import {
  backUp,
  cluster,
  dirOf,
  expectWhole,
  group,
  note,
  notes,
  prepared,
  SOON,
  upQuorum,
} from './support/in-place.ts';

describe.each(onVersion(18))('a quorum group of PostgreSQL %i', (version) => {
  beforeAll(async () => {
    await upQuorum(version);
    await note('a');
    await backUp();
  });
  afterAll(() => cluster?.destroy());

  test('leaves nothing behind if the command is interrupted', async () => {
    const time = await note('b');
    const { term, primary } = await group();
    const running = cluster.start(['restore', '--in-place', '--yes', '--to', time]);
    await expect.poll(() => prepared(dirOf(primary!)), SOON).toHaveLength(1);
    await running.stop('SIGINT');
    await expect.poll(() => prepared(dirOf(primary!)), SOON).toEqual([]);
    expect(await group()).toMatchObject({ term, operation: null });
  });

  for (const step of ['prepare', 'stop', 'switch'])
    test(`is whole after a kill of all processes in the step ${step}`, async () => {
      const time = await note(`${step}-1`);
      const before = (await notes())!;
      await note(`${step}-2`);
      const { primary, members, term } = await group();
      const { agents } = await cluster.call('GET /v1/status', {});
      const running = cluster.start(['restore', '--in-place', '--yes', '--to', time]);
      await expect
        .poll(async () => (await group()).restore?.step, { ...SOON, interval: 2 })
        .toBe(step);
      if (step === 'prepare') await sleep(500);
      await Promise.all(agents.map(({ host }) => cluster.killAgent(host)));
      await running.stop('SIGKILL');
      for (const { pid } of members) if (existsSync(`/proc/${pid}`)) process.kill(pid!, 'SIGKILL');
      await cluster.must('up');
      await expect.poll(async () => (await group()).restore, SOON).toBeUndefined();
      const { ok } = (await group()).results[0]!;
      // The decision may have been stored just before a kill in the step `stop`.
      if (step !== 'stop') expect(ok).toBe(step === 'switch');
      await expectWhole(ok ? before : `${before} ${step}-2`);
      expect((await group()).term).toBeGreaterThan(term);
      await expect.poll(() => prepared(dirOf(primary!)), SOON).toEqual([]);
    });
});
