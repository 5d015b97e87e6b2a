/**
 * Finds in the status what needs a person, and puts it into words. Pure.
 *
 * The errors of servers and the failures of test restores may quote a query, so they are left out.
 */
import { PGBOUNCER } from '../../contract/proxies.ts';
import type {
  GroupStatus,
  MemberStatus,
  StatusDocument,
  ArchiveStatus,
  RepositoryStatus,
} from '../../model/api.ts';
import {
  explainSilence,
  handlingOf,
  NEEDS_PERSON,
  RETRIES,
  type Reason,
} from '../../model/health.ts';
import type { Alert } from '../../model/notify.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { backupTroubles } from '../cluster/backups.ts';
import { isUnheard, isUp } from '../cluster/health.ts';
import { clusterReasons, groupReasons } from '../health/compat.ts';
import { hasSeveral, repositoriesOf } from '../../contract/repositories.ts';

export interface Condition {
  /** The same for as long as the condition lasts, also if it gets worse. */
  key: string;
  /** See unknownSources(). */
  source: string;
  /** How long it has to last before anybody is told. */
  holdMs: number;
  alert: Alert;
}

const HOLD_MS = { brief: 5_000, host: 7_000, down: 10_000, usual: 15_000, long: 60_000 };

type Words = Pick<Alert, 'code' | 'summary' | 'action' | 'advice'> & Partial<Alert>;

const firing = (words: Words): Alert => ({
  state: 'firing',
  level: 'warning',
  group: null,
  subject: '',
  ...words,
});

export const hostKey = (host: string): string => `host/${host}`;

/** @param isExpected whether the agent of a host is meant to run */
export const conditionsOf = (
  status: StatusDocument,
  isExpected: (host: string) => boolean,
): Condition[] => [
  ...status.agents.flatMap(({ host, state }) =>
    state === 'unreachable' && isExpected(host) ? lostHost(status, host) : [],
  ),
  ...clusterReasons(status).flatMap((found) => ofReason(found, null)),
  ...status.groups.flatMap((group) => [
    ...outage(group),
    ...groupReasons(group).flatMap((found) => ofReason(found, group.name)),
    ...group.members.flatMap((member) => ofMember(group, member)),
    ...fullVolume(group),
    ...repositoriesOf(group).flatMap((one) => ofRepository(group, one)),
  ]),
];

/**
 * What the status says nothing about at present. That a condition is missing then does not mean
 * that it is over: the disk of a lost host is still full.
 */
export function unknownSources(status: StatusDocument): Set<string> {
  const ofGroup = (group: GroupStatus): string[] => [
    ...(group.state === 'down' ? [`group/${group.name}`] : []),
    ...group.members.flatMap((one) => (isUp(one) ? [] : `member/${group.name}/${one.name}`)),
    ...repositoriesOf(group).flatMap(({ archive, backups }) => [
      ...(archive.state === 'streaming' ? [] : [`archive/${keyOf(group, archive)}`]),
      ...(backups && backups.running === null ? [] : [`backups/${keyOf(group, archive)}`]),
    ]),
  ];
  return new Set([
    ...status.agents.flatMap(({ host }) => (isUnheard(status, host) ? hostKey(host) : [])),
    ...status.groups.flatMap(ofGroup),
  ]);
}

function lostHost({ agents, groups }: StatusDocument, host: string): Condition {
  const members = groups.flatMap((group) => group.members.filter((one) => one.host === host));
  const names = members.map(({ name }) => name).join(', ');
  const known = explainSilence(agents.find((agent) => agent.host === host)?.cause);
  const alert = firing({
    code: 'host-unreachable',
    subject: host,
    summary: known
      ? `the agent of ${host} does not answer: ${known.why}`
      : `host ${host} is unreachable${names && `, and with it ${names}`}`,
    action: 'pgorbit keeps its place, and takes it back when it returns',
    advice:
      known?.advice ??
      `start the machine and its agent; if it is lost for good, run \`pgorbit host replace ${host}\``,
  });
  return { key: hostKey(host), source: hostKey(host), holdMs: HOLD_MS.host, alert };
}

function outage(group: GroupStatus): Condition[] {
  const found = groupReasons(group).find(({ severity }) => severity === 'down');
  const alerting = found && handlingOf(found.code)?.alerting;
  if (found === undefined || alerting === 'planned') return [];
  const { code, subject, message } = found;
  const why =
    alerting === 'quoted-outage'
      ? message
      : code === 'electing'
        ? 'a primary is being elected'
        : `${subject || 'its primary'} does not work`;
  const stopped = group.members.flatMap((one) => (one.stoppedSince === undefined ? [] : one.name));
  const alert = firing({
    code: 'group-down',
    level: 'error',
    group: group.name,
    subject,
    summary: `the group is down: ${why}${stopped.length > 0 ? ` (stopped on request: ${stopped.join(', ')})` : ''}`,
    action:
      code === 'electing' || code === 'promoting'
        ? 'pgorbit has begun a failover'
        : 'pgorbit has not been able to end this so far',
    advice: '`pgorbit status` says what it waits for',
  });
  return [{ key: `down/${group.name}`, source: '', holdMs: HOLD_MS.down, alert }];
}

