/**
 * Rules for the loss of a primary: restart it in place, promote a replica, and deal with promotions
 * that fail.
 */
import { commitsAlone, keepsCommits, leavesWal } from './commit-safety.ts';
import {
  candidates,
  leaseOverMs,
  mayBePromoted,
  problemOf,
  storageTroubleOf,
  type Context,
} from './context.ts';
import { furthestPosition, isFaultOfImage, passOnKeptData } from './ceph.ts';
import { finish } from './finish.ts';
import { awaitsReplicas, noNews } from './news.ts';
import { carryProofOver, startRepair } from './proof.ts';
import { repairRecalled, successor } from './recall.ts';
import { awaitsAllWriters, withholdsFailover } from './sole-copy.ts';
import { assignTimeline, nextTimeline, withTimelines } from './timelines.ts';
import { hasSeveralDisks } from './witnesses.ts';
import { isInLongStep } from '../../model/compat.ts';
import { isShard } from '../../model/commit.ts';
import type { Promotion, WalPosition } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { ranOutOfSpace, restartDelayMs } from './full-disk.ts';

/** A promotion that takes longer than this is abandoned, and the next candidate is tried. */
const PROMOTION_MS = 15_000;
/**
 * The pause before the next candidate is tried. It doubles with each failed candidate, up to the
 * limit.
 */
const ATTEMPT_MS = 250;
const ATTEMPT_LIMIT_MS = 10_000;
/** How many times in a row a candidate may fail. */
const FAILURES_BEFORE_NEXT = 2;
/**
 * A replica that has received nothing for this long no longer counts as connected to the primary. Its
 * agent pings a primary that is idle (members/postgres/silent-streams.ts).
 */
export const HEARD_MS = 2_000;
/** How long the agent of a crashed primary may take to read pg_control. */
const LOOK_MS = 1_000;

/**
 * Fails over when the primary's agent is silent and no replica hears from the primary either. A
 * silent agent alone proves nothing, since postgres keeps running when its agent ends.
 */
export function primarySilent(context: Context): boolean {
  const { record, spec } = context;
  if (record.primary === null || record.promotion !== null || spec.failover !== 'automatic')
    return false;
  const primary = context.member(record.primary);
  // A new leader was elected only after the old one had been silent for a while, so it need not
  // wait for the full election timeout: it is enough that the primary's last lease has expired.
  const patience =
    context.input.seen[primary.name] === undefined
      ? leaseOverMs(spec, record)
      : spec.electionTimeoutMs;
  if (context.silence(primary.name) < patience + spec.electionDelayMs) return false;
  const replicas = Object.keys(record.members)
    .map((name) => context.report(name))
    .filter((report) => report !== null);
  const heard = replicas.some(
    (report) =>
      report.streamingFrom === `${primary.address}:${primary.port}` &&
      (report.heardMs ?? 0) < HEARD_MS,
  );
  const next = heard ? undefined : successor(context);
  if (next === undefined || withholdsFailover(context, primary.name, next)) return false;
  const interrupted = record.operation;
  startPromotion(context, next, { planned: false, operation: null });
  context.tell({
    level: 'warning',
    kind: 'primary-lost',
    member: primary.name,
    message: `lost contact with the primary ${primary.name} and with the agent of its host ${primary.host}; promoting ${next} in term ${context.record.term}`,
  });
  if (interrupted !== null)
    finish(context, false, `canceled because the primary ${primary.name} was lost`);
  return true;
}

/**
 * Starts a new term in which `candidate` takes over from the current primary. On local storage this
 * begins with an election, unless the primary was stopped cleanly and `atLeast` says where its WAL
 * ends.
 */
