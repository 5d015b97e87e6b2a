/** Compares the spec in force with the one that is wanted. Pure. */
import { refuseOpenMembers, tightened } from '../../manifest/access.ts';
import { withoutEarlyQuorum } from './commit.ts';
import type { AgentAddress } from '../../model/agents.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec, BackupSettings } from '../../model/spec.ts';
import { type Change, diffSpecs, formatChanges } from '../../manifest/diff.ts';
import { PgorbitError } from '../../system/errors.ts';
import { differsFromCron, doubtAbout } from '../../manifest/schedule.ts';
import { fitConnections } from '../../manifest/connections.ts';
import { primaryOf } from './names.ts';
import { refuseTrustingRules } from './pgbouncer.ts';
import { keepPorts } from './ports.ts';
import { refuseReplicationShortage } from './replication-limits.ts';
import { withStandbyHosts } from './standby-hosts.ts';
import { requireKnownKeys } from './compat.ts';
import { requireRelease } from '../../contract/release.ts';
import { refuseReserved } from '../../manifest/names.ts';
import { withCronInWorkers } from '../../engine/extensions.ts';
import { repositoriesOf } from '../../contract/repositories.ts';

/**
 * The changes from `before` (null: a new cluster) to `after`. Throws `unsafe` or `remove-primary`
 * for changes that can't be made in place, and `setting-refused`.
 * @param status null while the cluster does not run
 */
export function compareSpecs(
  before: ClusterSpec | null,
  after: ClusterSpec,
  status: StatusDocument | null,
): Change[] {
  const groups = status?.groups ?? [];
  const primaries = Object.fromEntries(groups.map((group) => [group.name, group.primary]));
  refuseRemovedPrimary(after, primaries);
  refuseDoubtfulZone(before, after);
  if (before !== null) refuseTrustingRules(before, after);
  if (before !== null) refuseOpenMembers(before, after);
  for (const host of Object.keys(after.hosts))
    if (before?.hosts[host] === undefined) refuseReserved(host, 'host');
  if (before !== null && status !== null) requireKnownKeys(before, after, status.agents);
  const changes = diffSpecs(
    before === null ? null : alignRoles(before, after, primaries),
    after,
    status && runningMajor(status),
  );
  const declares = changes.some(
    ({ op, kind }) => op !== '-' && (kind === 'role' || kind === 'database'),
  );
  if (declares && before !== null && status !== null)
    requireRelease(status.agents, 'declared-roles', 'declaring roles and databases');
  refuse(changes);
  refuseReplicationShortage(before, after, status);
  refuseBarredPrimary(changes, groups);
  for (const group of groups) refuseUnheardCoordinator(group, changes);
  return changes;
}

const NAME_A_ZONE =
  'write the name of a zone, such as Europe/London, America/Chicago or Asia/Shanghai';

const schedulesOf = ({ groups }: ClusterSpec): { name: string; backup: BackupSettings }[] =>
  Object.values(groups).flatMap((group) =>
    repositoriesOf(group).flatMap(({ backup }) => (backup ? { name: group.name, backup } : [])),
  );

/** A group that has such a zone already keeps it, because its backups would otherwise move. */
export function refuseDoubtfulZone(before: ClusterSpec | null, after: ClusterSpec): void {
  const earlier = before === null ? [] : schedulesOf(before);
  for (const { name, backup } of schedulesOf(after)) {
    if (earlier.some((one) => one.name === name && one.backup.timezone === backup.timezone))
      continue;
    const doubt = doubtAbout(backup.timezone);
    if (doubt !== null)
      throw new PgorbitError('manifest-invalid', `in group ${name}, ${doubt}`, {
        hint: NAME_A_ZONE,
      });
  }
}

export const zoneWarnings = (spec: ClusterSpec): string[] =>
  schedulesOf(spec).flatMap(({ name, backup }) => {
    const doubt = doubtAbout(backup.timezone);
    return doubt === null ? [] : `in group ${name}, ${doubt}: ${NAME_A_ZONE}`;
  });

export const scheduleWarnings = (spec: ClusterSpec): string[] =>
  schedulesOf(spec).flatMap(({ name, backup }) =>
    [backup.full, backup.incremental, backup.verify?.schedule]
      .filter((schedule) => schedule != null && differsFromCron(schedule))
      .map(
        (schedule) =>
          `in group ${name}, \`${schedule}\` runs on the days that match either day field, where cron needs both: if that is meant, write a range such as \`1-31/2\` for \`*/2\``,
      ),
  );

/** Adds the defaults that only a new cluster gets. */
export const asNewCluster = (spec: ClusterSpec): ClusterSpec =>
  tightened(fitConnections(null, withCronInWorkers(null, withStandbyHosts(null, spec))));

/**
 * Returns `wanted` with what was chosen earlier and the manifest leaves open: the ports, the
 * major version, the hosts for standbys, and how strictly access is controlled.
 */
