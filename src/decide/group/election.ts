/**
 * Elections on local storage, where no shared volume holds the old primary's WAL. The voters
 * promise the new term and report their WAL positions. The replica that has replayed furthest is
 * promoted. If another member has more WAL (a logger, for example), the candidate first streams the
 * rest from it.
 */
import { same } from '../../system/same.ts';
import {
  byReplay,
  byRoom,
  bySlots,
  bySortOrder,
  comparePositions,
  covers,
  isStopped,
  isUnknownTimeline,
  leaseOverMs,
  lsnNumber,
  mayBePromoted,
  positionOf,
  type Context,
} from './context.ts';
import { commitsAlone } from './commit-safety.ts';
import { endpoint } from './goals.ts';
import { markUnheard, markUnheardLoggers, tellIfBehind } from './lost-wal.ts';
import { awaitsNews } from './news.ts';
import { proveByPromise } from './proof.ts';
import { callOff, resume, unjoinedAbsentees } from './resume.ts';
import { awaitedWriters, writersLeftOut } from './sole-copy.ts';
import { beforeUnknownTimeline, cannotReach, forkBefore, nextTimeline } from './timelines.ts';
import { mayElect } from './quorum.ts';
import {
  areConclusive,
  arePromisesAFence,
  awaitsMembers,
  hasHeardMajority,
  hasSeveralDisks,
  voterSets,
} from './witnesses.ts';
import type {
  MemberRecord,
  Predecessor,
  PromisedPosition,
  Promotion,
  WalPosition,
} from '../../model/record.ts';
import { awaitsOldPrimary, isHandOver, oldPrimaryServes } from './hand-over.ts';
import { stallTimeoutOf } from '../../model/stall.ts';

/**
 * Without voters there is no quorum that would prove anything. The replicas that answer within this
 * time are considered.
 */
const ASYNC_WAIT_MS = 1_000;
/**
 * How long to wait for running members that have not promised yet, before the election relies on a
 * predecessor (a member that may have accepted writes).
 */
const WRITERS_WAIT_MS = 2_000;
/** After this many failed promotions, the other members do without a predecessor's WAL. */
const ATTEMPTS_WITH_WRITERS = 3;
/** The pause before the next election. It doubles with each failed promotion, up to the limit. */
const ATTEMPT_MS = 250;
const ATTEMPT_LIMIT_MS = 10_000;

/**
 * Why the end of a member's WAL is not part of the group's history. See "Promotions by hand" in
 * docs/architecture/quorum.md.
 */
type Divergence =
  | 'none'
  /** The decider infers it from the timelines. The record keeps these names as `strays`. */
  | 'onUnknownTimeline'
  /** The member's own agent has seen it accept writes. Its promise has the flag `astray`. */
  | 'wroteWithoutPromotion';

interface PromisedMember {
  member: MemberRecord;
  position: PromisedPosition;
  divergence: Divergence;
  /** How much of the group's WAL the member has: up to `position`, or to where it has diverged. */
  has: WalPosition;
}

/** The result of an election. */
interface Nomination {
  /** The member with the most of the group's WAL. */
  best: PromisedMember;
  candidate: PromisedMember;
  /** Whether the candidate first has to stream WAL from `best`. */
  isBehind: boolean;
}

/**
 * The promises of the members whose data are complete, belong to the current incarnation and are
 * not being deleted.
 */
function promises(context: Context): { member: MemberRecord; position: PromisedPosition }[] {
  const { record } = context;
  return Object.values(record.members).flatMap((member) => {
    const report = context.report(member.name);
    if (
      report?.promised?.term !== record.term ||
      report.incarnation !== member.incarnation ||
      !member.joined ||
      member.goal.kind === 'remove' ||
      member.role === 'standby'
    )
      return [];
    return [{ member, position: report.promised }];
  });
}

/** The members whose promise counts in a regular election. */
export function promisedMembers(context: Context): PromisedMember[] {
  const { timelines } = context.record;
  const promised = promises(context).filter(({ position }) => !position.astray);
  const diverged = onUnknownTimeline(context, promised);
  return promised.map(({ member, position }) => {
    if (!diverged.includes(member.name))
      return { member, position, divergence: 'none', has: position };
    const has = beforeUnknownTimeline(timelines, position.forks ?? []);
    return { member, position, divergence: 'onUnknownTimeline', has };
  });
}