export function startPromotion(
  context: Context,
  candidate: string,
  how: { planned: boolean; operation: string | null; atLeast?: WalPosition | null; restart?: true },
): void {
  const { record } = context;
  const old = record.primary === null ? null : context.member(record.primary);
  const elects = !traitsOf(context.spec).readsLeftWal;
  const { atLeast = null } = how;
  const predecessors = old === null ? [] : [{ member: old.name, host: old.host }];
  const hasAllWal = awaitsAllWriters(context, { predecessors, operation: how.operation });
  context.change({
    term: record.term + 1,
    primary: null,
    promotion: {
      phase: elects && atLeast === null ? 'promise' : 'promote',
      candidate,
      timeline: assignTimeline(context),
      catchUp: null,
      predecessors,
      ...(hasAllWal && { hasAllWal }),
      primary: old?.name ?? null,
      acceptLoss: false,
      attempts: 0,
      ...(context.report(old?.name ?? '')?.stall?.cause === 'disk' && { hung: true }),
      ...how,
      atLeast: traitsOf(context.spec).movesImage ? furthestPosition(context) : atLeast,
    },
  });
  // On a shared volume, and after a clean stop, the new primary has all WAL of the old one.
  if (old !== null && (!elects || atLeast !== null)) carryProofOver(context, record.term);
}

/**
 * Shared storage: starts a promotion although some WAL of the old primary can't be read, because an
 * administrator accepts its loss. It replaces a promotion that fails for that reason. All other
 * replicas count as predecessors, so that they are fenced, all WAL that they have is replayed, and
 * they are recloned.
 */
export function startPromotionAcceptingLoss(
  context: Context,
  candidate: string,
  operation: string,
): void {
  const { record } = context;
  const writers =
    record.promotion === null
      ? [record.primary ?? candidate]
      : [
          ...record.promotion.predecessors
            .filter((one) => !one.onlyFollowed)
            .map(({ member }) => member),
          record.promotion.candidate,
        ];
  const replicas = Object.values(record.members)
    .filter(({ role }) => role === 'replica')
    .map(({ name }) => name);
  const names = [...new Set([...writers, ...replicas])].filter(
    (name) => name !== candidate && record.members[name] !== undefined,
  );
  const firstTried =
    record.promotion === null ? {} : candidatesSoFar(record.promotion, record.term);
  // Members that wait for a rewind have diverged. With an entry, the candidate checks whether they
  // were promoted by hand, and then ignores their WAL.
  const diverged = names.filter((name) => {
    const { joined, reinitMethod } = context.member(name);
    return !joined && reinitMethod === 'rewind';
  });
  for (const name of [candidate, ...diverged])
    if (!writers.includes(name)) firstTried[name] ??= record.term + 1;
  context.change({
    term: record.term + 1,
    primary: null,
    promotion: {
      phase: 'promote',
      candidate,
      timeline: assignTimeline(context),
      catchUp: null,
      atLeast: null,
      predecessors: names.map((name) => ({
        member: name,
        host: context.member(name).host,
        ...(writers.includes(name) ? {} : { onlyFollowed: true as const }),
      })),
      firstTried,
      primary: (record.promotion ?? record).primary,
      acceptLoss: true,
      planned: false,
      attempts: 0,
      operation,
    },
  });
}

/** Returns a copy of `promotion.firstTried`. During the first attempt, that is not yet recorded. */
const candidatesSoFar = (promotion: Promotion, term: number): Record<string, number> =>
  promotion.attempts === 0 && !promotion.acceptLoss
    ? { [promotion.candidate]: term }
    : { ...promotion.firstTried };

