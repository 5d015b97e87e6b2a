/** Checks whether a cluster is healthy and matches its manifest. Pure. */
import { proxiesOf } from '../../contract/proxies.ts';
import { onlyFollows } from '../adoption/view.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec, Role } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { healthOf, type Reason, type ReasonCode } from '../../model/health.ts';
import { clusterReasons, groupReasons } from '../health/compat.ts';
import { memberLeaving, memberProblems } from '../health/reasons.ts';
import { archivesOf, hasSeveral, repositoriesOf } from '../../contract/repositories.ts';

const TOLERATED: ProblemCode[] = [
  'page-damaged',
  'slot-lost',
  'wraparound',
  'wal-lost',
  'sort-order-changed',
];

/** These stay until a person acts, and clients are served meanwhile. */
const AWAITS_PERSON = new Set<ReasonCode>([
  'pgbouncer-full',
  'pgbouncer-mode-unwritten',
  'pgbouncer-vulnerable',
  'pgbouncer-trusted',
  'access-loose',
  'certificate-unverified',
]);

/**
 * What must not hold up a change: it may be what mends the backups, the repair of a damaged page
 * may need a new replica, a lost slot concerns only its consumer, and freezing may take days, as may
 * the recovery of lost commits and the rebuilding of indexes.
 */
const isTolerated = ({ code, severity, parameters }: Reason, despiteProblems: boolean): boolean =>
  code === 'member-problem' || code === 'primary-stalled' || code === 'writes-refused'
    ? despiteProblems ||
      (code !== 'writes-refused' && TOLERATED.some((problem) => problem === parameters['problem']))
    : severity === 'notice' ||
      code === 'member-stopped' ||
      code === 'loss-open' ||
      code === 'backup-problem' ||
      AWAITS_PERSON.has(code);

/**
 * Lists why the cluster is not yet healthy or does not match `spec`: one phrase for each member or
 * group, none when nothing is missing. Members that are stopped on request are not missed.
 * @param despiteProblems whether members may have problems that only a person can solve
 */
export function missing(
  status: StatusDocument,
  spec: ClusterSpec,
  despiteProblems = false,
): string[] {
  if (status.leaving !== undefined)
    return status.leaving.map((name) => `datanode ${name} is being deleted`);
  return Object.values(spec.groups).flatMap((wanted) => {
    const group = status.groups.find((one) => one.name === wanted.name);
    if (group === undefined) return [`group ${wanted.name} is not known yet`];
    const members = Object.values(wanted.members).flatMap((member) => {
      const there = group.members.find((one) => one.name === member.name);
      if (there === undefined) return [`${member.name} has not been created yet`];
      if (there.stoppedSince !== undefined) return [];
      if (isUp(there)) return there.reloading ? [`${member.name} is reloading its settings`] : [];
      return [`${member.name} is ${there.state}${there.step === null ? '' : ` (${there.step})`}`];
    });
    const leaving = group.members
      .filter((member) => wanted.members[member.name] === undefined)
      .map((member) => memberLeaving(member).message);
    const all = [...members, ...leaving];
    if (all.length > 0) return all;
    // Until then, the URIs would not verify.
    const unread = groupReasons(group).find(({ code }) => code === 'certificate-unread');
    if (unread !== undefined) return [unread.message];
    // The group counts as healthy until an archiver that has just started finds a fault.
    // A standby site has none.
    const archives = onlyFollows(status) ? [] : archivesOf(group);
    const early = archives.find(({ state, error }) => state !== 'streaming' && !error);
    // A repository that fails holds up no change while another one gets the WAL.
    const isSpared = archives.some(({ state, error }) => state === 'streaming' && !error);
    const { state } = healthOf(
      groupReasons(group).filter(
        ({ code }) => !AWAITS_PERSON.has(code) && code !== 'backup-problem',
      ),
    );
    if (early !== undefined && (state === 'healthy' || isSpared))
      return [
        `the archiver of group ${wanted.name}${hasSeveral(group) ? ` for ${early.to}` : ''} is ${early.state}`,
      ];
    const isWanted = ({ code, parameters }: Reason): boolean =>
      (code === 'archive-failing' && isSpared) ||
      (parameters['problem'] === ('read-only' satisfies ProblemCode) &&
        /^(?:on|[ty1])/i.test(wanted.settings['default_transaction_read_only'] ?? ''));
    return groupReasons(group).every((one) => isWanted(one) || isTolerated(one, despiteProblems))
      ? []
      : [`group ${wanted.name} is ${group.state}${group.reason === '' ? '' : `: ${group.reason}`}`];
  });
}

/**
 * Lists the groups whose archive has not reached the primary's timeline. An archiver that begins
 * during a promotion streams the former timeline first, and then has to connect again.
 */
export function unarchivedTimelines({ groups }: StatusDocument): string[] {
  return groups.flatMap((group) => {
    const { name, members } = group;
    const timeline = members.find(({ role }) => role === 'primary')?.timeline ?? 0;
    return archivesOf(group).some((archive) => (archive.timeline ?? 0) < timeline)
      ? [`timeline ${timeline} of group ${name} is not archived yet`]
      : [];
  });
}

