/** For each repository of a group, chooses the host that archives, and the members that it takes the WAL from. */
import type { ErrorCode } from '../../system/errors.ts';
import type { ArchiveRecord, Endpoint, MemberRecord } from '../../model/record.ts';
import type { ArchiveReport } from '../../model/report.ts';
import type { ArchiveSettings } from '../../model/spec.ts';
import type { Succession } from '../../model/upgrade.ts';
import { same } from '../../system/same.ts';
import { FRESH_MS, isMember, lsnNumber, streams, type Context } from './context.ts';
import { endpoint } from './goals.ts';
import { awaitsNews } from './news.ts';
import { archiverFields, archiversOf, archivesOf } from '../../contract/repositories.ts';

/**
 * How long the archiving host's agent may be silent before another host takes over. This is long
 * enough for an agent to restart.
 */
export const HOST_LOST_MS = 10_000;
/**
 * If a host could not use the repository for this long, another host tries. The time doubles with
 * each such change.
 */
export const UNUSABLE_MS = 10_000;
/** How long a new group waits for members that have not joined yet. */
const FIRST_MS = 10_000;
/** How long a source may be unhealthy before another one is used. */
const LOST_MS = 5_000;
/** How long a source or a host that has recovered must be healthy before it is used again. */
const BACK_MS = 10_000;
/**
 * How long a standby's host archives before hosts that could not use the repository try again.
 * Nothing is archived while they fail.
 */
export const RETRY_MS = 3_600_000;

/**
 * Errors that may affect one host only, such as a missing mount, key, library or permission. An archiver
 * process that does not start is treated the same way.
 */
const HERE_ALONE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'backup-key',
  'no-such-backup',
  'not-ours',
  'operation-failed',
  'permission',
  'program-missing',
  'usage',
]);

export function archive(context: Context): boolean {
  const before = archiversOf(context.record);
  const wanted = archivesOf(context.spec);
  const isFree = ({ to }: ArchiveRecord): boolean => !wanted.some((one) => one.to === to);
  const after = [...before];
  const used = new Set<number>();
  for (const settings of wanted) {
    const own = after.findIndex(({ to }) => to === settings.to);
    const free = after.findIndex((one, i) => isFree(one) && !used.has(i));
    const index = own >= 0 ? own : free >= 0 ? free : after.length;
    const record = assigned(context, settings, after, index);
    if (record === null) continue;
    after[index] = record;
    used.add(index);
  }
  for (const [index, record] of after.entries()) if (!used.has(index)) after[index] = off(record);
  if (same(after, before)) return false;
  context.change(archiverFields(after));
  for (const [index, record] of after.entries()) {
    const former = before[index] ?? null;
    if (record.host !== former?.host || record.epoch !== former.epoch)
      tell(context, former, record);
  }
  return true;
}

/** Higher than all, because a repository may have had another of the group's archivers before. */
const nextEpoch = (all: readonly ArchiveRecord[]): number =>
  Math.max(0, ...all.map(({ epoch }) => epoch)) + 1;

/**
 * Archiving was turned off. The epoch is kept: if archiving is turned on again, the next archiver
 * needs a higher one than all before it.
 */
const off = (before: ArchiveRecord): ArchiveRecord => ({
  ...before,
  host: null,
  begun: false,
  attempts: 0,
  sources: [],
});

function assigned(
  context: Context,
  wanted: ArchiveSettings,
  all: readonly ArchiveRecord[],
  index: number,
): ArchiveRecord | null {
  const before = all[index] ?? null;
  if (context.record.systemIdentifier === null) return before;
  const report = reported(context, before, index);
  const moved = before?.to !== wanted.to;
  const choice = chooseHost(context, wanted, before, report);
  if (choice === null) return before;
  const begun = !moved && (before.begun || report?.lsn != null);
  const sources = chooseSources(context, wanted, before, report);
  const stays = before !== null && !moved && choice.host === before.host;
  // On a standby's host, the attempts tell that the main site could not use the repository.
  const isSettled = report?.state === 'streaming' && !isFar(context, choice.host);
  const kept = isSettled ? 0 : (before?.attempts ?? 0);
  const isRestorable = report?.lsn != null && report.backups?.restorableFrom != null;
  const { successions, needsBackup } = moved ? {} : before;
  return {
    epoch: stays ? before.epoch : nextEpoch(all),
    host: choice.host,
    to: wanted.to,
    begun,
    attempts: stays ? kept : choice.unusable ? (before?.attempts ?? 0) + 1 : 0,
    sources,
    ...(successions && { successions }),
    ...(needsBackup && !isRestorable && { needsBackup }),
  };
}

