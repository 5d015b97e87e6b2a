/** Turns a sitting into tests, one for each command or block of its pages. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { whyNoLab } from '../../chaos/machines/lab.ts';
import { fullBuild } from '../../src/engine/testing/full-builds.ts';
import { which } from '../../src/volume/command.ts';
import { excerptOf, outdatedWords, writeOutput } from './output.ts';
import { piecesOf } from './page.ts';
import { Reader } from './reader.ts';
import { stepsOf, type Sitting } from './script.ts';

const lacks = async (program: string): Promise<boolean> =>
  (await which(program, process.env['PATH'] ?? '')) === null;

async function whatLacks(sitting: Sitting): Promise<string | null> {
  const { isMinimal = false, programs = [] } = sitting;
  for (const program of ['bash', 'script', ...(isMinimal ? [] : ['psql']), ...programs])
    if (await lacks(program)) return `there is no ${program}`;
  for (const major of [sitting.fullBuild ? 18 : undefined, sitting.installed])
    if (major !== undefined && fullBuild(major) === null)
      return `PGORBIT_POSTGRES_${major} names no full build`;
  if (!readFileSync('/proc/filesystems', 'utf8').includes('overlay'))
    return 'the kernel has not loaded overlayfs';
  return whyNoLab({ hasFaults: !isMinimal });
}

export async function follow(sitting: Sitting): Promise<void> {
  const lack = await whatLacks(sitting);
  describe.skipIf(lack !== null)(`as printed${lack === null ? '' : ` (skipped: ${lack})`}`, () => {
    let reader: Reader;
    let failed = false;
    beforeAll(async () => {
      reader = await Reader.create(sitting);
    });
    afterAll(() => reader?.destroy());

    for (const { page, given, notes, omit } of sitting.scripts) {
      const steps = stepsOf(piecesOf(page), notes).filter(({ skip }) => skip === undefined);
      for (const step of steps)
        test(`${page}: ${step.text.split('\n')[0]}`, { timeout: 1_200_000 }, async (context) => {
          context.skip(failed, 'an earlier command has failed');
          const { needs } = step;
          context.skip(needs !== undefined && (await lacks(needs)), `there is no ${needs}`);
          context.onTestFailed(() => void (failed = true));
          if (step === steps[0]) await reader.act(given);
          const printed = await reader.follow(step);
          expect(printed).toMatch(step.shows ?? '');
          if (step.output === undefined) return;
          const excerpt = excerptOf(printed, { ...(omit && { omit }), ...step });
          if (process.env['CAPTURE']) return writeOutput(page, step.output.number, excerpt);
          expect({ excerpt, outdated: outdatedWords(step.output.text, printed) }).toEqual({
            excerpt,
            outdated: [],
          });
        });
    }
  });
}