export const keepChoices = (
  before: ClusterSpec,
  wanted: ClusterSpec,
  agents: readonly AgentAddress[],
  status: StatusDocument | null,
): ClusterSpec => ({
  ...(before.enforceHba !== undefined && { enforceHba: before.enforceHba }),
  ...(before.strictAccess && { strictAccess: true }),
  ...keepMajor(
    before,
    withoutEarlyQuorum(
      before,
      keepPorts(
        before,
        fitConnections(
          before,
          withCronInWorkers(before, withStandbyHosts(before, wanted, status?.agents)),
        ),
        agents,
      ),
      status?.agents ?? [],
    ),
    status && runningMajor(status),
  ),
});

/**
 * Returns `after` with the major version of `before`, if the manifest names none. A newer major
 * version may have been installed since, but it can't read the existing data directories.
 * @param running the major version that runs, if it is known
 */
export function keepMajor(
  before: ClusterSpec,
  after: ClusterSpec,
  running: number | null,
): ClusterSpec {
  const version = before.engine.version ?? running;
  return version === null || after.engine.version !== null || after.engine.bin !== null
    ? after
    : { ...after, engine: { ...after.engine, version } };
}

/**
 * The major version that the cluster runs: 18 for the engine "PostgreSQL 18.4 (embedded)". Null also
 * while only some of its groups are upgraded.
 */
export function runningMajor({ groups }: StatusDocument): number | null {
  const [major = NaN, ...others] = new Set(
    groups.map((one) => one.major ?? Number.parseInt(one.engine?.replace(/^\D*/, '') ?? '', 10)),
  );
  return Number.isNaN(major) || others.some((one) => !Number.isNaN(one)) ? null : major;
}

/**
 * Refuses to add a second coordinator unless the only one is known to be running. A single
 * coordinator shares its commit barrier only after its agent has notified it of another one.
 */
function refuseUnheardCoordinator(
  { name, routers = [] }: GroupStatus,
  changes: readonly Change[],
): void {
  const [only, ...others] = routers;
  const own = changes.filter(({ kind, group }) => kind === 'coordinator' && group === name);
  if (only?.pid !== null || others.length > 0 || own.length === 0) return;
  if (own.some((change) => change.name === only.name)) return;
  throw new PgorbitError(
    'unsafe',
    `coordinator ${only.name} cannot be told of a second coordinator, because it is not known to run`,
    {
      hint: `start the agent of ${only.host}; if that host is lost, give ${only.name} another host in the manifest`,
    },
  );
}

/** Throws one error with every change that can't be made in place. */
function refuse(changes: readonly Change[]): void {
  const refused = changes.filter((change) => change.refused !== null);
  if (refused.length === 0) return;
  const primary = refused.length === 1 && refused[0]?.op === '-' && refused[0].kind === 'member';
  throw new PgorbitError(
    primary ? 'remove-primary' : 'unsafe',
    `${refused.length === 1 ? 'a change' : `${refused.length} changes`} can't be made in place; nothing was changed\n${formatChanges(refused).trimEnd()}`,
  );
}

/**
 * Returns `before` with the roles updated in each group where `after` names the current primary. A
 * manifest that merely reflects a failover then does not count as a change.
 */
export function alignRoles(
  before: ClusterSpec,
  after: ClusterSpec,
  primaries: Readonly<Record<string, string | null>>,
): ClusterSpec {
  const aligned = structuredClone(before);
  for (const group of Object.values(aligned.groups)) {
    const wanted = after.groups[group.name];
    const now = primaries[group.name];
    if (wanted === undefined || !now || primaryOf(wanted) !== now || primaryOf(group) === now)
      continue;
    for (const member of Object.values(group.members)) {
      if (member.role === 'primary') member.role = 'replica';
      if (member.name === now) member.role = 'primary';
    }
  }
  return aligned;
}

/** Throws `unsafe` if `after` gives the current primary of a group `promote: false`. */
function refuseBarredPrimary(changes: readonly Change[], groups: readonly GroupStatus[]): void {
  for (const { name, primary } of groups) {
    const own = changes.filter((change) => change.group === name && change.name === primary);
    if (own.some(({ field, after }) => field === 'promote' && after === 'false'))
      throw new PgorbitError(
        'unsafe',
        `${primary} is the primary of group ${name}: it can't get \`promote: false\``,
        { hint: 'make another member the primary first, with `pgorbit switchover`' },
      );
  }
}

/** Throws `remove-primary` if `after` omits the current primary of a group. */
export function refuseRemovedPrimary(
  after: ClusterSpec,
  primaries: Readonly<Record<string, string | null>>,
): void {
  for (const [group, primary] of Object.entries(primaries)) {
    const wanted = after.groups[group];
    if (primary === null || wanted === undefined || wanted.members[primary] !== undefined) continue;
    throw new PgorbitError(
      'remove-primary',
      `${primary} is the primary of group ${group}: it can't be removed`,
      { hint: `hand over first: \`pgorbit switchover\`, then \`pgorbit remove ${primary}\`` },
    );
  }
}

/** Whether the change restarts every server of `group`. */
export const restartsAll = (
  { needs, kind, name }: Change,
  group: string,
  volume: string | null = null,
): boolean =>
  needs === 'restart' &&
  (kind === 'engine' ||
    (kind === 'group' && name === group) ||
    (kind === 'volume' && name === volume));
