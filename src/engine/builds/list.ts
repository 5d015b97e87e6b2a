/** Describes all builds of this machine. */
import type { Build } from '../../model/build.ts';
import { hasCode } from '../../system/errors.ts';
import { enginesOf, listEngines, type Engine } from '../find.ts';
import { describeBuild } from './describe.ts';

/** Leaves out programs whose other files are missing. `used` may have some that no search finds. */
export async function listBuilds(home: string, used: readonly Engine[] = []): Promise<Build[]> {
  const all = [...(await listEngines(home)), ...(await enginesOf(['conda'], home)), ...used];
  const builds: Build[] = [];
  for (const engine of all.filter(({ bin }, i) => all.findIndex((one) => one.bin === bin) === i))
    try {
      builds.push(await describeBuild(engine));
    } catch (error) {
      if (!hasCode(error, 'engine-failed')) throw error;
    }
  return builds;
}
