/** The commit mode of a group, from what its manifest says or leaves open. Pure. */
import { waitsForOthers } from '../engine/settings.ts';
import { commitByVoters } from '../model/commit.ts';
import type { Commit, GroupSpec } from '../model/spec.ts';
import { GROUP } from './defaults.ts';

/** @param written the value of the key `commit` */
export function commitOf(
  written: Commit | undefined,
  group: Pick<GroupSpec, 'storage' | 'settings' | 'members'>,
): Pick<GroupSpec, 'commit' | 'isCommitChosen'> {
  // A successor finds all WAL on the volume, so no commit has to wait.
  if (group.storage !== 'local') return { commit: written ?? GROUP.commit };
  const isLowered = !waitsForOthers(group.settings['synchronous_commit'] ?? 'on');
  const chosen = written ?? (isLowered ? 'async' : undefined);
  return { commit: chosen ?? commitByVoters(group), isCommitChosen: chosen !== undefined };
}