/**
 * The members that somebody has promoted by hand: they are on a timeline that the record lacks,
 * while others are not. A failed candidate may have begun such a timeline, too, so the list is
 * computed only in the first election.
 */
function onUnknownTimeline(
  { record: { promotion, timelines } }: Context,
  promised: { member: MemberRecord; position: PromisedPosition }[],
): string[] {
  if (promotion === null || promotion.attempts > 0) return promotion?.strays ?? [];
  const unknown = promised.filter(({ position }) =>
    isUnknownTimeline(timelines, position.timeline),
  );
  // A timeline that the record lacks does not prove a promotion by hand if the primary was on the
  // other site, or if a logger or every member is on such a timeline: the record is then
  // incomplete.
  return promotion.primary === null ||
    unknown.length === promised.length ||
    unknown.some(({ position }) => position.forks === undefined)
    ? []
    : unknown.map(({ member }) => member.name);
}

/**
 * The fallback if too few regular members have promised: returns the electors including one that
 * has accepted writes without being promoted by pgorbit, or null. If it was promoted by hand, it
 * has the group's WAL up to its last fork. But if somebody removed standby.signal, a failed
 * candidate may have created that fork, and acknowledged commits may follow it. Some other voter
 * also has those commits, so all voters must have promised.
 */
function electorsWithUnpromotedWriter(
  context: Context,
  promotion: Promotion,
  promised: PromisedMember[],
): PromisedMember[] | null {
  const { term, timelines, voters, voterChange } = context.record;
  const [writer, another] = promises(context).filter(({ position }) => position.astray);
  const [fork, parent] = writer?.position.forks?.toReversed() ?? [];
  if (writer === undefined || another !== undefined || fork === undefined) return null;
  // Without a timeline of its own, nothing shows where the member's own WAL begins.
  if (timelines.some((known) => same(known, fork))) return null;
  const has = { timeline: parent?.timeline ?? 1, lsn: fork.begin };
  const set: PromisedMember[] = [
    ...promised,
    { ...writer, divergence: 'wroteWithoutPromotion', has },
  ];
  const hidesNothing = (name: string): boolean => {
    if (set.some(({ member }) => member.name === name)) return true;
    const position = context.report(name)?.promised;
    return position?.term === term && position.timeline !== fork.timeline;
  };
  const writers = promotion.predecessors.map(({ member }) => member);
  const complete = [...voters, ...(voterChange?.to ?? []), ...writers].every(hidesNothing);
  return complete && electors(context, promotion, set) !== null ? set : null;
}

const hasDiverged = ({ divergence }: PromisedMember): boolean => divergence !== 'none';

/** Sorts the members with the most of the group's WAL first. */
const byWal = (a: PromisedMember, b: PromisedMember): number =>
  comparePositions(b.has, a.has) || Number(hasDiverged(a)) - Number(hasDiverged(b));

/** Sorts the old primary first, if it only has to start again. */
const byRestart = (promotion: Promotion, a: PromisedMember, b: PromisedMember): number =>
  promotion.restart === true && promotion.attempts === 0
    ? Number(b.member.name === promotion.primary) - Number(a.member.name === promotion.primary)
    : 0;

/**
 * Sorts the members first that can accept writes soonest, or nearly so and with the logical slots,
 * unless the primary only restarts.
 */
function bySpeed(
  context: Context,
  promotion: Promotion,
  a: PromisedMember,
  b: PromisedMember,
): number {
  if (promotion.restart === true && promotion.attempts === 0) return 0;
  const [one, other] = [context.report(a.member.name), context.report(b.member.name)];
  return (
    bySortOrder(context, a.member.name, b.member.name) ||
    byRoom(one, other) ||
    b.has.timeline - a.has.timeline ||
    bySlots(context, one, other) ||
    byReplay(one, other)
  );
}

