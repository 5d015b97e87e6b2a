/**
 * Carries out requested operations, one step at a time. A failover cancels an operation; an
 * operation never delays a failover.
 */
import {
  candidates,
  canTakeImage,
  isElectable,
  isStopping,
  mayBePromoted,
  problemOf,
  streams,
  type Context,
  type Rule,
} from './context.ts';
import { isResorted } from '../../model/sort-order.ts';
import { isDamaged } from './damage.ts';
import { finish } from './finish.ts';
import { startPromotionAcceptingLoss, startPromotion } from './promotion.ts';
import { startRepair } from './proof.ts';
import { hasReadyPrimary } from './members.ts';
import { awaitsNews, noNews } from './news.ts';
import { drainUnnoticed, hasCaughtUp } from './reclone.ts';
import { reinit } from './reinit.ts';
import { leaveStoppingHost } from './stopping-host.ts';
import {
  acceptsLoss,
  mayLose,
  refusalOf,
  strandedSlots,
  warnOfLosses,
} from './switchover-losses.ts';
import { hasSeveralDisks } from './witnesses.ts';
import type { Operation, WalPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { traitsOf } from '../../model/storage.ts';
import type { PgorbitError } from '../../system/errors.ts';
import { hasRoom, isFull } from './full-disk.ts';

/** Time limit for one step of an operation. */
const STEP_MS = 60_000;

export const operationRules: Rule[] = [
  // A switchover first runs checkpoints on both members to shorten the shutdown, then stops the old
  // primary cleanly and promotes the other member.
  {
    name: 'switchover',
    whilePaused: true,
    apply: (context) => forward(context, 'switchover', switchover),
  },
  // A promotion that a user requested.
  { name: 'promote', whilePaused: true, apply: (context) => forward(context, 'promote', promote) },
  // A requested promotion that accepts the loss of unreadable WAL. It replaces a promotion that
  // can't succeed without that WAL.
  { name: 'promote-accept-loss', whilePaused: true, apply: promoteAcceptingLoss },
  // The primary's host is about to shut down.
  {
    name: 'host-stopping',
    apply: (context) => leaveStoppingHost(context, () => successors(context)),
  },
  // The preferred primary keeps up again, so it becomes the primary.
  { name: 'prefer', apply: prefer },
  // Restarts the replicas one by one, then the primary.
  { name: 'restart', whilePaused: true, apply: (context) => forward(context, 'restart', restart) },
  // Replaces the data of a member, as a person has asked.
  { name: 'reinit', whilePaused: true, apply: reinit },
  // Reclones one replica at a time, once no client is connected to it.
  { name: 'reclone', whilePaused: true, apply: (context) => forward(context, 'reclone', reclone) },
];

type Of<K extends Operation['kind']> = Extract<Operation, { kind: K }>;

function forward<K extends Operation['kind']>(
  context: Context,
  kind: K,
  step: (context: Context, operation: Of<K>) => boolean,
): boolean {
  const operation = context.record.operation;
  if (operation?.kind !== kind || context.record.promotion !== null) return false;
  return step(context, operation as Of<K>);
}

/**
 * How long the preferred primary must have kept up. After a failover it may still be catching up.
 */
const PREFER_AFTER_MS = 30_000;
/** Only a switchover looks into unlogged tables, so one that they have prevented is tried again. */
const PREFER_AGAIN_MS = 3_600_000;

function prefer(context: Context): boolean {
  const { record, spec } = context;
  const wish = spec.preferredPrimary;
  if (
    wish === null ||
    record.primary === null ||
    record.primary === wish ||
    isDamaged(context, wish) ||
    (isResorted(context.report(wish)) && !isResorted(context.report(record.primary))) ||
    record.promotion !== null ||
    record.operation !== null
  )
    return false;
  const ready =
    canTakeOver(context, wish) && missingSlots(context, record.primary, wish).length === 0;
  const id = `prefer-${wish}-${record.term}`;
  const wasRefused =
    record.results.find((result) => result.id === id)?.error?.code === 'unsafe' &&
    !mayLose(spec, 'unlogged_tables');
  const waited = context.heldFor(`prefer:${wish}:${record.term}`, ready);
  if (waited < (wasRefused ? PREFER_AGAIN_MS : PREFER_AFTER_MS)) return false;
  const refusal = refusalOf(spec, {
    logical_slots: strandedSlots(spec, context.report(record.primary)),
  });
  if (refusal !== null) {
    if (context.recall(id) === undefined)
      context.tell({
        level: 'warning',
        kind: 'switchover-withheld',
        member: wish,
        message: `the preferred primary ${wish} does not take over: ${refusal.message}`,
      });
    context.remember(id, 1);
    return false;
  }
  context.change({
    operation: { id, kind: 'switchover', from: record.primary, to: wish, step: 'checkpoint' },
  });
  context.tell({
    level: 'info',
    kind: 'switchover',
    member: wish,
    operation: id,
    message: `switching over to the preferred primary ${wish}, which keeps up again`,
  });
  return true;
}

/** Whether a switchover to this member can begin. */
function canTakeOver(context: Context, name: string): boolean {
  const { voters, voterChange } = context.record;
  return (
    isElectable(context, name) &&
    mayBePromoted(context, name) &&
    hasRoom(context, name) &&
    !isStopping(context, name) &&
    streams(context, name) &&
    (voters.length === 0 || voters.includes(name)) &&
    voterChange === null
  );
}

/** The members to which a switchover can begin, those with sound pages and all slots first. */
function successors(context: Context): string[] {
  const flaws = (name: string): number =>
    2 * Number(isDamaged(context, name)) +
    Number(missingSlots(context, context.record.primary!, name).length > 0);
  return candidates(context)
    .filter((name) => canTakeOver(context, name))
    .sort((a, b) => flaws(a) - flaws(b));
}

function switchover(context: Context, operation: Of<'switchover'>): boolean {
  const { record } = context;
  const from = context.report(operation.from);
  const to = context.report(operation.to);
  if (record.primary !== operation.from) {
    finish(context, false, `${operation.from} is no longer the primary`);
    return true;
  }
  const command = `switchover ${operation.to}`;
  if (operation.step === 'checkpoint') {
    if (awaitsNews(context, operation.to)) return false;
    if (!isElectable(context, operation.to) || !streams(context, operation.to)) {
      const why = noNews(context, operation.to) ?? `it does not stream from ${operation.from}`;
      finish(context, false, `${operation.to} cannot take over: ${why}`);
      return true;
    }
    if (isStopping(context, operation.to)) {
      finish(context, false, `${operation.to} cannot take over: its host is stopping`);
      return true;
    }
    const losses = {
      unlogged_tables: from?.unlogged ?? [],
      logical_slots: strandedSlots(context.spec, from),
    };
    const refusal = acceptsLoss(operation) ? null : refusalOf(context.spec, losses, command);
    // One refusal has to name all that --accept-loss would give up.
    const hasSearched =
      from?.reached === 'checkpoint' ||
      losses.unlogged_tables.length > 0 ||
      mayLose(context.spec, 'unlogged_tables') ||
      isFull(context, operation.from);
    if (refusal !== null && hasSearched) {
      withhold(context, operation, refusal);
      return true;
    }
    const both =
      isFull(context, operation.from) ||
      (from?.reached === 'checkpoint' && to?.reached === 'checkpoint');
    const missing =
      operation.losesSlots === true ? [] : missingSlots(context, operation.from, operation.to);
    const waited = context.heldFor(`${operation.id}:checkpoint`, true);
    const givesUpCopies = waited > STEP_MS && both && operation.acceptLoss === true;
    if (waited > STEP_MS && !givesUpCopies) {
      const why =
        both && missing.length > 0
          ? `${operation.to} has no complete copy of the logical slots ${missing.join(', ')} yet, which their consumers have to use first (\`pgorbit promote ${operation.to} --force\` does not wait for them)`
          : (noNews(context, operation.from) ??
            `the checkpoints before the switchover took longer than ${STEP_MS / 1000} s`);
      finish(context, false, `${why}; ${operation.from} remains the primary`);
      return true;
    }
    if (!both || (missing.length > 0 && !givesUpCopies)) return false;
    warnOfLosses(context, operation, losses);
    context.change({ operation: { ...operation, step: 'stop' } });
    return true;
  }
  if (operation.step === 'stop') {
    const { unlogged = [], slots = [] } = from?.lateLosses ?? {};
    const losses = {
      unlogged_tables: unlogged,
      logical_slots: uncopied(context, slots, operation.to),
    };
    // After a crash this is a failover, and a start in place would empty the tables too.
    const goesOn = acceptsLoss(operation) || from?.cleanStop === false;
    // If the disk has filled in the step before, the search may have ended only since.
    const all = { ...losses, unlogged_tables: [...(from?.unlogged ?? []), ...unlogged] };
    const refusal = goesOn ? null : refusalOf(context.spec, all, command);
    if (refusal !== null) {
      if (from?.pid === null && !operation.orRestarts)
        context.changeMember(operation.from, {
          restarts: context.member(operation.from).restarts + 1,
        });
      withhold(context, operation, refusal);
      return true;
    }
    if (from === null || from.pid !== null || from.reached !== 'stop') {
      if (context.heldFor(`${operation.id}:stop`, true) <= STEP_MS) return false;
      context.changeMember(operation.from, {
        restarts: context.member(operation.from).restarts + 1,
      });
      finish(
        context,
        false,
        `${noNews(context, operation.from) ?? `${operation.from} did not stop within ${STEP_MS / 1000} s`}; it remains the primary`,
      );
      return true;
    }
    if (awaitsNews(context, operation.to)) return false;
    if (!isElectable(context, operation.to)) {
      context.changeMember(operation.from, {
        restarts: context.member(operation.from).restarts + 1,
      });
      finish(
        context,
        false,
        `${noNews(context, operation.to) ?? `${operation.to} became unavailable while ${operation.from} was stopping`}; restarting ${operation.from}`,
      );
      return true;
    }
    warnOfLosses(context, operation, losses);
    startPromotion(context, operation.to, {
      planned: from.cleanStop === true,
      operation: operation.id,
      atLeast: endOf(context, operation.to, from),
    });
    context.change({ operation: { ...operation, step: 'promote' } });
    return true;
  }
  return false;
}

const lastingSlots = (context: Context, member: string): string[] =>
  (context.report(member)?.logicalSlots ?? []).flatMap(({ name, lasts }) => (lasts ? name : []));

/** Those of `slots` of which the member `to` has no complete copy. */
const uncopied = (context: Context, slots: readonly string[], to: string): string[] =>
  traitsOf(context.spec).movesImage
    ? []
    : slots.filter((name) => !lastingSlots(context, to).includes(name));

/** The failover slots of the member `from` of which the member `to` has no complete copy yet. */
const missingSlots = (context: Context, from: string, to: string): string[] =>
  uncopied(context, lastingSlots(context, from), to);

/** Calls off a switchover that would lose something. One that belongs to a restart ends in place. */
function withhold(context: Context, operation: Of<'switchover'>, refusal: PgorbitError): void {
  const { id, from, begun, orRestarts } = operation;
  if (!orRestarts) {
    const message = `${refusal.message}; ${from} remains the primary`;
    return finish(context, false, message, 'warning', refusal.toReport());
  }
  context.change({
    operation: { id, kind: 'restart', left: [from], current: null, ...(begun && { begun }) },
  });
  context.tell({
    level: 'warning',
    kind: 'switchover-withheld',
    member: from,
    operation: id,
    message: `${from} restarts in place, because ${refusal.message}`,
  });
}

/**
 * Where the WAL of the stopped primary ends. Null if that is not sufficient to promote `to` without
 * an election: on shared storage, if `to` is not a confirmed voter, or if the primary's disk may
 * have gone back in time since it was stopped.
 */
function endOf({ record, spec }: Context, to: string, from: MemberReport): WalPosition | null {
  const votes =
    record.voters.length === 0 ||
    (record.voters.includes(to) && record.voterChange === null && from.verified !== false);
  const elects = !traitsOf(spec).readsLeftWal;
  return elects && votes && from.goalTerm === record.term ? from.stoppedAt : null;
}

function promote(context: Context, operation: Of<'promote'>): boolean {
  // On Ceph, only a promotion makes the primary accept an image that has lost commits.
  const isAgain = operation.acceptLoss && traitsOf(context.spec).movesImage;
  if (context.record.primary === operation.to && !isAgain) {
    finish(context, true, `${operation.to} is the primary`);
    return true;
  }
  if (operation.acceptLoss || awaitsNews(context, operation.to)) return false;
  if (!isElectable(context, operation.to) && !canTakeImage(context, operation.to)) {
    const why = noNews(context, operation.to) ?? 'it is no longer a running replica';
    finish(context, false, `cannot promote ${operation.to}: ${why}`);
    return true;
  }
  startPromotion(context, operation.to, { planned: false, operation: operation.id });
  context.tell({
    level: 'warning',
    kind: 'promote',
    member: operation.to,
    message: `promoting ${operation.to} in term ${context.record.term}, as requested`,
  });
  return true;
}

function promoteAcceptingLoss(context: Context): boolean {
  const { operation, promotion } = context.record;
  if (
    operation?.kind !== 'promote' ||
    !operation.acceptLoss ||
    promotion?.operation === operation.id
  )
    return false;
  startPromotionAcceptingLoss(context, operation.to, operation.id);
  context.tell({
    level: 'warning',
    kind: 'promote',
    member: operation.to,
    message: `promoting ${operation.to} in term ${context.record.term}, as requested, without the part of the old primary's WAL that cannot be read`,
  });
  return true;
}

function restart(context: Context, operation: Of<'restart'>): boolean {
  if (operation.current === null) {
    const [next, ...left] = operation.left;
    if (next === undefined) {
      finish(context, true, 'the restart is complete');
      return true;
    }
    if (awaitsNews(context, next)) return false;
    if (operation.switchover === true && next === context.record.primary && hasReplica(context))
      return handOver(context, operation, next);
    context.change({ operation: { ...operation, left, current: next } });
    if (context.record.members[next] === undefined) return true;
    const unreadable = problemOf(context, next, 'settings-unreadable');
    if (unreadable !== undefined) {
      finish(context, false, `${next} was not restarted: ${unreadable.message}`);
      return true;
    }
    context.changeMember(next, { restarts: context.member(next).restarts + 1 });
    const message = `restarting ${next} ${whyRestart(operation, context.report(next))}`;
    context.tell({
      level: 'info',
      kind: 'restart',
      member: next,
      message,
      by: operation.begun?.by,
    });
    return true;
  }
  const member = context.record.members[operation.current];
  const report = context.report(operation.current);
  const waited = context.heldFor(`${operation.id}:${operation.current}`, true);
  const primary = operation.current === context.record.primary;
  const back =
    member === undefined ||
    (report !== null &&
      report.restarts >= member.restarts &&
      report.ready &&
      (primary || streams(context, operation.current)));
  if (back) {
    const refused =
      problemOf(context, operation.current, 'former-settings') ??
      problemOf(context, operation.current, 'wal-not-moved');
    if (refused === undefined) context.change({ operation: { ...operation, current: null } });
    else
      finish(
        context,
        false,
        `${operation.current}: ${refused.message}; the remaining members were not restarted`,
      );
    return true;
  }
  if (waited > STEP_MS) {
    finish(
      context,
      false,
      `${notBack(context, operation.current)}; the remaining members were not restarted`,
    );
    return true;
  }
  return false;
}

function whyRestart({ reason }: Of<'restart'>, report: MemberReport | null): string {
  const changed = reason ?? report?.pendingRestart.join(', ');
  if (changed) return `to apply the change of ${changed}`;
  const { runs, installed } = report?.release ?? {};
  return runs === installed ? 'on request' : `to run PostgreSQL ${installed} instead of ${runs}`;
}

function notBack(context: Context, name: string): string {
  const why = noNews(context, name) ?? context.report(name)?.error?.message;
  return `${name} did not come back within ${STEP_MS / 1000} s${why === undefined ? '' : `: ${why}`}`;
}

/** Whether there is a replica to switch over to. False on a standby site, which has no primary. */
const hasReplica = (context: Context): boolean =>
  context.record.standbySite !== true &&
  Object.values(context.record.members).some(
    ({ name, role }) =>
      name !== context.record.primary && role === 'replica' && mayBePromoted(context, name),
  );

/**
 * Continues a restart as a switchover. A replica that has just restarted may need a moment until it
 * can take over.
 */
function handOver(context: Context, { id, begun }: Of<'restart'>, from: string): boolean {
  const ready = candidates(context).filter((name) => canTakeOver(context, name));
  const to = ready.find((name) => missingSlots(context, from, name).length === 0) ?? ready[0];
  if (to === undefined) {
    if (context.heldFor(`${id}:hand-over`, true) <= STEP_MS) return false;
    finish(
      context,
      false,
      `no replica can take over from ${from}, which was not restarted; the other members were`,
    );
    return true;
  }
  context.change({
    operation: {
      id,
      kind: 'switchover',
      from,
      to,
      step: 'checkpoint',
      orRestarts: true,
      ...(begun && { begun }),
    },
  });
  context.tell({
    level: 'info',
    kind: 'switchover',
    member: to,
    message: `switching over from ${from} to ${to}, so that ${from} can restart as a replica`,
  });
  return true;
}

function reclone(context: Context, operation: Of<'reclone'>): boolean {
  const { current } = operation;
  if (operation.reinit !== undefined) return false;
  if (current === null) {
    const [next, ...left] = operation.left;
    if (next === undefined) {
      finish(context, true, 'the members that run have been recloned');
      return true;
    }
    if (awaitsNews(context, next)) return false;
    const unknown = context.record.members[next]?.role === 'standby' ? null : noNews(context, next);
    if (unknown !== null) {
      finish(context, false, `${unknown}; it and the remaining members were not recloned`);
      return true;
    }
    // A standby may be recloned in any state, since a user has asked for it.
    const usable =
      next !== context.record.primary &&
      (isElectable(context, next) || context.record.members[next]?.role === 'standby');
    context.change({
      operation: { ...operation, left, current: usable ? next : null, step: 'drain' },
    });
    if (!usable && next !== context.record.primary)
      context.tell({
        level: 'warning',
        kind: 'reclone',
        member: next,
        message: `${next} is not recloned, because it does not run as a replica`,
      });
    return true;
  }
  const member = context.record.members[current];
  if (member === undefined || current === context.record.primary) {
    context.change({ operation: { ...operation, current: null } });
    return true;
  }
  if (operation.step === 'drain' && !operation.cut)
    return drainUnnoticed(context, operation, current);
  const report = context.known(current);
  const waited = context.heldFor(`${operation.id}:${current}:${operation.step}`, true);
  if (operation.step === 'drain') {
    if (awaitsNews(context, current, context.record.primary)) return false;
    const drained = report !== null && report.pid === null;
    // Until a primary runs again, this member may have commits that no other one has.
    if (
      (drained || waited > operation.drainMs) &&
      hasSeveralDisks(context) &&
      !hasReadyPrimary(context)
    ) {
      const why = noNews(context, context.record.primary) ?? 'the primary is unavailable';
      finish(context, false, `${current} was not recloned, because ${why}`);
      return true;
    }
    if (drained) {
      startRepair(context, current, { reinitMethod: 'copy' });
      context.change({ operation: { ...operation, step: 'attach' } });
      return true;
    }
    if (waited <= operation.drainMs) return false;
    startRepair(context, current, { reinitMethod: 'copy' });
    context.change({ operation: { ...operation, step: 'attach' } });
    context.tell({
      level: 'warning',
      kind: 'drain-cut',
      member: current,
      message: `disconnecting ${report?.sessions ?? 'the remaining'} sessions from ${current}, which did not end within ${Math.round(operation.drainMs / 1000)} s`,
    });
    return true;
  }
  if (member.joined && report?.incarnation === member.incarnation) {
    if (operation.cut) context.change({ operation: { ...operation, current: null } });
    else {
      const isBehind = !hasCaughtUp(context, operation, current);
      if (isBehind && context.heldFor(`${operation.id}:behind`, true) <= STEP_MS) return false;
      finish(context, true, `${current} has been recloned`);
    }
    return true;
  }
  // The time for copying depends on the amount of data, so it has no limit.
  // Nor has the replay from a snapshot on Ceph, which covers all WAL since a checkpoint began.
  const isStarting = report?.state === 'starting' || report?.state === 'catching-up';
  const isReplaying = traitsOf(context.spec).movesImage && isStarting && report.error == null;
  const copying = report?.state === 'attaching' || isReplaying;
  const sinceCopy = context.heldFor(`copied:${operation.id}:${current}`, !copying);
  if (awaitsNews(context, current)) return false;
  // After an error, count from the start of the step, so that retries cannot extend the limit.
  if (copying || (report?.error == null ? sinceCopy : waited) <= STEP_MS) return false;
  finish(context, false, notBack(context, current));
  return true;
}
