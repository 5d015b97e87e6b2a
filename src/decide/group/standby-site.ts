/**
 * Rules for a group on a standby site. One member, the leader, follows the other site, and the
 * remaining members follow the leader. The group acknowledges no commits of its own, so it has no
 * elections and no voters, and a lost leader can be replaced at once.
 */
import {
  candidates,
  comparePositions,
  FRESH_MS,
  isElectable,
  isMember,
  positionOf,
  problemOf,
  streams,
  type Context,
} from './context.ts';
import { isFaultOfImage, lacksSource, passOnKeptData } from './ceph.ts';
import { finish } from './finish.ts';
import { keepUnlessRewound } from './keep.ts';
import { markUnheardLoggers } from './lost-wal.ts';
import { newMember } from './members.ts';
import { awaitsNews } from './news.ts';
import { proveByTimeline, isToBeKept, startNewIncarnation } from './proof.ts';
import { newestTimeline, nextTimeline } from './timelines.ts';
import { isShard } from '../../model/commit.ts';
import type { MemberRecord } from '../../model/record.ts';
import { blamesData } from '../../model/repair.ts';
import { stallTimeoutOf } from '../../model/stall.ts';
import { traitsOf } from '../../model/storage.ts';

/**
 * The leader's agent restarts a stopped postgres at once. After this time the leader is considered
 * lost.
 */
const LEADER_MS = 3_000;
/** A failover on the other site takes less. */
const NO_SOURCE_MS = 30_000;

const upstreamName = ({ input }: Context): string => input.site?.source?.where ?? 'the other site';

/**
 * Initializes the record of a group as a copy of the same group on the other site. Returns false
 * while that group is not known.
 */
export function beginStandby(context: Context): boolean {
  const upstream = context.input.site?.upstream ?? null;
  const first = Object.values(context.spec.members).find((member) => member.role === 'primary');
  if (upstream === null || !upstream.writable || first === undefined) return false;
  context.change({
    systemIdentifier: upstream.systemIdentifier,
    term: 1,
    primary: first.name,
    standbySite: true,
    timelines: upstream.timelines,
    members: { [first.name]: newMember(context, first.name) },
  });
  context.tell({
    level: 'info',
    kind: 'group-created',
    member: first.name,
    message: `creating group ${context.record.group} as a copy of database system ${upstream.systemIdentifier}; ${first.name} follows ${upstreamName(context)}`,
  });
  return true;
}

/**
 * The other site has become the primary site. After a hand-over all members can follow as they are.
 * Otherwise each member that may have accepted writes may have WAL that the other site lacks, so it
 * is reinitialized first.
 */
export function demoted(context: Context): boolean {
  const { record, input } = context;
  if (input.site?.role !== 'standby' || record.standbySite === true) return false;
  const { promotion } = record;
  const leader = record.primary ?? promotion?.candidate;
  // The group's first member is still being created. It is discarded and then created as a copy.
  if (leader === undefined || record.systemIdentifier === null) return false;
  const writers = new Set([
    record.primary,
    promotion?.candidate,
    ...(promotion?.predecessors ?? []).map(({ member }) => member),
  ]);
  if (record.operation !== null)
    finish(context, false, 'canceled because the other site is the primary site now');
  context.change({
    standbySite: true,
    term: record.term + 1,
    primary: leader,
    promotion: null,
    voters: [],
    voterChange: null,
    ...(!input.site.handedOver && {
      lastLoss: { term: record.term + 1, timeline: newestTimeline(record, input.seen) },
    }),
  });
  for (const member of Object.values(record.members)) {
    const hasWritten = !input.site.handedOver && writers.has(member.name);
    if (hasWritten) keepUnlessRewound(context, member.name, 'the other site was promoted by force');
    // On Ceph the image has all commits, and its replicas get a snapshot of what it becomes.
    const isCache =
      traitsOf(context.spec).movesImage && member.role === 'replica' && member.name !== leader;
    if (isCache && !input.site.handedOver && !isToBeKept(member))
      startNewIncarnation(context, member.name, { reinitMethod: 'copy' });
    else if (isToBeKept(member) || hasWritten)
      startNewIncarnation(context, member.name, { reinitMethod: 'rewind', automatic: true });
  }
  if (!input.site.handedOver) markUnheardLoggers(context);
  context.tell({
    level: 'warning',
    kind: 'group-demoted',
    member: leader,
    message: `group ${record.group} stops accepting writes in term ${context.record.term}; ${leader} follows the other site`,
  });
  return true;
}

/**
 * This site has become the primary site, or has been separated from the other one. The group gets a
 * primary by an ordinary promotion.
 */