/** Sorts the members last that are to get other data. */
const byRecall = ({ recalled = [] }: Promotion, a: PromisedMember, b: PromisedMember): number =>
  Number(recalled.includes(a.member.name)) - Number(recalled.includes(b.member.name));

const namesOf = (set: PromisedMember[]): string[] => set.map(({ member }) => member.name);

/**
 * Whether a predecessor can no longer acknowledge commits: in this term it has promised or its agent
 * has reported it as stopped, or its lease has expired without having been renewed. If its agent
 * reports, but its processes do not exit, the promises of the other voters have to do. They do not
 * keep it from answering reads, so it must also have been killed, or have outlived its last lease.
 */
function cannotAcknowledge(context: Context, writer: Predecessor): boolean {
  const report = context.report(writer.member);
  const { promotion, term, voters } = context.record;
  const hangs = promotion?.hung === true && writer.member === promotion.primary;
  const over = leaseOverMs(context.spec, context.record);
  const timeout = hangs ? over : Math.max(over, stallTimeoutOf(context.spec));
  const isKilled = hangs && report?.killed === true;
  const waited = context.heldFor(`pause:${term}`, true);
  const isFenced = arePromisesAFence(context) && voters.includes(writer.member);
  if (report !== null && isFenced && (isKilled || waited >= timeout)) return true;
  // This includes a member that has lost its data: it can't accept writes either.
  if (report?.promised?.term === context.record.term) return true;
  if (report !== null && report.goalTerm === context.record.term && report.incarnation > 0)
    return report.pid === null;
  // With `without_majority: run` the predecessor keeps running, but can't commit: it would need
  // acknowledgements from voters that have promised the new term.
  if (context.record.voters.length > 0 && context.spec.withoutMajority === 'run') return true;
  return context.silence(writer.member) >= over && context.input.leaderFor >= over;
}

/**
 * Ends the phase `promise` once enough members have promised and no predecessor can accept writes
 * any more.
 */
export function elect(context: Context): boolean {
  const { promotion } = context.record;
  if (promotion?.phase !== 'promise' || isBackingOff(context, promotion)) return false;
  if (callOff(context, promotion)) return true;
  const promised = withoutStopped(context, promisedMembers(context));
  const left = writersLeftOut(context, promotion, namesOf(promised));
  const counted = promised.filter(({ member }) => !left.includes(member.name));
  return electAmong(context, promotion, counted);
}

/** Returns whether it has changed the record. Otherwise the election goes on waiting. */
export function electAmong(
  context: Context,
  promotion: Promotion,
  promised: PromisedMember[],
): boolean {
  // Are the promises enough, and can nobody else commit any more?
  const quorum =
    electors(context, promotion, promised) ??
    electorsWithUnpromotedWriter(context, promotion, promised);
  const isFenced = (writer: Predecessor): boolean => cannotAcknowledge(context, writer);
  if (quorum === null || !promotion.predecessors.every(isFenced)) return false;

  // Can the old primary simply continue, or is its WAL still needed?
  if (awaitsAbsentees(context, promotion)) return false;
  if (resume(context, promotion, promised)) return true;
  if (awaitsOldPrimary(context, promotion)) return false;
  const writers = awaitedWriters(context, promotion);
  if (!writers.every((name) => namesOf([...promised, ...quorum]).includes(name))) return false;

  // Who is promoted, and where does it get the WAL that it lacks?
  const handsOver = isHandOver(context, promotion) ? [promotion.primary!] : [];
  const set = withWriters([...writers, ...handsOver], quorum, promised);
  const nomination = nominate(context, promotion, set);
  if (nomination === null) return false;
  const { best, isBehind } = nomination;
  if (isBehind && !servesWal(context, best)) return askToServe(context, promotion, best);

  proveByPromise(context, promised, best.position);
  markUnheard(context, promotion, namesOf(set), best.has);
  tellIfBehind(context, promotion, best);
  const { hasAllWal: _, ...withLoss } = promotion;
  const hasHeardAll = writers.length === promotion.predecessors.length;
  if (!hasHeardAll && commitsAlone(context.spec, context.record))
    markUnheardLoggers(context, best.has);
  beginPromotion(context, hasHeardAll ? promotion : withLoss, nomination, promised);
  tellElected(context, nomination, [...promised, ...set]);
  return true;
}

