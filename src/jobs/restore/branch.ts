/** Restores the data of a branch from a backup. */
import { Copy, type CopyPlace } from '../../backup/copy/copy.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import { postgresAccount } from '../../system/account.ts';
import { restoreIfRoom } from './restore-copy.ts';
import { chooseRestore, refuseDoubts } from './choose.ts';
import type { Control } from '../../common/control.ts';
import type { EngineSpec } from '../../model/spec.ts';
import type { StoredOptions } from '../stored.ts';

export interface RestoreJob {
  home: string;
  source: StoredOptions;
  /** The name of the database system's folder in the repository. */
  cluster: string;
  target: string;
  /** Whether each repository of `source` is known to have the primary's last commits. */
  isConfirmed: boolean;
  engine: EngineSpec;
  /** Its folder exists, and is empty. */
  place: CopyPlace;
}

export interface Restored {
  label: string;
  lsn: string;
}

export async function restoreBranch(control: Control, job: RestoreJob): Promise<Restored> {
  const chosen = await chooseRestore(control, job.source, { backup: 'latest', to: job.target });
  if (!job.isConfirmed)
    refuseDoubts(
      [chosen],
      'if a repository is away, bring it back; or leave --at out while the primary runs, or give it a time',
    );
  const { parts, target } = chosen;
  const backup = parts[0]!;
  const engine = await engineOfCluster(
    { ...job.engine, version: backup.info.major },
    { home: job.home, cluster: backup.info.cluster },
  );
  const copy = new Copy(job.place, await postgresAccount());
  const { lsn } = await restoreIfRoom(
    control,
    copy,
    { ...backup, target, engine },
    { otherwise: 'or name another --host' },
  );
  return { label: backup.info.label, lsn };
}
