/** Reads the lock-outs in a cluster's repositories, for agent/host/lock-out.ts. */
import { readOwner } from '../../backup/owner.ts';
import { SystemFolder } from '../../backup/repository.ts';
import type { Control } from '../../common/control.ts';
import { allEnded } from '../../system/all-ended.ts';
import { tellParent } from '../../system/job.ts';
import { repositoryOf } from '../repository.ts';

export interface LockOutsJob {
  home: string;
  cluster: string;
  folders: { to: string; keyFile?: string | undefined; group: string; systemIdentifier: string }[];
}

/** Each one is passed on at once, because another repository may hang. */
export async function readLockOuts(
  control: Control,
  { cluster, folders }: LockOutsJob,
): Promise<void> {
  await allEnded(
    folders.map(async ({ to, keyFile, group, systemIdentifier }) => {
      const store = await repositoryOf(control, to, { keyFile });
      const owner = await readOwner(SystemFolder.of(store, cluster, group, systemIdentifier));
      if (owner?.lockOut !== undefined) tellParent(owner.lockOut);
    }),
  );
}
