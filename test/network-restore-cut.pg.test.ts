/** The primary's machine or the storage host loses power while a restore switches the data. */
import { expect, test } from 'vitest';
import { begin, cut, describeCuts, expectRows, group, must } from './support/network-cuts.ts';

const RESTORE = ['restore', '--in-place', '--yes', '--to', 'empty'];

describeCuts(() => {
  test.each([
    ['the stop', 'storage'],
    ['the first rename', 'primary'],
    ['the first rename', 'storage'],
    ['the second rename', 'primary'],
    ['the second rename', 'storage'],
  ] as const)('of a restore survives a power cut at %s on the %s', async (moment, victim) => {
    const rows = await begin();
    await cut(RESTORE, moment, victim);
    const { ok } = (await group()).results.find(({ kind }) => kind === 'restore')!;
    expect(ok || moment).toBeOneOf([true, 'the stop']);
    await expectRows(ok ? 0 : rows);
    if (ok) await must('restore', '--undo', '--yes');
    await expectRows(rows);
  });
});