/** How many changes of the database system the record keeps. The repository has all. */
const SUCCESSIONS_KEPT = 8;

/**
 * Has the archive continue with another database system. That takes a new epoch, so that no report
 * about the former system counts any more.
 */
export function archiveSuccessor(context: Context, change: Omit<Succession, 'at'>): void {
  const all = archiversOf(context.record);
  const epoch = nextEpoch(all);
  const latest = { ...change, at: context.input.date ?? 0 };
  const continued = (before: ArchiveRecord): ArchiveRecord => {
    const successions = [...(before.successions ?? []), latest].slice(-SUCCESSIONS_KEPT);
    return { ...before, epoch, sources: [], successions, needsBackup: true };
  };
  context.change(archiverFields(all.map((one) => (one.host === null ? one : continued(one)))));
}

/** The archiver's last report; null unless it matches the currently assigned host and epoch. */
function reported(
  context: Context,
  before: ArchiveRecord | null,
  index: number,
): ArchiveReport | null {
  const report = context.input.archives?.[index] ?? null;
  return before !== null && report?.host === before.host && report.epoch === before.epoch
    ? report
    : null;
}

/**
 * The current host continues to archive unless it is lost, may not archive any more, or can't use
 * the repository. A standby's host is the last resort, and hands back when it can. Null while no
 * host can be assigned.
 */
function chooseHost(
  context: Context,
  wanted: ArchiveSettings,
  before: ArchiveRecord | null,
  report: ArchiveReport | null,
): { host: string; unusable: boolean } | null {
  const hosts = inOrder(context, wanted);
  const present = before?.host ?? null;
  const alive = hosts.filter((host) => silence(context, host) <= FRESH_MS);
  const hindered =
    present !== null &&
    report?.error != null &&
    (HERE_ALONE.has(report.error.code) || report.state === 'stopped');
  const hinderedFor = context.heldFor(`archive-unusable:${present}:${wanted.to}`, hindered);
  const attempts = before?.attempts ?? 0;
  const home = alive.find((host) => !isFar(context, host));
  const mayReturn = present !== null && isFar(context, present) && home !== undefined;
  const awayFor = context.heldFor(`archive-away:${wanted.to}`, mayReturn);
  // A move would end the backup that runs.
  const isDue = awayFor >= (attempts > 0 ? RETRY_MS : BACK_MS) && report?.backups?.running == null;
  if (mayReturn && isDue) return { host: home, unusable: false };
  if (present !== null && hosts.includes(present)) {
    const unusable = hindered && hinderedFor >= UNUSABLE_MS * 2 ** Math.min(attempts, 5);
    if (!unusable && silence(context, present) < HOST_LOST_MS)
      return { host: present, unusable: false };
    const others = after(hosts, present).filter((host) => alive.includes(host));
    const next = successor(context, others, unusable ? attempts : 0);
    return next === undefined ? { host: present, unusable: false } : { host: next, unusable };
  }
  // A new group has only its primary. Wait briefly for other members, whose hosts are preferred.
  const first = alive[0];
  const early =
    first !== undefined &&
    context.heldFor(`archive-first:${wanted.to}`, true) < FIRST_MS &&
    Object.values(context.spec.members).some(
      (member) => !context.record.members[member.name]?.joined,
    );
  return first === undefined || early ? null : { host: first, unusable: false };
}

const isFar = ({ input }: Context, host: string): boolean =>
  input.standbyHosts?.includes(host) === true;

/**
 * A standby's host has its turn once each of the others has failed. After that, all take turns.
 * @param failed how many hosts could not use the repository before the present one
 */
function successor(context: Context, others: string[], failed: number): string | undefined {
  const near = others.filter((host) => !isFar(context, host));
  if (failed < near.length) return near[0];
  return (failed === near.length ? others.find((host) => isFar(context, host)) : null) ?? others[0];
}