/** Lists the repositories that get WAL, but whose first reading has not ended. */
export function unreadBackups(status: StatusDocument): string[] {
  if (onlyFollows(status)) return [];
  // The backups of a datanode are parts of those of its gtm.
  const datanodes = new Set(status.groups.flatMap(({ sharding }) => sharding?.datanodes ?? []));
  return status.groups.flatMap((group) =>
    repositoriesOf(group).flatMap(({ archive, backups }) =>
      archive.state === 'streaming' && !datanodes.has(group.name) && backups === undefined
        ? `the backups of group ${group.name} in ${archive.to} have not been read yet`
        : [],
    ),
  );
}

/**
 * Lists the backups that the removal of a datanode would make fail.
 * @param withDue whether one counts that has yet to begin
 */
export const runningBackups = (
  { groups, operations = [] }: StatusDocument,
  withDue: boolean,
): string[] =>
  groups.flatMap((group) => {
    const isAnnounced = operations.some(
      (one) => one.kind === 'backup' && (one.group ?? group.name) === group.name,
    );
    const isScheduled = repositoriesOf(group).some(
      ({ backups }) =>
        ['full', 'incremental'].includes(backups?.running?.task ?? '') ||
        (withDue && backups?.firstAttempt === true),
    );
    return group.sharding !== undefined && (isAnnounced || isScheduled)
      ? `the backup of group ${group.name} has to end first`
      : [];
  });

/** Lists the members and routers whose first login in their present state has no result yet. */
export const pendingLogins = ({ groups }: Pick<StatusDocument, 'groups'>): string[] =>
  groups.flatMap((group) => [
    ...group.members.flatMap(({ name, unchecked }) =>
      unchecked ? `no login to ${name} has passed yet` : [],
    ),
    ...proxiesOf(group).flatMap(({ shortName, host, unchecked }) =>
      unchecked ? `no login through ${shortName} on ${host} has passed yet` : [],
    ),
  ]);

const RECONNECTING = new Set<ReasonCode>(['member-not-streaming', 'no-quorum', 'archive-failing']);

/** Whether a member or an archiver does not stream, as just after a start of the primary. */
export const mayReconnect = ({ groups }: StatusDocument): boolean =>
  groups.flatMap((group) => groupReasons(group)).some(({ code }) => RECONNECTING.has(code));

/** The state of the whole cluster, in a word. */
export function overallState(status: StatusDocument): GroupStatus['state'] | 'not set up yet' {
  if (status.groups.length === 0) return 'not set up yet';
  const ofGroups = status.groups.flatMap((group) => groupReasons(group));
  return healthOf([...ofGroups, ...clusterReasons(status)]).state;
}

/** Whether something reports an error or is silent, so that waiting alone may not help. */
export const isBroken = ({ agents, groups }: StatusDocument): boolean =>
  groups.some((group) =>
    [...group.members, ...proxiesOf(group), ...archivesOf(group)].some(
      ({ host, error }) =>
        error !== null ||
        (host !== null && !agents.some((one) => one.host === host && one.state !== 'unreachable')),
    ),
  ) || groups.some(({ members }) => memberProblems(members).length > 0);

export function isUp(member: MemberStatus): boolean {
  return member.role === ('primary' satisfies Role)
    ? member.state === 'running'
    : member.state === 'streaming' || member.state === 'running';
}

export function unhealthy(group: GroupStatus): string[] {
  return group.members.filter((member) => !isUp(member)).map((member) => member.name);
}

/** The unhealthy members, except one that is only being recloned. */
export function failedMembers({ operations = [] }: StatusDocument, group: GroupStatus): string[] {
  const isRecloned = ({ name, state, error }: MemberStatus): boolean =>
    state !== 'unknown' &&
    error === null &&
    operations.some(
      (one) => one.kind === 'reclone' && one.group === group.name && one.subject === name,
    );
  return group.members.filter((one) => !isUp(one) && !isRecloned(one)).map(({ name }) => name);
}

/** The errors that members report at present. */
export function complaints(status: StatusDocument): string[] {
  return status.groups.flatMap((group) =>
    group.members.flatMap((member) =>
      member.error === null
        ? []
        : [
            `${member.name}: ${member.error.message}${member.error.hint === undefined ? '' : ` (${member.error.hint})`}`,
          ],
    ),
  );
}

const LASTING: ReadonlySet<string> = new Set(['port-in-use', 'permission', 'engine-missing']);

/** The first error of a member or a router that only a person can end, or null. */
export function lastingError({ groups }: StatusDocument): PgorbitError | null {
  const failing = groups.flatMap(({ members, ...group }) => [
    ...members.filter((member) => !isUp(member)),
    ...proxiesOf(group),
  ]);
  for (const { name = 'the router', host, error } of failing)
    if (error !== null && LASTING.has(error.code))
      return new PgorbitError(error.code, `${name} on ${host} can't start: ${error.message}`, {
        hint: `${error.hint ?? 'remove the cause'}; the agent keeps trying, and \`pgorbit up\` waits for it`,
      });
  return null;
}

/** Members with settings that take effect at their next restart. */
export function pendingRestarts(group: GroupStatus): { member: string; settings: string[] }[] {
  return group.members
    .filter((member) => member.pendingRestart.length > 0)
    .map((member) => ({ member: member.name, settings: member.pendingRestart }));
}

/** Whether the host's agent does not report. Its processes outlive it, so their state is unknown. */
export const isUnheard = ({ agents }: Pick<StatusDocument, 'agents'>, host: string): boolean =>
  agents.some((agent) => agent.host === host && agent.state === 'unreachable');
