/** Judges the health of a group from its record and its members' reports. Pure. */
import type { AdoptionStatus } from '../../model/adoption.ts';
import type {
  ArchiveStatus,
  MemberStatus,
  RouterStatus,
  RepositoryStatus,
} from '../../model/api.ts';
import {
  awaitsLostPrimary,
  crowdedHosts,
  isQuorumDue,
  noFailover,
  votersOf,
} from '../../model/commit.ts';
import { degradedIf, reason, type Reason } from '../../model/health.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberProblem, MemberReport } from '../../model/report.ts';
import type { SiteStatus } from '../../model/site.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { STALL_PROBLEMS, stallKindOf } from '../../model/stall.ts';
import { electionWait, onlyByForce, whyNoSuccessor } from '../group/election-wait.ts';
import { acknowledgementsOf } from '../group/quorum.ts';
import { stallOf } from '../group/stall.ts';
import * as shown from './reasons.ts';
import { waitOf } from './waits.ts';
import { writeObstacle } from '../../model/writes.ts';
import { archiversOf } from '../../contract/repositories.ts';

interface Look {
  spec: GroupSpec;
  routers: RouterStatus[];
  record: GroupRecord | null;
  members: MemberStatus[];
  repositories: RepositoryStatus[];
  /** The last report of each member; null if it is missing or too old. */
  reportOf: (member: string) => MemberReport | null;
  /** Whether the host does not count as lost yet, and whether its agent has reported of late. */
  isAwaited: (host: string) => boolean;
  isHeard: (host: string) => boolean;
  stopped: boolean;
  settled: boolean;
  site: SiteStatus | null;
  adoption: AdoptionStatus | undefined;
}

const agentOf = ({ isHeard }: Look, host: string): { host: string; agent: string } => ({
  host,
  agent: isHeard(host) ? 'heard' : 'silent',
});

/** The worst situation is checked first, and hides what follows from it. */
export function judgeGroup(look: Look): Reason[] {
  const { record, reportOf } = look;
  if (look.stopped) return [reason('stopped')];
  if (record === null) return [reason('group-creating')];
  const restoring = upgradeReason(record, reportOf) ?? restoreReason(record);
  if (restoring !== null) return [restoring];
  if (!look.settled && record.primary !== null) return [reason('manifest-changed')];
  if (record.promotion !== null) return [promotionReason(look, record)];
  if (record.primary === null) return [reason('primary-creating')];
  if (record.standbySite === true) return judgeStandby(look, record, record.primary);
  return [...judgePrimary(look, record, record.primary), ...commitReasons(look.spec, record)];
}

function commitReasons(spec: GroupSpec, { isLossOpen }: GroupRecord): Reason[] {
  const open = isLossOpen === true ? [reason('loss-open', spec.name)] : [];
  if (isQuorumDue(spec)) return [...open, reason('quorum-due', spec.name)];
  if (awaitsLostPrimary(spec)) return [...open, noFailover(spec)];
  // Who puts all voters on one host expects no failover.
  const crowded = crowdedHosts(spec)
    .entries()
    .filter(([, here]) => spec.commit === 'quorum' && here.length < votersOf(spec).length);
  return [...open, ...crowded.map(([host]) => reason('voters-together', spec.name, { host }))];
}

function judgePrimary(look: Look, record: GroupRecord, name: string): Reason[] {
  const { members, site, reportOf } = look;
  const primary = members.find((member) => member.name === name);
  if (primary?.stoppedSince !== undefined) return [reason('primary-stopped', name)];
  const stall = stallOf(record, reportOf, Object.keys(record.members));
  const problemOf = (wanted: string): MemberProblem | undefined =>
    primary?.problems.find(({ code }) => code === wanted);
  const problem =
    problemOf('storage-silent') ??
    (stall && (problemOf('storage-full') ?? STALL_PROBLEMS[stallKindOf(stall)]));
  if (problem !== null)
    return [reason('primary-stalled', name, { problem: problem.code, detail: problem.message })];
  if (primary?.state === 'unknown' && members.some(({ state }) => state === 'streaming'))
    return [reason('primary-unwatched', name, { host: primary.host })];
  if (site?.handOver === 'checkpoint' || site?.handOver === 'stop')
    return [reason('handing-over', site.peer.cluster)];
  const report = reportOf(name);
  if (primary?.state === 'running') {
    const waiting = quorumReason(record, name, report);
    if (waiting === null) return withObstacle(primary, troubles(look, record));
    const awaited = members.filter(
      ({ voter, state }) => voter && (state === 'catching-up' || state === 'failed'),
    );
    return withObstacle(primary, [
      waiting,
      ...shown.stoppedMembers(members),
      ...awaited.map((member) => notStreaming(look, record, member)),
    ]);
  }
  const hasCrashed = report?.cleanStop === false && !report.ended && report.state !== 'starting';
  const how = report?.disk?.full
    ? 'its disk is full'
    : hasCrashed
      ? 'it has crashed'
      : `it is ${primary?.state ?? 'missing'}`;
  const own =
    primary?.state === 'unknown'
      ? primaryUnknown(look, primary)
      : reason('primary-failed', name, { detail: primary?.error?.message ?? how });
  const others =
    own.severity === 'down'
      ? [...whyNoSuccessor(record, reportOf), ...onlyByForce(look.spec, record, [name], reportOf)]
      : [];
  return [own, ...others.map((detail) => reason('no-successor', '', { detail }))];
}