export function takeOverSite(context: Context): boolean {
  const { record, input, spec } = context;
  if (input.site?.role === 'standby' || record.standbySite !== true) return false;
  const end = input.site?.end ?? null;
  const { readsLeftWal, movesImage } = traitsOf(spec);
  const elects = !readsLeftWal;
  const all = candidates(context, 'received');
  const able = all.filter(
    (name) => end === null || comparePositions(positionOf(context.report(name)), end) >= 0,
  );
  const candidate = able.find((name) => name === record.primary) ?? able[0];
  if (candidate === undefined) return false;
  // The others get their WAL from the leader, so a leader that seems to have less has not reported
  // it yet.
  const awaitsLeader = candidate !== record.primary && all.includes(record.primary ?? '');
  if (awaitsLeader && context.heldFor('leader-behind', true) < FRESH_MS) return false;
  // The first voters are those that are known to stream.
  const choosesVoters = end !== null && spec.commit === 'quorum';
  if (choosesVoters && awaitsNews(context, ...Object.keys(record.members))) return false;
  if (record.operation !== null)
    finish(context, false, 'canceled because this site becomes the primary site');
  const leader = context.member(record.primary ?? candidate);
  const { standbySite: _standbySite, ...plain } = context.record;
  context.record = {
    ...plain,
    term: record.term + 1,
    primary: null,
    voters: end === null ? [] : firstVoters(context, candidate),
    // Each group has followed the other site by itself, up to a moment of its own.
    ...(end === null && isShard(spec) && { isLossOpen: true }),
    promotion: {
      // No election is needed if it is known that the candidate has all WAL.
      phase: elects && end === null ? 'promise' : 'promote',
      candidate,
      timeline: nextTimeline(context),
      catchUp: null,
      atLeast: elects || movesImage ? end : null,
      // On Ceph it loses its data to the candidate.
      predecessors:
        movesImage && leader.name !== candidate ? [{ member: leader.name, host: leader.host }] : [],
      primary: null,
      acceptLoss: false,
      planned: true,
      attempts: 0,
      operation: null,
    },
  };
  // All WAL here came from the other site, which has stopped, so no member has more than the
  // candidate.
  if (end !== null) proveByTimeline(context, candidate);
  context.tell({
    level: 'info',
    kind: 'site-promotion',
    member: candidate,
    message: `${input.site?.source === undefined ? 'this site is the primary site now' : `${upstreamName(context)} has stopped`}; promoting ${candidate} of group ${record.group} in term ${context.record.term}`,
  });
  return true;
}

/**
 * The voters when this site becomes the primary one after a hand-over. They have not acknowledged
 * anything yet, so all members that keep up may vote from the first commit on. After the loss of
 * the other site there are no initial voters: commits should not wait for members that may be
 * missing, and voters are added one by one. After an adoption, a member that does not stream at the
 * moment votes too, because `commit: quorum` is promised from the first write on.
 */
function firstVoters(context: Context, candidate: string): string[] {
  const { record, spec } = context;
  if (spec.commit !== 'quorum') return [];
  const follows = ({ name, role, joined }: MemberRecord): boolean =>
    role !== 'standby' &&
    joined &&
    isMember(context, name) &&
    (context.input.site?.source !== undefined ||
      (context.report(name) !== null && streams(context, name)));
  return Object.values(record.members)
    .filter((member) => member.name === candidate || follows(member))
    .map(({ name }) => name)
    .sort();
}

/**
 * Replaces a leader that has been down for a while, or whose agent is silent while no member
 * streams from the leader. A leader whose data are being rewound or copied is not considered lost.
 */
export function leaderLost(context: Context): boolean {
  const { record, spec } = context;
  if (record.primary === null || record.standbySite !== true) return false;
  const leader = context.member(record.primary);
  const report = context.known(leader.name);
  const heard = Object.keys(record.members).some(
    (name) => context.report(name)?.streamingFrom === `${leader.address}:${leader.port}`,
  );
  const silent =
    context.silence(leader.name) >= spec.electionTimeoutMs + spec.electionDelayMs && !heard;
  const down =
    context.heldFor(
      `leader-down:${leader.name}:${record.term}`,
      report !== null && report.pid === null && report.state !== 'attaching',
    ) > LEADER_MS;
  const next = candidates(context, 'received').find((name) => name !== leader.name);
  if (next === undefined) return false;
  const { movesImage } = traitsOf(spec);
  if (!(movesImage ? losesImage(context, leader, next, { silent, down }) : silent || down))
    return false;
  context.change({ primary: next, term: record.term + 1 });
  if (movesImage) {
    // Its own data no longer matter, because it continues with those in the image.
    context.changeMember(next, { joined: true });
    passOnKeptData(context, next);
    startNewIncarnation(context, leader.name, { reinitMethod: 'copy' });
  }
  context.tell({
    level: 'warning',
    kind: 'leader-lost',
    member: next,
    message: `the leader ${leader.name} ${silent ? 'is silent' : 'is down'}; ${next} now follows ${upstreamName(context)}`,
  });
  return true;
}

/**
 * On Ceph, nobody can take the place of a leader whose repair has lost its source. So it goes on with the
 * complete data that the image has, and the site can be promoted. Their fault shows again later.
 */
export function callOffRepair(context: Context): boolean {
  const { primary, term, operation } = context.record;
  if (primary === null) return false;
  const { joined, incarnation } = context.member(primary);
  const report = context.report(primary);
  const has = report?.goalTerm === term ? report.incarnation : 0;
  const isStuck =
    !joined && lacksSource(context, primary) && has > 0 && (has < incarnation || report!.ready);
  if (context.heldFor(`no-source:${term}`, isStuck) <= NO_SOURCE_MS) return false;
  const why = `${primary} goes on with the data that it has, because ${upstreamName(context)} has no running primary`;
  if (operation !== null) finish(context, false, why);
  // It takes the image anew in each term, and then marks the data as its own.
  context.change({ term: term + 1 });
  context.changeMember(primary, { joined: true });
  context.tell({ level: 'warning', kind: 'repair-withheld', member: primary, message: why });
  return true;
}

/**
 * On Ceph the successor continues with the leader's data, so these must not be due for a repair. If
 * they don't start, each attempt costs a running replica, which limits the number of attempts.
 */
function losesImage(
  context: Context,
  { name, joined }: MemberRecord,
  next: string,
  { silent, down }: { silent: boolean; down: boolean },
): boolean {
  const report = context.known(name);
  const isCutOff = problemOf(context, name, 'storage-silent') !== undefined;
  const cutOffMs = context.heldFor(`leader-cut-off:${context.record.term}`, isCutOff);
  const hasFailed =
    report?.error != null && !blamesData(report.error) && !isFaultOfImage(context, report);
  return (
    joined &&
    (silent ||
      cutOffMs > stallTimeoutOf(context.spec) ||
      (down && hasFailed && isElectable(context, next)))
  );
}