/** Whether the pause after a failed promotion still lasts. */
function isBackingOff(context: Context, { attempts }: Promotion): boolean {
  const pause = attempts === 0 ? 0 : Math.min(ATTEMPT_LIMIT_MS, ATTEMPT_MS * 2 ** attempts);
  return context.heldFor(`pause:${context.record.term}`, true) < pause;
}

/** Whether news are due of members that a restart in place would have copied again. */
function awaitsAbsentees(context: Context, { restart }: Promotion): boolean {
  const absentees = restart === true ? unjoinedAbsentees(context) : [];
  return awaitsNews(context, ...absentees.map(({ name }) => name));
}

/** Adds those of these former primaries to the electors that have more WAL than all of them. */
const withWriters = (
  writers: readonly string[],
  set: PromisedMember[],
  promised: PromisedMember[],
): PromisedMember[] => [
  ...set,
  ...promised.filter(
    (old) => writers.includes(old.member.name) && set.every((one) => byWal(old, one) < 0),
  ),
];

const servesWal = (context: Context, { member }: PromisedMember): boolean =>
  context.report(member.name)?.ready === true && !isStopped(context, member.name);

/** Returns null while none of the electors may be promoted. */
function nominate(
  context: Context,
  promotion: Promotion,
  set: PromisedMember[],
): Nomination | null {
  const stopped = ({ member }: PromisedMember): number => Number(isStopped(context, member.name));
  const [best] = set.toSorted(
    (a, b) =>
      byWal(a, b) ||
      stopped(a) - stopped(b) ||
      byRecall(promotion, a, b) ||
      byRestart(promotion, a, b) ||
      byReplay(context.report(a.member.name), context.report(b.member.name)),
  );
  // After a hand-over between sites, wait for a member that has all WAL of the other site.
  const end = context.input.site?.end ?? null;
  if (best === undefined || (end !== null && comparePositions(best.has, end) < 0)) return null;
  // If the member with the most WAL is down, no other candidate can stream from it. A replica is
  // then promoted itself, even if the manifest no longer names it; any other member is waited for.
  const candidate =
    servesWal(context, best) ||
    !isPromotable(context, best.member) ||
    oldPrimaryServes(context, promotion, best.member.name)
      ? choose(context, promotion, ableAmong(context, set))
      : best;
  if (candidate === undefined) return null;
  return { best, candidate, isBehind: comparePositions(candidate.has, best.has) < 0 };
}

/** Records the result, which begins the phase `promote`. */
function beginPromotion(
  context: Context,
  promotion: Promotion,
  { best, candidate, isBehind }: Nomination,
  promised: PromisedMember[],
): void {
  // The WAL of `source` now becomes the group's history, so it no longer counts as diverged.
  const source = (isBehind ? best : candidate).member.name;
  const diverged = namesOf(promised.filter(hasDiverged));
  const { strays: known, acceptAstray: _earlier, ...lasting } = promotion;
  const strays = (known ?? diverged).filter((name) => name !== source);
  const { timeline, lsn } = best.position;
  context.change({
    promotion: {
      ...lasting,
      ...(candidate.divergence === 'wroteWithoutPromotion' && { acceptAstray: true }),
      ...(strays.length === 0 ? {} : { strays }),
      timeline:
        diverged.length > 0 || isTimelineTaken(context, promotion)
          ? nextTimeline(context)
          : promotion.timeline,
      phase: 'promote',
      candidate: candidate.member.name,
      catchUp: isBehind ? { upstream: endpoint(best.member), timeline, lsn } : null,
    },
  });
}

function tellElected(
  context: Context,
  { best, candidate, isBehind }: Nomination,
  promised: PromisedMember[],
): void {
  const names = [...new Set(namesOf(promised))];
  const how = isBehind
    ? `; it first streams WAL up to ${best.position.lsn} from ${best.member.name}`
    : '';
  context.tell({
    level: 'info',
    kind: 'elected',
    member: candidate.member.name,
    message: `elected ${candidate.member.name} as the primary of term ${context.record.term}, which ${names.join(', ')} promised${how}`,
  });
}

