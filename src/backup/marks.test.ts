import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { findBarrier, firstMarkAfter, marksUpTo, MarkWriter, removeMarks } from './marks.ts';
import { openRepository, SystemFolder } from './repository.ts';

test('marks are read from new to old across writers, and removed only in whole files', async () => {
  const dir = await mkdtemp(join(tmpdir(), 'pgorbit-marks-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const system = SystemFolder.of(await openRepository(dir, { make: true }), 'c', 'gtm', '1');
  for (const times of [[90, 95], [100, 110, 120], [130]]) {
    const writer = new MarkWriter(system);
    for (const at of times) await writer.add({ at, groups: {} });
  }
  const upTo = async (ms: number) => {
    const times = [];
    for await (const { at } of marksUpTo(system, ms)) times.push(at);
    return times;
  };
  expect(await upTo(115)).toEqual([110, 100, 95, 90]);
  expect(await upTo(89)).toEqual([]);
  const firsts = await Promise.all([0, 95, 105, 130].map((ms) => firstMarkAfter(system, ms)));
  expect(firsts).toEqual([90, 100, 110, null]);
  for (const at of [95, 110]) await new MarkWriter(system).addBarrier({ at, groups: {} }, '../a');
  await new MarkWriter(system).addBarrier({ at: 120, groups: {} }, 'b');
  expect(await findBarrier(system, '../a')).toMatchObject({ at: 110 });
  await removeMarks(system, 115);
  expect([await findBarrier(system, '../a'), await findBarrier(system, 'b')]).toMatchObject([
    null,
    { at: 120 },
  ]);
  expect(await upTo(Infinity)).toEqual([130, 120, 110, 100]);
});