export function primaryDown(context: Context): boolean {
  const { record, spec } = context;
  if (record.primary === null || record.promotion !== null) return false;
  const primary = context.member(record.primary);
  const report = context.report(primary.name);
  const asked = primary.goal.kind === 'stop';
  const compares = hasSeveralDisks(context);
  // The data directory is lost, or replaced by an earlier one, so there is nothing to restart.
  const gone =
    report !== null &&
    (report.empty ||
      (compares && report.incarnation > 0 && report.incarnation < primary.incarnation));
  // Its host can't reach its data, but another host may.
  const isAway = report?.unattached === true;
  // No candidate could read its image either, and each one that fails has to be recloned.
  if (isAway && report.error?.code === 'volume-full') return false;
  // The voters can promise while the last processes of a crashed primary are being killed, because
  // elect() waits for the end of these processes.
  const mayBeginElection = !traitsOf(spec).readsLeftWal && report?.cleanStop === false;
  if (
    report === null ||
    (report.pid !== null && !mayBeginElection) ||
    asked ||
    (report.incarnation !== primary.incarnation && !gone && !isAway) ||
    report.goalTerm !== record.term
  )
    return false;
  // Wait until the agent has read pg_control: a clean shutdown is no reason for a failover.
  if (
    report.cleanStop === null &&
    context.heldFor(`down:${primary.name}:${primary.restarts}`, true) < LOOK_MS
  )
    return false;
  // A requested restart is in progress until the report shows that it was attempted.
  const refuses = gone || isAway || (compares && report.verified === false);
  if (report.restarts < primary.restarts && report.failures === 0 && !refuses) return false;
  const next = gone ? successor(context) : candidates(context)[0];
  // During `election_delay` the primary is restarted in place.
  const patient = context.heldFor(`lost:${record.term}`, true) < spec.electionDelayMs;
  const isFull = ranOutOfSpace(context) && !gone && !isAway;
  // An election has given the group back to it, and another one would find the same.
  const isResumed = !gone && commitsAlone(spec, record) && report.term < record.term;
  const hasFailed = gone || (report.cleanStop !== true && !isResumed);
  const isDue = spec.failover === 'automatic' && !isFull && hasFailed && !patient;
  if (isDue && next === undefined && awaitsReplicas(context)) return false;
  if (isDue && next !== undefined) {
    if (gone && withholdsFailover(context, primary.name, next)) return false;
    const end = report.ended ? 'was stopped by its agent' : 'crashed';
    const what = gone ? 'has lost its data' : isAway ? 'has lost its storage' : end;
    const interrupted = record.operation;
    startPromotion(context, next, { planned: false, operation: null });
    context.tell({
      level: 'warning',
      kind: 'primary-lost',
      member: primary.name,
      message: `the primary ${primary.name} ${what}; promoting ${next} in term ${context.record.term}`,
    });
    if (interrupted !== null)
      finish(context, false, `canceled because the primary ${primary.name} ${what}`);
    return true;
  }
  if (gone || isAway || report.pid !== null) return false;
  // Restart it in place. Wait longer after each failure, so that a broken primary is not restarted
  // in a tight loop.
  const patience = Math.max(
    Math.min(30_000, report.failures * 2_000),
    restartDelayMs(context, primary.name),
  );
  if (context.heldFor(`restart:${primary.name}:${primary.restarts}`, true) < patience) return false;
  // Its disk may have gone back in time, so an election compares its WAL with the others' first.
  const elects = compares && report.verified !== true;
  if (elects)
    startPromotion(context, primary.name, { planned: false, operation: null, restart: true });
  else context.changeMember(primary.name, { restarts: primary.restarts + 1 });
  const why =
    report.cleanStop === true
      ? 'it was shut down cleanly'
      : isFull
        ? 'it has run out of space'
        : spec.failover === 'manual'
          ? 'failover is manual'
          : patient
            ? 'election_delay has not elapsed'
            : isResumed
              ? 'it has WAL that no replica has'
              : `no replica can take over${whyNoReplica(context)}`;
  context.tell({
    level: report.cleanStop === true ? 'info' : 'warning',
    kind: 'primary-restart',
    member: primary.name,
    message: `the primary ${primary.name} is down; restarting it in place because ${why}${elects ? ', unless another member has more WAL' : ''}`,
  });
  return true;
}

/** One clause for each replica, in parentheses. */
function whyNoReplica(context: Context): string {
  const { members, primary } = context.record;
  const clauses = Object.values(members)
    .filter(({ name, role }) => role === 'replica' && name !== primary)
    .map(({ name, joined, stoppedSince }) => {
      if (stoppedSince !== undefined) return `${name} is stopped on request`;
      if (context.spec.members[name]?.promote === false) return `${name} has \`promote: false\``;
      if (!joined) return `${name} has not streamed with its data yet`;
      const report = context.report(name);
      const trouble = storageTroubleOf(context, name) ?? report?.error;
      return noNews(context, name) ?? `${name}: ${trouble?.message ?? report?.state}`;
    });
  return clauses.length === 0 ? '' : ` (${clauses.join('; ')})`;
}

