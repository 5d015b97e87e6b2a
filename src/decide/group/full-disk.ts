/**
 * The rules for a primary whose disk is full. It hands over to a member with room by a switchover,
 * also if it has crashed, because a failover could lose asynchronous commits. If there is no such
 * member, it stays the primary, and starts again in place.
 */
import type { Operation } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { candidates, problemOf, streams, type Context } from './context.ts';
import { isDamaged } from './damage.ts';
import { finish } from './finish.ts';
import { awaitsFullPrimary, PROMISE_MS } from './hand-over.ts';
import { acknowledgementsOf } from './quorum.ts';
import { repairRecalled } from './recall.ts';
import { strandedSlots, warnOfLosses } from './switchover-losses.ts';
import { arePromisesAFence, askedMembers, voterSets } from './witnesses.ts';

/** By then a failed query has deleted its files, and disks that fill together have all said so. */
const FULL_MS = 3_000;
/** The pause after a hand-over that has failed. */
const RETRY_MS = 60_000;
/** A primary that is still down after it has had room for this long has another fault. */
const RECOVERY_MS = 30_000;
/** The pauses between attempts to start a full primary, which deletes its temporary files then. */
const RESTART_MS = { stopped: 5_000, crashed: 30_000 };
/** A promotion needs a WAL segment, and the next ones follow soon. */
const ROOM_BYTES = 64 * 2 ** 20;

/** If a report has no `disk`, its problems decide. */
export const isFull = (context: Context, name: string): boolean =>
  context.report(name)?.disk?.full ?? problemOf(context, name, 'disk-full') !== undefined;

export const hasRoom = (context: Context, name: string): boolean =>
  !isFull(context, name) && (context.report(name)?.disk?.freeBytes ?? Infinity) >= ROOM_BYTES;

/** Whether the primary's disk is full, or has been since the primary last worked. */
export const ranOutOfSpace = ({ record }: Context): boolean =>
  record.primary !== null && record.fullPrimary?.member === record.primary;

/** How long a primary that is down waits for its next start because of its disk. */
export function restartDelayMs(context: Context, primary: string): number {
  if (!isFull(context, primary)) return 0;
  if (context.report(primary)?.cleanStop === true) return RESTART_MS.stopped;
  // The election before the start would have to promote somebody if a member were absent.
  const isAbsent = askedMembers(context).some(({ name }) => context.known(name) === null);
  return isAbsent && arePromisesAFence(context) ? Infinity : RESTART_MS.crashed;
}

/** Keeps `GroupRecord.fullPrimary` up to date. */
export function noteFullPrimary(context: Context): boolean {
  const { fullPrimary, ...record } = context.record;
  if (record.primary === null) return false;
  const report = context.known(record.primary);
  if (report?.disk?.full === true) {
    if (ranOutOfSpace(context)) return false;
    context.change({ fullPrimary: { member: record.primary } });
    return true;
  }
  if (fullPrimary === undefined) return false;
  const roomFor = context.heldFor('room-again', report !== null);
  const isOver = report?.ready === true || (roomFor >= RECOVERY_MS && report?.pid === null);
  if (ranOutOfSpace(context) && !isOver) return false;
  context.record = record;
  return true;
}

/** The members to which a full primary can hand over, the best first. */
export function successorsOfFull(context: Context, primary: string): string[] {
  if (traitsOf(context.spec).onVolume) return [];
  return candidates(context).filter(
    (name) =>
      hasRoom(context, name) &&
      voterSets(context).every((voters) => voters.includes(name)) &&
      (context.report(primary)?.ready !== true || streams(context, name)),
  );
}

/** It has no step `checkpoint`: PostgreSQL panics if a checkpoint finds no space. */
export const switchoverFromFull = (
  id: string,
  from: string,
  to: string,
): Extract<Operation, { kind: 'switchover' }> => ({
  id,
  kind: 'switchover',
  from,
  to,
  step: 'stop',
});

