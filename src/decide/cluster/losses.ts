/** What a change of the manifest or a forced promotion gives up, and so needs a person's yes for. Pure. */
import { acceptsLostCommits } from '../../model/commit.ts';
import { repositoriesOf, repositoryAt } from '../../contract/repositories.ts';
import { fullSchedule } from '../../manifest/schedule.ts';
import type { ClusterEdit, GroupStatus, MemberStatus } from '../../model/api.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { parseLsn } from '../../system/lsn.ts';

/**
 * One sentence for each loss. A datanode that is removed loses nothing, since its rows move.
 * @param edit absent for a whole manifest. An edit deletes only a standby that it names, or whose
 * host it names.
 */
export function lossesOf(
  before: ClusterSpec | null,
  after: ClusterSpec,
  edit?: ClusterEdit,
): string[] {
  return Object.values(before?.groups ?? {}).flatMap((was) => {
    const now = after.groups[was.name];
    if (now === undefined) return [];
    return [
      ...(edit === undefined ? deletedStandbys(was, now) : []),
      ...endedBackups(was, now),
      ...lowerCommit(was, now),
    ];
  });
}

const deletedStandbys = (was: GroupSpec, now: GroupSpec): string[] =>
  Object.values(was.members)
    .filter(({ name, role }) => role === 'standby' && !Object.hasOwn(now.members, name))
    .map(({ name }) => `this deletes the standby ${name} of group ${was.name}, with its data`);

const isScheduled = (backup: GroupSpec['backup']): boolean =>
  backup !== undefined && fullSchedule(backup) !== null;

const endedBackups = (was: GroupSpec, now: GroupSpec): string[] =>
  repositoriesOf(was).flatMap(({ archive: { to }, backup }) => {
    const kept = repositoryAt(now, to);
    if (kept === undefined)
      return `this ends the ${backup ? 'backups and the ' : ''}archiving of group ${was.name} to ${to}`;
    return isScheduled(backup) && !isScheduled(kept.backup)
      ? `this ends the scheduled backups of group ${was.name} to ${to}`
      : [];
  });

function lowerCommit(was: GroupSpec, now: GroupSpec): string[] {
  if (was.commit === 'quorum' && now.commit === 'async')
    return [
      `commits of group ${was.name} will no longer wait for a quorum, so the loss of a machine can lose them`,
    ];
  return was.isCommitChosen === false && acceptsLostCommits(now)
    ? [`with \`commit: async\`, a failover of group ${was.name} may lose acknowledged commits`]
    : [];
}

/** @throws PgorbitError `unsafe` if there are any */
export function refuseLosses(losses: readonly string[]): void {
  if (losses.length > 0)
    throw new PgorbitError(
      'unsafe',
      `nothing was changed, because this was not confirmed: ${losses.join('; ')}`,
      { hint: 'confirm it with --yes, or with "yes": true in POST /v1/change' },
    );
}

/** What the forced promotion of a member may give up; null if the group loses no commit by it. */
export function lossByForce(
  group: GroupStatus,
  { name, timeline, lsn }: MemberStatus,
): string | null {
  const works = group.members.some((one) => one.name === group.primary && one.state === 'running');
  if (group.storage !== 'local' || group.commit === 'quorum' || works) return null;
  const lost = `acknowledged commits that ${name} has not received are given up`;
  const archives = repositoriesOf(group).map(({ archive }) => archive);
  if (archives.length === 0 || timeline === null) return lost;
  const restore = `\`pgorbit restore --as NAME --at latest --timeline ${timeline}\``;
  const ahead = archives.find(
    (one) => one.timeline === timeline && parseLsn(one.lsn ?? '0/0') > parseLsn(lsn ?? '0/0'),
  );
  // The position of an archiver whose machine is lost is unknown, or out of date.
  return ahead === undefined
    ? `${lost}; those that are in the archive can be had with ${restore}`
    : `${lost}; ${name} is at ${lsn}, and ${ahead.to} has WAL up to ${ahead.lsn}, which ${restore} replays`;
}