export function promoted(context: Context): boolean {
  const { promotion, term } = context.record;
  if (promotion === null) return false;
  const report = context.report(promotion.candidate);
  if (!report?.ready || report.inRecovery !== false || report.term !== term) return false;
  // Wait for the timeline history: a later election must know the timelines of all commits.
  if (report.timeline !== 1 && report.history === null) return false;
  const { record, spec, input } = context;
  const { timelines } = record;
  const isOther = promotion.candidate !== promotion.primary || promotion.acceptLoss;
  const isSafe = keepsCommits(promotion, spec, record, input.seen);
  const isLossy = isOther && isShard(spec) && !isSafe;
  // The history may include timelines that failed candidates began before they were abandoned.
  context.change({
    primary: promotion.candidate,
    promotion: null,
    timelines: withTimelines(timelines, report.history ?? []),
    ...(isLossy && { lossyFailoverAt: new Date(input.date ?? 0).toISOString() }),
    ...(isLossy && leavesWal(promotion, spec, record) && { isLossOpen: true }),
    // On a volume, WAL is left behind only with --accept-loss, which gives it up.
    ...(!isSafe &&
      !traitsOf(spec).readsLeftWal && { lastLoss: { term, timeline: (report.timeline ?? 1) - 1 } }),
  });
  context.changeMember(promotion.candidate, { joined: true, provenIn: term, reinitAttempts: 0 });
  context.tell({
    level: promotion.planned ? 'info' : 'warning',
    kind: 'promoted',
    member: promotion.candidate,
    operation: promotion.operation,
    message: `${promotion.candidate} is the primary of term ${term}, timeline ${report.timeline}`,
  });
  // All WAL that a crashed predecessor acknowledged is on the new primary. But its files may be
  // torn, or have WAL that no other member has, so it is rewound or recloned.
  const { rewinds, movesImage } = traitsOf(context.spec);
  for (const { member: old } of promotion.planned && !movesImage ? [] : promotion.predecessors) {
    if (old === promotion.candidate || context.record.members[old] === undefined) continue;
    // On Ceph it has passed its data on, so neither a pause nor `reinit: manual` has any to protect.
    const isEmpty = movesImage && !promotion.acceptLoss;
    startRepair(context, old, {
      reinitMethod: rewinds ? 'rewind' : 'copy',
      ...(!isEmpty && { automatic: true }),
    });
    if (isEmpty && promotion.planned)
      context.changeMember(old, { reinit: { incarnation: context.member(old).incarnation } });
  }
  if (movesImage) passOnKeptData(context, promotion.candidate);
  repairRecalled(context, promotion);
  const { operation } = context.record;
  if (promotion.operation !== null && operation !== null && 'to' in operation) {
    const asked = operation.to === promotion.candidate;
    finish(
      context,
      asked,
      asked
        ? `${promotion.candidate} is the primary now`
        : `could not promote ${operation.to}; ${promotion.candidate} is the primary now`,
    );
  }
  return true;
}

/**
 * Abandons a promotion and tries the next candidate. The failed one may have begun to accept
 * writes, so it is added to the predecessors: the next candidate fences it and replays its WAL as
 * well. The old primary is tried last, under the same conditions.
 */