/** Puts a problem that keeps clients from writing before the other reasons. */
function withObstacle({ name, problems }: MemberStatus, others: Reason[]): Reason[] {
  const obstacle = writeObstacle(problems);
  if (obstacle === undefined) return others;
  const own = reason('writes-refused', name, { problem: obstacle.code, detail: obstacle.message });
  return [own, ...others.filter(({ message }) => message !== own.message)];
}

function primaryUnknown(look: Look, { name, host }: MemberStatus, follows = ''): Reason {
  const found = reason('primary-unknown', name, { ...agentOf(look, host), follows });
  return degradedIf(look.isAwaited(host), found);
}

/** On a standby site no server accepts writes: the group is healthy if all its members follow. */
function judgeStandby(look: Look, record: GroupRecord, name: string): Reason[] {
  const { members, site, adoption } = look;
  const leader = members.find((member) => member.name === name);
  const follows = adoption?.source ?? (site?.role === 'standby' ? site.peer.cluster : null);
  if (follows === null) return [reason('taking-over')];
  if (leader?.state === 'unknown' && leader.step === null)
    return [primaryUnknown(look, leader, follows)];
  if (leader === undefined || (leader.pid === null && leader.state !== 'attaching'))
    return [reason('not-following', name, { follows, ...conditionOf(leader) })];
  return [
    ...shown.peerSilent(site),
    ...(adoption?.problem ? [reason('adoption-problem', '', { detail: adoption.problem })] : []),
    ...troubles(look, { ...record, primary: null }),
  ];
}

const conditionOf = (member: MemberStatus | undefined): { state: string; error: string } => ({
  state: member?.step ?? member?.state ?? 'missing',
  error: member?.error?.message ?? '',
});

function notStreaming({ spec, reportOf }: Look, record: GroupRecord, member: MemberStatus): Reason {
  const error = waitOf({ spec, record, reportOf }, member.name);
  return reason('member-not-streaming', member.name, {
    ...conditionOf(member),
    ...(error !== null && { error }),
  });
}

function restoreReason({ restore, restores, primary, promotion }: GroupRecord): Reason | null {
  if (restore !== undefined && restore.step !== 'prepare')
    return reason(restore.source.kind === 'upgrade' ? 'upgrading' : 'restoring');
  const isLeft = restores !== undefined && primary === null && promotion === null;
  return isLeft ? reason('restore-incomplete') : null;
}

/** Says what to do if the only member that has the data of a major upgrade is lost; else null. */
export function upgradeReason(
  { upgraded, members }: GroupRecord,
  reportOf: (member: string) => MemberReport | null,
): Reason | null {
  const replicas = Object.values(members).filter(({ role }) => role === 'replica');
  const [only, ...others] = replicas.filter(({ name }) => upgraded?.pending?.[name] === undefined);
  if (upgraded === undefined || only === undefined || others.length > 0) return null;
  return replicas.length > 1 && reportOf(only.name) === null
    ? reason('upgraded-data-away', only.name, { host: only.host })
    : null;
}

function promotionReason({ reportOf, spec }: Look, record: GroupRecord): Reason {
  const { phase, candidate, predecessors, attempts = 0 } = record.promotion!;
  const term = String(record.term);
  if (phase !== 'promise')
    return reason('promoting', candidate, { term, failed: String(attempts) });
  const wait =
    record.voters.length === 0
      ? ['the members report their WAL positions', ...whyNoSuccessor(record, reportOf)]
      : [electionWait(record, reportOf)];
  const writers = predecessors.map(({ member }) => member);
  const force = onlyByForce(spec, record, writers, reportOf);
  const detail = [...wait, ...force, ...obstacles(record, spec)].join('; ');
  return reason('electing', '', { term, detail });
}

