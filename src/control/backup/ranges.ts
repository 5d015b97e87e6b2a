/** What `pgorbit backup ls` learns from the clusters that write to a repository. */
import { isWhole } from '../../backup/holdings.ts';
import { withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { repositoryAt, restorabilityOf } from '../../contract/repositories.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { archiveAt } from '../../jobs/repository.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import type { MarksStatus } from '../../model/backups.ts';
import type { Restorability } from '../../model/restorable.ts';
import type { SystemHistory } from './histories.ts';

/** The list matters most when the cluster is lost, so it does not wait for one. */
const ANSWER_MS = 4_000;

export interface LiveRange {
  verdict: Restorability;
  marks: MarksStatus | undefined;
}

/**
 * The range that the status gives for a folder of the repository. Null unless its owner runs, can be
 * asked from here, and still archives this database system there.
 * @param infos the backups of all folders
 */
export async function liveRange(
  control: Control,
  repository: string,
  { system, owner }: SystemHistory,
  infos: readonly BackupInfo[],
): Promise<LiveRange | null> {
  const info = infos.findLast((one) => system.endsWith(`-${one.group}-${one.systemIdentifier}`));
  // The range of a sharded cluster is shown with its gtm.
  if (info === undefined || (info.sharded !== undefined && !isWhole(info))) return null;
  const signal = AbortSignal.any([control.signal, AbortSignal.timeout(ANSWER_MS)]);
  return withNamedCluster({ ...control, signal }, info.cluster, async (cluster) => {
    if (cluster.id !== owner) return null;
    const [{ groups }, { spec }] = await Promise.all([
      cluster.status({ signal }),
      cluster.document(),
    ]);
    const group = groupAmong(groups, info.group);
    const to = archiveAt(spec, repository, control.cwd, info.group)?.to;
    // The backups from before a major upgrade end with it.
    if (to === undefined || (group.major ?? info.major) !== info.major) return null;
    return {
      verdict: restorabilityOf(groups, group, Date.now(), to),
      marks: repositoryAt(group, to)?.backups?.marks,
    };
  }).catch(() => {
    control.signal.throwIfAborted();
    return null;
  });
}

/** For the JSON document. Times are ISO 8601. */
export function plainRange(live: LiveRange | null): { from: string; until: string | null } | null {
  const range = live?.verdict.range;
  if (range == null) return null;
  const until = range.until === null ? null : new Date(range.until).toISOString();
  return { from: new Date(range.from).toISOString(), until };
}