export function promotionFailed(context: Context): boolean {
  const { promotion } = context.record;
  if (promotion === null || promotion.phase === 'promise') return false;
  const report = context.report(promotion.candidate);
  if (isFaultOfImage(context, report)) return false;
  const { movesImage } = traitsOf(context.spec);
  const isCutOff = movesImage && problemOf(context, promotion.candidate, 'storage-silent');
  const isLong = report !== null && isInLongStep(report) && !isCutOff;
  const slow = context.heldFor(`promotion:${context.record.term}`, !isLong) > PROMOTION_MS;
  const tried = report !== null && report.goalTerm === context.record.term;
  // After the first failure the next candidate is tried at once. If all of them fail, for example
  // because the volume is full, there is no point in hurrying.
  const pause =
    promotion.attempts === 0 ? 0 : Math.min(ATTEMPT_LIMIT_MS, ATTEMPT_MS * 2 ** promotion.attempts);
  const pauseOver = context.heldFor(`pause:${context.record.term}`, true) >= pause;
  const broken =
    pauseOver &&
    tried &&
    ((report.pid === null &&
      (report.state === 'failed' ||
        report.empty ||
        report.unattached ||
        report.error?.code === 'unsafe')) ||
      report.failures >= FAILURES_BEFORE_NEXT);
  if (!slow && !broken) return false;
  const why = broken
    ? (report.error?.message ?? 'it failed')
    : `it took more than ${PROMOTION_MS / 1000} s`;
  if (!traitsOf(context.spec).readsLeftWal) return electAgain(context, promotion, why);
  const other = candidates(context).find((name) => name !== promotion.candidate);
  if (other === undefined && awaitsReplicas(context)) return false;
  // If WAL of the old primary is damaged, do not restart the old primary: it would start without
  // the damaged part, and nobody would notice the loss.
  const spared = report?.error?.code === 'wal-invalid' ? promotion.primary : null;
  const next =
    other ??
    promotion.predecessors.find(
      ({ member, onlyFollowed }) =>
        context.record.members[member] !== undefined &&
        (!onlyFollowed || context.member(member).joined) &&
        member !== spared &&
        mayBePromoted(context, member) &&
        storageTroubleOf(context, member) === undefined &&
        context.report(member)?.empty !== true,
    )?.member;
  if (next === undefined) return false;
  const failed = context.member(promotion.candidate);
  const { term } = context.record;
  const firstTried = candidatesSoFar(promotion, term);
  if (promotion.predecessors.every(({ member, onlyFollowed }) => member !== next || onlyFollowed))
    firstTried[next] ??= term + 1;
  // pgorbit marks the data with the term before it promotes them. If the candidate has accepted
  // writes without that mark, somebody has promoted it by hand, and its WAL is not the group's. Its
  // agent has stopped it, and it stays down until it is reinitialized.
  const byHand =
    !movesImage &&
    tried &&
    report.incarnation === failed.incarnation &&
    report.pid === null &&
    report.inRecovery === false &&
    report.term < (firstTried[failed.name] ?? 0);
  // A stopped server reports no timeline, so assume that it took the next one. A member whose agent
  // is unreachable may have streamed that timeline from it.
  if (byHand) context.change({ strayTimeline: nextTimeline(context) });
  const predecessors = [
    ...promotion.predecessors,
    ...(byHand ? [] : [{ member: failed.name, host: failed.host }]),
  ].filter(({ member }) => member !== next);
  context.change({
    term: context.record.term + 1,
    promotion: {
      ...promotion,
      candidate: next,
      firstTried,
      timeline: assignTimeline(context),
      predecessors,
      acceptLoss: false,
      planned: false,
      attempts: promotion.attempts + 1,
    },
  });
  carryProofOver(context, context.record.term - 1);
  context.tell({
    level: 'error',
    kind: 'promotion-failed',
    member: failed.name,
    message: `could not promote ${failed.name}: ${why}; trying ${next} next`,
  });
  return true;
}

/**
 * Starts another election, in a new term. The failed candidate may have accepted writes, so it has
 * to promise like the other predecessors.
 */
function electAgain(context: Context, promotion: Promotion, why: string): boolean {
  const failed = context.member(promotion.candidate);
  const predecessors = [
    ...promotion.predecessors.filter(({ member }) => member !== failed.name),
    { member: failed.name, host: failed.host },
  ];
  context.change({
    term: context.record.term + 1,
    promotion: {
      ...promotion,
      phase: 'promise',
      timeline: nextTimeline(context),
      catchUp: null,
      atLeast: null,
      predecessors,
      planned: false,
      attempts: promotion.attempts + 1,
    },
  });
  context.tell({
    level: 'error',
    kind: 'promotion-failed',
    member: failed.name,
    message: `could not promote ${failed.name}: ${why}; starting a new election`,
  });
  return true;
}
