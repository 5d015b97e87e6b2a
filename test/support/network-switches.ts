/** The primary's machine or the storage host loses power while the data are switched. */
import { expect, test } from 'vitest';
import { amcheck, UPGRADE } from './major-upgrade.ts';
import { begin, cut, describeCuts, expectRows, group, must, run, uri } from './network-cuts.ts';

type Cut = [moment: Parameters<typeof cut>[1], victim: Parameters<typeof cut>[2]];

const RESTORE = ['restore', '--in-place', '--yes', '--to', 'empty'];

export const describeCutRestores = (...cuts: Cut[]): void =>
  describeCuts(() => {
    test.each(cuts)('of a restore survives a power cut at %s on the %s', async (moment, victim) => {
      const rows = await begin();
      await cut(RESTORE, moment, victim);
      const { ok } = (await group()).results.find(({ kind }) => kind === 'restore')!;
      expect(ok || moment).toBeOneOf([true, 'the stop']);
      await expectRows(ok ? 0 : rows);
      if (ok) await must('restore', '--undo', '--yes');
      await expectRows(rows);
    });
  });

export const describeCutUpgrades = (...cuts: Cut[]): void =>
  describeCuts(() => {
    test.each(cuts)(
      'of an upgrade survives a power cut at %s on the %s',
      async (moment, victim) => {
        if ((await group()).major !== 15) await must('upgrade', '--rollback', '--accept-loss');
        const rows = await begin();
        await cut(UPGRADE, moment, victim);
        expect((await group()).major === 18 || moment).toBeOneOf([true, 'the stop']);
        await expectRows(rows);
        await amcheck(run, await uri());
      },
    );
  });