/** The alert with the code of a reason, if its row asks for one. */
function ofReason(
  { code, subject, message, parameters }: Reason,
  group: string | null,
): Condition[] {
  const { alerting, advice: sent } = handlingOf(code) ?? {};
  // The cluster's own reasons have the other site, too.
  if (sent === undefined || (code === 'peer-silent' && group !== null)) return [];
  const [hold, action, advice] = sent;
  const summary =
    code === 'router-closed'
      ? `${parameters['name'] === PGBOUNCER ? 'PgBouncer' : 'a router'} on ${subject} accepts no clients`
      : message;
  return [
    {
      key: [code, group, subject, parameters['certificate'] ?? parameters['other']].join('/'),
      source: alerting === 'host-alert' ? hostKey(subject) : group === null ? '' : `group/${group}`,
      holdMs: HOLD_MS[hold],
      alert: firing({ code, group, subject, summary, action, advice }),
    },
  ];
}

const DISK_ACTIONS: Partial<Record<ProblemCode, string>> = {
  'disk-low': 'pgorbit deletes no data to make room',
  'disk-full': 'pgorbit keeps the data, and replaces a full primary if a replica has room',
};

/** The members on a shared volume have one disk, so none of them has more room than another. */
function fullVolume({ name: group, storage, members }: GroupStatus): Condition[] {
  const full = members.flatMap(({ problems }) => problems).find(({ code }) => code === 'disk-full');
  if (storage !== 'shared' || full === undefined) return [];
  const alert = firing({
    code: 'disk-full',
    level: 'error',
    group,
    summary: 'the volume of its members is full: writes fail, and PostgreSQL may stop',
    action: 'pgorbit keeps the data, and continues when there is room',
    advice: 'free space on it, or run `pgorbit volume grow`',
  });
  return [{ key: `volume/${group}`, source: `group/${group}`, holdMs: HOLD_MS.brief, alert }];
}

function ofMember({ name: group, storage }: GroupStatus, member: MemberStatus): Condition[] {
  const { name, state, problems, error, stoppedSince } = member;
  const source = `member/${group}/${name}`;
  const found = problems.flatMap(({ code, level, slot, message, hint }): Condition[] => {
    const isDisk = Object.hasOwn(DISK_ACTIONS, code);
    if (level !== 'warning' && !isDisk && code !== 'slot-at-risk') return [];
    if (code === 'disk-full' && storage === 'shared') return [];
    const alert = firing({
      code,
      level: level === 'warning' ? 'error' : 'warning',
      group,
      subject: slot ?? name,
      summary: `${name}: ${message}`,
      action: DISK_ACTIONS[code] ?? NEEDS_PERSON,
      advice: hint,
    });
    const topic = isDisk ? 'disk' : slot === undefined ? code : `slot/${slot}`;
    const holdMs = isDisk || slot !== undefined ? HOLD_MS.brief : HOLD_MS.usual;
    return [{ key: `${source}/${topic}`, source, holdMs, alert }];
  });
  // A new copy of the data takes its time, and the other causes have alerts of their own.
  const isFull = problems.some(({ code }) => code === 'disk-full');
  const isExplained =
    found.length > 0 || isFull || stoppedSince !== undefined || member.role === 'primary';
  const isStuck = error !== null || state === 'stopped' || state === 'failed';
  if (isUp(member) || isExplained || !isStuck) return found;
  const alert = firing({
    code: 'member-down',
    group,
    subject: name,
    summary: `${name} does not follow the primary: it is ${state}`,
    action: RETRIES,
    advice: `\`pgorbit status\` and \`pgorbit logs ${name}\` show why`,
  });
  return [{ key: source, source, holdMs: HOLD_MS.long, alert }];
}

const keyOf = (group: GroupStatus, { to }: ArchiveStatus): string =>
  hasSeveral(group) ? `${group.name}/${to}` : group.name;

function ofRepository(group: GroupStatus, { archive, backups }: RepositoryStatus): Condition[] {
  const named = ({ summary, advice }: Words): Partial<Alert> =>
    hasSeveral(group)
      ? {
          subject: archive.to,
          summary: `repository ${archive.to}: ${summary}`,
          advice: advice.replace(
            /`(pgorbit backup(?: verify)?)`/,
            (_, command: string) => `\`${command} --repo ${archive.to}\``,
          ),
        }
      : {};
  const errorOf = (task: string): string | undefined =>
    backups?.errors.find((one) => one.task === task)?.error.message;
  const condition = (source: string, words: Words): Condition => ({
    key: `${words.code}/${keyOf(group, archive)}`,
    source: `${source}/${keyOf(group, archive)}`,
    holdMs: HOLD_MS.usual,
    alert: firing({ group: group.name, level: 'error', ...words, ...named(words) }),
  });
  const found: Condition[] = [];
  if (archive.error)
    found.push(
      condition('archive', {
        code: 'archive-failing',
        summary: `WAL is not archived: ${archive.error.message}`,
        action: 'pgorbit keeps the WAL up to max_slot_wal_keep_size, and keeps trying',
        advice: archive.error.hint ?? 'look at the repository, and run `pgorbit backup verify`',
      }),
    );
  const failure = errorOf('backup');
  const errors = backups?.errors.filter(({ task }) => task !== 'test') ?? [];
  const [trouble] = backupTroubles(backups && { ...backups, errors, test: null });
  const summary = failure === undefined ? trouble : `a backup has failed: ${failure}`;
  if (summary !== undefined)
    found.push(
      condition('backups', {
        code: 'backup-failing',
        summary,
        action: RETRIES,
        advice: 'remove the cause, and run `pgorbit backup`',
      }),
    );
  if ((errorOf('test') ?? backups?.test?.failure) != null)
    found.push(
      condition('backups', {
        code: 'test-restore-failed',
        summary: 'the last test restore has failed',
        action: 'pgorbit keeps the backup, and goes on with its schedules',
        advice: '`pgorbit status` shows why; do not rely on this backup until then',
      }),
    );
  return found;
}
