/** The primary's machine or the storage host loses power while an upgrade switches the data. */
import { expect, test } from 'vitest';
import { amcheck, UPGRADE } from './support/major-upgrade.ts';
import {
  begin,
  cut,
  describeCuts,
  expectRows,
  group,
  must,
  run,
  uri,
} from './support/network-cuts.ts';

describeCuts(() => {
  test.each([
    ['the stop', 'storage'],
    ['the stop', 'primary'],
    ['the first rename', 'storage'],
    ['the second rename', 'primary'],
  ] as const)('of an upgrade survives a power cut at %s on the %s', async (moment, victim) => {
    if ((await group()).major !== 15) await must('upgrade', '--rollback', '--accept-loss');
    const rows = await begin();
    await cut(UPGRADE, moment, victim);
    expect((await group()).major === 18 || moment).toBeOneOf([true, 'the stop']);
    await expectRows(rows);
    await amcheck(run, await uri());
  });
});
