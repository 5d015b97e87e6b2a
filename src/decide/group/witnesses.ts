/**
 * Decides whose promises an election in a quorum group may rely on. Any one disk may have gone back
 * in time, as when a virtual machine is restored from a snapshot, and its member then lacks WAL
 * that it has acknowledged. This can't happen under a running process. A *witness* is therefore a
 * member whose present process has caught up with the primary. If a majority of the voters are
 * witnesses, their promises decide. Otherwise the election waits for all members.
 */
import { hasQuorum } from './commit-safety.ts';
import { lsnNumber, positionOf, streams, type Context } from './context.ts';
import { isMajority } from './quorum.ts';
import { processOf } from '../../model/compat.ts';
import type { MemberRecord } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';

/** How long an election waits for a member whose agent is silent, or whose promise fails. */
export const ABSENT_MS = 10_000;
/** How long it waits for a member that is still starting, or reading its WAL. */
export const BUSY_MS = 60_000;

/** The voters and, while they change, the new voters. An election needs both sets. */
export const voterSets = ({ record }: Context): string[][] =>
  [record.voters, record.voterChange?.to ?? []].filter((set) => set.length > 0);

/** Whether the group's commits are on several disks, so that no single one is believed. */
export const hasSeveralDisks = (context: Context): boolean =>
  !traitsOf(context.spec).onVolume && voterSets(context).some((set) => set.length > 1);

/** Whether every commit needs another voter, so that the promises of the others stop the primary. */
export const arePromisesAFence = ({ record }: Context): boolean => hasQuorum(record);

export const isWitness = (context: Context, name: string): boolean =>
  context.member(name).caughtUp === processOf(context.report(name));

/** Whether the witnesses among these members are a majority of the voters. */
export function areConclusive(context: Context, names: readonly string[]): boolean {
  const witnesses = names.filter((name) => isWitness(context, name));
  return voterSets(context).every((set) => isMajority(set, witnesses));
}

/** The members that an election asks for their WAL positions. */
export const askedMembers = ({ record }: Context): MemberRecord[] =>
  Object.values(record.members).filter(
    ({ role, joined, goal }) => role !== 'standby' && joined && goal.kind !== 'remove',
  );

/** Whether the member has promised this term, or has reported that its WAL is lost. */
export function hasAnswered(context: Context, name: string): boolean {
  const report = context.report(name);
  const { term } = context.record;
  return (
    report?.promised?.term === term ||
    (report?.goalTerm === term && (report.empty || report.error?.code === 'unsafe'))
  );
}

/** Whether an election without enough witnesses still has to wait for a member. */
export function awaitsMembers(context: Context): boolean {
  const { promotion } = context.record;
  const waited = context.heldFor(`members:${context.record.term}`, true);
  return askedMembers(context).some(({ name, role, stoppedSince }) => {
    if (hasAnswered(context, name) || waited >= BUSY_MS) return false;
    // A logger can't promise while it is stopped.
    if (role === 'logger' && stoppedSince !== undefined) return false;
    const report = context.report(name);
    if (report === null) return context.silence(name) < ABSENT_MS;
    const hangs = promotion?.hung === true && name === promotion.primary;
    // A member that is becoming another cluster never tries to promise, and so has no failures.
    const fails = report.failures !== 0 || report.error?.code === 'not-ours';
    return (!fails && !hangs) || waited < ABSENT_MS;
  });
}

/**
 * Whether a majority of the voters has been heard. A voter that will never have a position to
 * report counts as heard, because it can be repaired or removed only while there is a primary.
 */
export function hasHeardMajority(context: Context): boolean {
  const heard = Object.values(context.record.members)
    .filter(
      ({ name, joined }) =>
        hasAnswered(context, name) ||
        context.spec.members[name] === undefined ||
        (context.report(name) !== null && (!joined || context.report(name)?.failures !== 0)),
    )
    .map(({ name }) => name);
  return voterSets(context).every((set) => isMajority(set, heard));
}

/**
 * The rule that records new witnesses. A member's former processes can only have acknowledged WAL
 * that the primary had when the present one began, so that position has to be reached.
 */
export function caughtUp(context: Context): boolean {
  const { record, input } = context;
  if (record.primary === null || record.promotion !== null || !hasSeveralDisks(context))
    return false;
  const primary = context.report(record.primary);
  const heardAt = input.seen[record.primary]?.at ?? -Infinity;
  let changed = false;
  for (const { name, role, incarnation } of Object.values(record.members)) {
    const report = context.report(name);
    const process = processOf(report);
    if (name === record.primary || role === 'standby') continue;
    if (process === null || isWitness(context, name)) continue;
    const key = `${name}:${process}:${record.term}`;
    const since = input.now - context.heldFor(`process:${key}`, true);
    if (!primary?.ready || primary.goalTerm !== record.term || heardAt < since) continue;
    const wanted = context.recall(`wanted:${key}`) ?? lsnNumber(primary.lsn);
    context.remember(`wanted:${key}`, wanted);
    const position = positionOf(report);
    if (
      report?.incarnation !== incarnation ||
      !streams(context, name) ||
      position.timeline !== primary.timeline ||
      lsnNumber(position.lsn) < wanted
    )
      continue;
    context.changeMember(name, { caughtUp: process });
    changed = true;
  }
  return changed;
}
