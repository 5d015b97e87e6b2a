/** Brings the default commit mode into force in a cluster that exists. Pure. */
import { lacking, type HostRelease } from '../../contract/release.ts';
import { commitOf } from '../../manifest/commit.ts';
import { setEntry, writtenAt } from '../../manifest/edit.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { commitByVoters, isQuorumDue } from '../../model/commit.ts';
import type { ClusterSpec, Commit, GroupSpec } from '../../model/spec.ts';

type Stored = Pick<ClusterDocument, 'manifest' | 'spec'>;

/** In a stored manifest that begins like this, `commit: async` was not a person's choice. */
const GENERATED = /^# Made by `pgorbit (promote|restore)/;

const areUpgraded = (agents: readonly HostRelease[]): boolean =>
  lacking(agents, 'safe-defaults').length === 0;

const withGroups = (spec: ClusterSpec, change: (group: GroupSpec) => GroupSpec): ClusterSpec => ({
  ...spec,
  groups: Object.fromEntries(Object.values(spec.groups).map((one) => [one.name, change(one)])),
});

/** A change does not start the default quorum commit while an agent is known not to be upgraded. */
export function withoutEarlyQuorum(
  before: ClusterSpec,
  after: ClusterSpec,
  agents: readonly HostRelease[],
): ClusterSpec {
  const isEarly = !areUpgraded(agents.filter(({ release }) => release !== null));
  return withGroups(after, (group) => {
    if (group.isCommitChosen !== false) return group;
    const waits = isEarly && before.groups[group.name]?.commit === 'async';
    // The command that has planned the change may have seen other releases.
    return { ...group, commit: waits ? 'async' : commitByVoters(group) };
  });
}

const isUnread = ({ storage, isCommitChosen }: GroupSpec): boolean =>
  storage === 'local' && isCommitChosen === undefined;

/**
 * Notes in each group whether a person has chosen its mode, and starts the quorum commit that is due.
 * @returns null if there is nothing to change
 */
export function withDefaultCommit(
  { manifest: text, spec: stored }: Stored,
  agents: readonly HostRelease[],
): Stored | null {
  const groups = Object.values(stored.groups);
  const mayStart = areUpgraded(agents);
  if (!groups.some((group) => isUnread(group) || (mayStart && isQuorumDue(group)))) return null;
  let manifest = text;
  const spec = withGroups(stored, (group) => {
    let { isCommitChosen = false } = group;
    if (isUnread(group)) {
      const path = ['groups', group.name];
      if (GENERATED.test(text) && group.commit === 'async')
        manifest = setEntry(manifest, path, 'commit', undefined);
      const written = writtenAt(manifest, [...path, 'commit']) as Commit | undefined;
      isCommitChosen = commitOf(written, group).isCommitChosen === true;
    } else if (group.storage !== 'local') return group;
    const read = { ...group, isCommitChosen };
    return mayStart && isQuorumDue(read) ? { ...read, commit: 'quorum' } : read;
  });
  return { manifest, spec };
}
