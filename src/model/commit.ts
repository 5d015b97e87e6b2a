/** When a group's commits wait for a quorum, and when a failover may give commits up. Pure. */
import { reason, type Reason } from './health.ts';
import type { Commit, GroupSpec } from './spec.ts';
import { traitsOf } from './storage.ts';

/** With fewer voters, the failure of any one would stop all commits. */
const LEAST_FOR_QUORUM = 3;

/** The names of the members that vote with quorum commit, in the order of the manifest. */
export const votersOf = ({ members }: Pick<GroupSpec, 'members'>): string[] =>
  Object.values(members).flatMap(({ name, role }) => (role === 'standby' ? [] : name));

/** The mode of a group on local storage whose manifest chooses none. */
export const commitByVoters = (group: Pick<GroupSpec, 'members'>): Commit =>
  votersOf(group).length >= LEAST_FOR_QUORUM ? 'quorum' : 'async';

/** Whether the group is to get quorum commit as soon as all agents are upgraded. */
export const isQuorumDue = (group: GroupSpec): boolean =>
  group.isCommitChosen === false && group.commit === 'async' && commitByVoters(group) === 'quorum';

export const isShard = ({ sharding, isDatanode }: GroupSpec): boolean =>
  sharding !== undefined || isDatanode === true;

/**
 * Whether a replica may be promoted without a request although it may lack acknowledged commits.
 * In a sharded cluster the result would be no earlier state, but one with half of a transaction.
 */
export const acceptsLostCommits = (group: GroupSpec): boolean =>
  group.commit === 'async' && group.isCommitChosen === true && !isShard(group);

/** Whether the group has a replica, but stays down if the machine of its primary is lost. */
export const awaitsLostPrimary = (group: GroupSpec): boolean =>
  !traitsOf(group).readsLeftWal &&
  group.commit === 'async' &&
  group.failover === 'automatic' &&
  !acceptsLostCommits(group) &&
  Object.values(group.members).some(({ role }) => role === 'replica');

/** Says so, and how to change it. */
export const noFailover = ({ name, isCommitChosen }: GroupSpec): Reason =>
  reason('no-failover', name, { commit: isCommitChosen === true ? 'chosen' : 'default' });

/** The hosts with several voters, without which the others are no majority. */
export function crowdedHosts(group: Pick<GroupSpec, 'members'>): Map<string, string[]> {
  const voters = votersOf(group);
  const byHost = Map.groupBy(voters, (name) => group.members[name]!.host);
  return new Map(
    byHost.entries().filter(([, { length }]) => length > 1 && 2 * length >= voters.length),
  );
}
