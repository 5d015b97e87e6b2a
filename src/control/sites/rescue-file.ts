/** The file by which an interrupted `promote --take-over` continues. It holds passwords. */
import { join } from 'node:path';
import { readJson } from '../../common/client/files.ts';
import { RESCUE, type Rescue } from '../../contract/home.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir } from '../../system/home.ts';

export const rescueFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'rescue.json');

export const readRescue = (home: string, cluster: string): Promise<Rescue | null> =>
  readJson(RESCUE, rescueFile(home, cluster));

/** Any other command would found the cluster with passwords that its data do not have. */
export async function refuseHalfRescued(home: string, cluster: string): Promise<void> {
  const rescue = await readRescue(home, cluster);
  if (rescue !== null)
    throw new PgorbitError(
      'unsafe',
      `cluster ${cluster} has not finished taking the place of ${rescue.origin}`,
      {
        hint: `to finish that: pgorbit promote ${rescue.member} --as ${cluster} --force --take-over`,
      },
    );
}