function automaticSuccessorOf(
  context: Context,
  primary: string,
): { name: string } | { why: string } {
  const { record, spec } = context;
  if (spec.failover !== 'automatic') return { why: 'failover is manual' };
  const runs = context.report(primary)?.ready === true;
  if (record.fullPrimary?.tried && !runs && !arePromisesAFence(context))
    return { why: 'it may have commits that no replica has' };
  const name = successorsOfFull(context, primary).find((one) => !isDamaged(context, one));
  if (name === undefined) return { why: 'no replica with room can take over' };
  const couldCommit = (voters: string[]): boolean =>
    voters.filter((one) => context.report(one)?.ready && !isFull(context, one)).length >
    acknowledgementsOf(voters.length);
  // A primary that still runs may commit with recycled WAL, and can drop a table.
  return !runs || voterSets(context).every(couldCommit)
    ? { name }
    : { why: 'too few other voters run and have room' };
}

export function primaryFull(context: Context): boolean {
  const { primary, operation, restore, term, fullPrimary } = context.record;
  const report = context.known(primary ?? '');
  if (primary === null || report?.disk?.full !== true || report.goalTerm !== term) return false;
  if (traitsOf(context.spec).onVolume || askedMembers(context).length < 2) return false;
  if (operation !== null && 'to' in operation) return false;
  const delay = (fullPrimary?.tried ? RETRY_MS : FULL_MS) + context.spec.electionDelayMs;
  const next = automaticSuccessorOf(context, primary);
  const roomFor = context.heldFor('room-elsewhere', 'name' in next);
  if (context.heldFor(`full:${term}`, true) < delay) return false;
  if (report.ready && restore !== undefined) return false;
  if ('why' in next) {
    if (context.recall('full-withheld') === undefined)
      context.tell({
        level: 'error',
        kind: 'failover-withheld',
        member: primary,
        message: `the primary ${primary} is not replaced, although its disk is full: ${next.why}`,
      });
    context.remember('full-withheld', 1);
    return false;
  }
  // If a person frees space on all machines, the primary's turn may come in a moment.
  context.keep('full-withheld');
  if (roomFor < FULL_MS) return false;
  finish(context, false, `canceled because the disk of the primary ${primary} is full`);
  const id = `full-${primary}-${term}-${context.member(primary).restarts}`;
  // To stay is an outage, and soon a panic, which empties the unlogged tables as well.
  const switchover = { ...switchoverFromFull(id, primary, next.name), losesSlots: true };
  context.change({
    operation: switchover,
    fullPrimary: { member: primary, tried: true },
  });
  context.tell({
    level: 'warning',
    kind: 'primary-full',
    member: primary,
    message: `the disk of the primary ${primary} is full; switching over to ${next.name}`,
  });
  warnOfLosses(context, switchover, {
    unlogged_tables: [],
    logical_slots: strandedSlots(context.spec, report),
  });
  return true;
}

/** Gives the group back to a full primary that has WAL that it can't send to its successor. */
export function keepFullPrimary(context: Context): boolean {
  const { promotion, term } = context.record;
  if (promotion?.phase !== 'promise' || !awaitsFullPrimary(context, promotion)) return false;
  const { primary, candidate, attempts, source } = promotion;
  if (primary === null || attempts > 0 || source !== undefined) return false;
  const haveAllPromised = askedMembers(context).every(
    ({ name }) => context.report(name)?.promised?.term === term,
  );
  if (!haveAllPromised && context.heldFor(`pause:${term}`, true) < PROMISE_MS) return false;
  context.change({ term: term + 1, primary, promotion: null });
  repairRecalled(context, promotion);
  finish(
    context,
    false,
    `${primary} may have commits that no replica has, and remains the primary: free space on its disk, or give them up with \`pgorbit promote ${candidate} --force\``,
  );
  return true;
}