/** The hosts after `present`, then those before it. */
const after = (hosts: string[], present: string): string[] => [
  ...hosts.slice(hosts.indexOf(present) + 1),
  ...hosts.slice(0, hosts.indexOf(present)),
];

/**
 * The hosts that may archive, by name. The primary's host comes late: it is the busiest, and the
 * archive is needed most when it is lost. Only the hosts of standbys come after it.
 */
function inOrder(context: Context, wanted: ArchiveSettings): string[] {
  const { record } = context;
  const members = Object.values(record.members).filter((member) => isMember(context, member.name));
  const hosts = [...new Set(members.map((member) => member.host))]
    .filter((host) => wanted.hosts === null || wanted.hosts.includes(host))
    .sort();
  const primary = record.members[record.primary ?? '']?.host;
  const rank = (host: string): number => (isFar(context, host) ? 2 : Number(host === primary));
  return hosts.toSorted((a, b) => rank(a) - rank(b));
}

/** How long the host's agent has been silent, in milliseconds. */
function silence(context: Context, host: string): number {
  const members = Object.values(context.record.members).filter((member) => member.host === host);
  return Math.min(...members.map((member) => context.silence(member.name)));
}

/**
 * The members to take WAL from. The preferred one comes first while it is healthy: a short outage
 * is tolerated, and after a longer one it must stay healthy for a while. Then come the primary and
 * all other members that may have the WAL, by name.
 */
function chooseSources(
  context: Context,
  wanted: ArchiveSettings,
  before: ArchiveRecord | null,
  report: ArchiveReport | null,
): Endpoint[] {
  const { record, spec } = context;
  const pool = Object.values(record.members).filter(
    (member) =>
      isMember(context, member.name) &&
      member.role !== 'standby' &&
      (member.joined || member.name === record.primary),
  );
  const others = pool.toSorted(
    (a, b) =>
      Number(b.name === record.primary) - Number(a.name === record.primary) ||
      a.name.localeCompare(b.name),
  );
  const role =
    wanted.source ??
    (Object.values(spec.members).some((member) => member.role === 'logger') ? 'logger' : 'primary');
  const present = before?.sources[0]?.member;
  const meant = others.filter((member) =>
    role === 'primary'
      ? member.name === record.primary
      : member.role === role && member.name !== record.primary,
  );
  const judged = meant.map((member) => {
    const well = isHealthy(context, member, report);
    const lost = context.heldFor(`archive-lost:${member.name}:${wanted.to}`, !well);
    const back = context.heldFor(`archive-well:${member.name}:${wanted.to}`, well);
    return {
      member,
      kept: member.name === present && (lost < LOST_MS || awaitsNews(context, member.name)),
      taken: well && (present === undefined || back >= BACK_MS),
    };
  });
  const stays =
    record.primary === null ? pool.find((member) => member.name === present) : undefined;
  const first =
    (judged.find(({ kept }) => kept) ?? judged.find(({ taken }) => taken))?.member ?? stays;
  return [
    ...(first === undefined ? [] : [first]),
    ...others.filter((member) => member !== first),
  ].map(endpoint);
}

/**
 * Whether the member runs, is on the group's timeline, and still has the WAL that has to be
 * archived next.
 */
function isHealthy(context: Context, member: MemberRecord, report: ArchiveReport | null): boolean {
  const own = context.report(member.name);
  if (own === null || !own.ready) return false;
  if (member.name === context.record.primary) return true;
  const reaches =
    member.role !== 'logger' ||
    report?.lsn == null ||
    own.oldest === null ||
    lsnNumber(own.oldest) <= lsnNumber(report.lsn);
  return reaches && streams(context, member.name);
}

function tell(
  context: Context,
  before: ArchiveRecord | null,
  { host, to, sources }: ArchiveRecord,
): void {
  if (host === null) {
    context.tell({
      level: 'info',
      kind: 'archive-off',
      message: `no longer archiving WAL to ${before?.to ?? to}`,
    });
    return;
  }
  const from = sources[0] === undefined ? '' : ` from ${sources[0].member}`;
  const lost =
    before !== null && before.host !== null && before.host !== host && before.to === to
      ? `, replacing ${before.host}`
      : '';
  context.tell({
    level: lost === '' ? 'info' : 'warning',
    kind: 'archive-assigned',
    message: `host ${host} archives WAL${from} to ${to}${lost}`,
  });
}