/**
 * The members that have the best WAL of the set, or can stream the rest. One that has written its
 * own WAL can't stream, nor can one with WAL from beyond a fork.
 */
function ableAmong({ record }: Context, set: PromisedMember[]): PromisedMember[] {
  const [best] = set.toSorted(byWal);
  if (best === undefined) return [];
  return set.filter(({ divergence, has }) =>
    divergence === 'wroteWithoutPromotion'
      ? covers(has, best.has)
      : hasDiverged(best) || !cannotReach(record.timelines, has, best.position),
  );
}

/**
 * Leaves out the members that are stopped on request, if the election does not need their
 * promises. It could otherwise wait for WAL that only they have, and that nobody has acknowledged.
 */
function withoutStopped(context: Context, promised: PromisedMember[]): PromisedMember[] {
  const others = promised.filter(({ member }) => member.stoppedSince === undefined);
  return areConclusive(context, namesOf(others)) ? others : promised;
}

/** Has a replica that may not be promoted start, because the candidate needs its WAL. */
function askToServe(context: Context, promotion: Promotion, { member }: PromisedMember): boolean {
  const { name, role, stoppedSince } = member;
  if (role !== 'replica' || promotion.source === name) return false;
  const state = name === promotion.primary ? 'is down' : 'is not to be promoted';
  context.change({ promotion: { ...promotion, source: name } });
  context.tell({
    level: stoppedSince === undefined ? 'info' : 'error',
    kind: 'wal-needed',
    member: name,
    message: `${name} has the most WAL, but ${stoppedSince === undefined ? `${state}; starting it, so that the new primary can stream from it` : `is stopped on request; the election waits for \`pgorbit start ${name}\``}`,
  });
  return true;
}

/** Whether a promotion by hand may have begun the timeline that was assigned to this promotion. */
function isTimelineTaken({ input }: Context, { timeline, predecessors }: Promotion): boolean {
  return Object.values(input.seen).some(
    ({ report }) =>
      report.timeline === timeline ||
      report.promised?.timeline === timeline ||
      (report.inRecovery === false && predecessors.every(({ member }) => member !== report.member)),
  );
}

/**
 * The members whose positions decide the election, or null while there are too few. Predecessors
 * are included only if the others are not enough, or are no witnesses (witnesses.ts): they are
 * usually down, and starting one after a crash takes time.
 *
 * "An example" in docs/architecture/quorum.md follows an election among three members.
 */
function electors(
  context: Context,
  promotion: Promotion,
  promised: PromisedMember[],
): PromisedMember[] | null {
  const writers = promotion.predecessors.map(({ member }) => member);
  const others = promised.filter(({ member }) => !writers.includes(member.name));
  const sets = voterSets(context);
  const enough = (set: PromisedMember[], mayLead: typeof isCandidate): boolean => {
    const names = namesOf(set);
    const agreed =
      sets.length === 0
        ? everyoneAnswered(context, names, writers)
        : sets.every((one) => mayElect(one, writers, names));
    return agreed && ableAmong(context, set).some(({ member }) => mayLead(context, member));
  };
  // The election also needs a member that may become the primary. If only members that the manifest
  // no longer names are left, one with data will do.
  const othersSuffice = (): boolean => enough(others, isCandidate);
  const allSuffice = (): boolean => enough(promised, isPromotable);
  const restarts = promotion.restart === true && promotion.attempts === 0;
  const believed = (set: PromisedMember[]): boolean =>
    !hasSeveralDisks(context) || (!restarts && areConclusive(context, namesOf(set)));
  if (othersSuffice() && believed(others)) return others;
  if (!believed(promised)) {
    if (awaitsMembers(context) || !hasHeardMajority(context)) return null;
    const [best] = promised.toSorted(byWal);
    const needsWriters = restarts || !others.some((one) => best && byWal(one, best) <= 0);
    if (othersSuffice() && (!needsWriters || promotion.attempts >= ATTEMPTS_WITH_WRITERS))
      return others;
    return allSuffice() ? promised : null;
  }
  // A running member may promise in a moment, and to wait for it is faster than to start a crashed
  // one.
  const awaited = Object.keys(context.record.members).some(
    (name) =>
      !writers.includes(name) &&
      !promised.some(({ member }) => member.name === name) &&
      !isStopped(context, name) &&
      context.report(name) !== null,
  );
  return allSuffice() &&
    (!awaited || context.heldFor(`writers:${context.record.term}`, true) >= WRITERS_WAIT_MS)
    ? promised
    : null;
}

/**
 * Without voters: whether all reachable replicas have promised, or the time to wait for them
 * is over.
 */
function everyoneAnswered(context: Context, promised: string[], writers: string[]): boolean {
  const awaited = Object.values(context.record.members).filter(
    (member) =>
      member.role === 'replica' &&
      member.joined &&
      member.goal.kind !== 'remove' &&
      member.stoppedSince === undefined &&
      !writers.includes(member.name) &&
      (context.report(member.name) !== null || awaitsNews(context, member.name)),
  );
  return (
    context.heldFor(`promises:${context.record.term}`, true) >= ASYNC_WAIT_MS ||
    awaited.every((member) => promised.includes(member.name))
  );
}

const isPromotable = (context: Context, { name, role }: MemberRecord): boolean =>
  role === 'replica' && mayBePromoted(context, name);

/**
 * Whether the member may become the primary: it has data and remains a voter after a pending change
 * of the voters.
 */
function isCandidate(context: Context, member: MemberRecord): boolean {
  const { voterChange, voters } = context.record;
  const stays = voters.length === 0 || (voterChange?.to ?? voters).includes(member.name);
  return isPromotable(context, member) && context.spec.members[member.name] !== undefined && stays;
}

/**
 * Chooses the candidate: the one that a user has requested, else the one that has replayed furthest,
 * then by WAL and by name. Those with another sort order come later, and candidates that failed before
 * come last, the latest failure at the very end.
 *
 * A member with WAL from beyond a fork can't stream the rest from the most advanced member. If that
 * is true of every regular candidate, or if they have failed, the replica with the most WAL becomes
 * the primary itself, even if the manifest no longer names it.
 */
function choose(
  context: Context,
  promotion: Promotion,
  set: PromisedMember[],
): PromisedMember | undefined {
  const failed = promotion.predecessors
    .slice(-promotion.attempts || Infinity)
    .map(({ member }) => member);
  const failedAt = ({ member }: PromisedMember): number => failed.indexOf(member.name);
  const replicas = set.filter(({ member }) => isPromotable(context, member)).toSorted(byWal);
  const named = set.filter(
    (one) =>
      isCandidate(context, one.member) &&
      !hasDiverged(one) &&
      forkBefore(context.record.timelines, one.position) === undefined,
  );
  const able = (named.length > 0 ? named : replicas).toSorted(
    (a, b) =>
      failedAt(a) - failedAt(b) ||
      byRecall(promotion, a, b) ||
      bySpeed(context, promotion, a, b) ||
      byWal(a, b) ||
      byRestart(promotion, a, b) ||
      a.member.name.localeCompare(b.member.name),
  );
  const isRequested =
    promotion.planned || (promotion.operation !== null && promotion.attempts === 0);
  const wished =
    able.find(({ member }) => isRequested && member.name === promotion.candidate) ?? able[0];
  const [fullest] = replicas;
  const hopeless =
    fullest !== undefined && (wished === undefined || failedAt(fullest) < failedAt(wished));
  const found = hopeless ? fullest : wished;
  if (found === undefined || context.record.voters.length > 0 || promotion.operation !== null)
    return found;
  // WAL that an asynchronous replica lacks is lost. The manifest limits how much.
  const writer = promotion.predecessors[0];
  const last = writer === undefined ? null : (context.input.seen[writer.member]?.report ?? null);
  const [best = found] = set.toSorted(byWal);
  const lacks = last === null ? 0 : lsnNumber(positionOf(last).lsn) - lsnNumber(best.has.lsn);
  return lacks > context.spec.electableLagBytes ? undefined : found;
}