/** How the administrator's decisions may hold up an election. */
function obstacles({ promotion, members }: GroupRecord, spec: GroupSpec): string[] {
  return Object.values(members).flatMap(({ name, role, stoppedSince }) => {
    const start = `it is stopped on request (\`pgorbit start ${name}\`)`;
    if (name === promotion?.source)
      return `${name} has the most WAL and has to send it, ${stoppedSince === undefined ? 'because it has `promote: false`' : `but ${start}`}`;
    if (stoppedSince !== undefined && role !== 'standby')
      return `${name} can't ${role === 'logger' ? 'promise' : 'be promoted'}, because ${start}`;
    return spec.members[name]?.promote === false ? `${name} has \`promote: false\`` : [];
  });
}

/** Why no commit is acknowledged although the primary runs; null if commits are acknowledged. */
function quorumReason(
  record: GroupRecord,
  primary: string,
  report: MemberReport | null,
): Reason | null {
  const voters = (record.voterChange?.to ?? record.voters).filter((name) => name !== primary);
  const needed = acknowledgementsOf(voters.length + 1);
  const confirming = voters.filter((name) =>
    report?.followers.some(
      (one) => one.name === name && one.term === record.term && one.flush !== null,
    ),
  );
  if (confirming.length >= needed) return null;
  return reason('no-quorum', primary, {
    needed: String(needed),
    voters: voters.join(', '),
    streaming: confirming.join(', '),
  });
}

/** A reclone that pgorbit has begun by itself is routine, as long as it goes well. */
const isInUpkeep = ({ operation }: GroupRecord, { name, state, error }: MemberStatus): boolean =>
  operation?.kind === 'reclone' &&
  !operation.cut &&
  operation.current === name &&
  state !== 'unknown' &&
  error === null;

/** What differs from the manifest although the group works. */
function troubles(look: Look, record: GroupRecord): Reason[] {
  const { spec, members, routers, repositories } = look;
  const nameOf = ({ to }: ArchiveStatus): string => (repositories.length > 1 ? to : '');
  const others = members.filter((member) => member.name !== record.primary);
  const wanted = others.filter(
    (member) => spec.members[member.name] !== undefined && member.stoppedSince === undefined,
  );
  const troubled = wanted.filter(
    (member) => member.state !== 'streaming' && !isInUpkeep(record, member),
  );
  const leaving = others.filter((member) => spec.members[member.name] === undefined);
  const voiceless =
    spec.commit === 'quorum' && record.standbySite !== true
      ? wanted.filter(
          (member) => member.state === 'streaming' && member.role !== 'standby' && !member.voter,
        )
      : [];
  const { voterChange } = record;
  // The voters have not changed yet, because the group is still being created or `commit` was just
  // changed.
  const begins =
    record.standbySite !== true &&
    voterChange === null &&
    (spec.commit === 'quorum'
      ? record.voters.length < 2
      : record.voters.length > 0 && troubled.length === 0);
  return [
    shown.stoppedMembers(members),
    troubled.map((member) =>
      member.state === 'unknown' && member.step === null
        ? reason('member-unknown', member.name, agentOf(look, member.host))
        : notStreaming(look, record, member),
    ),
    shown.memberProblems(members),
    voiceless.map(({ name, lagBytes }) =>
      reason('member-not-voting', name, { lagBytes: String(lagBytes ?? '') }),
    ),
    leaving.map(shown.memberLeaving),
    voterChange ? reason('voters-changing', '', { to: voterChange.to.join(', ') }) : [],
    routers
      .filter(({ pid, error, unchecked }) => pid === null || error !== null || unchecked)
      .map(({ name = '', host, error, unchecked }) =>
        unchecked || (error === null && !look.isHeard(host))
          ? reason('router-unknown', host, { name, agent: agentOf(look, host).agent })
          : reason('router-closed', host, { name, error: error?.message ?? '' }),
      ),
    repositories.flatMap(({ archive }) => [
      ...shown.archiveFailing(archive, nameOf(archive)),
      ...archiveMoving(record, archive, nameOf(archive)),
    ]),
    begins ? reason('voters-unchosen', '', { commit: spec.commit }) : [],
    repositories.flatMap(({ archive, backups }) => shown.backupProblems(backups, nameOf(archive))),
  ].flat();
}

/** When another host takes over from one that could not archive, it has no error at first. */
function archiveMoving(record: GroupRecord, archive: ArchiveStatus, name: string): Reason[] {
  const attempts = archiversOf(record).find(({ to }) => to === archive.to)?.attempts;
  if (!attempts || archive.host === null) return [];
  if (archive.error !== null || archive.state === 'streaming') return [];
  const error = `the last host could not use ${archive.to}, and ${archive.host} is trying now`;
  return [reason('archive-failing', name, { error })];
}
