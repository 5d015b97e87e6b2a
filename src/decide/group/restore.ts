/**
 * Carries out a restore in place, which gives up acknowledged commits on purpose. That is one
 * change of the record, in giveUp(): a new term, and a new incarnation for every member. Data of an
 * earlier incarnation never count in an election and never follow a primary, so no other rule has
 * to know about the restore. Before that change, the restore can fail without a trace.
 */
import type { MemberRecord, WalPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { ReplacedData, Restore } from '../../model/restore.ts';
import { traitsOf } from '../../model/storage.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { covers, isMember, leaseOverMs, type Context } from './context.ts';
import { RESULTS_KEPT } from './finish.ts';
import { HEARD_MS } from './promotion.ts';
import { startNewIncarnation } from './proof.ts';
import { isMajority } from './quorum.ts';
import { writersOf } from './restore-goals.ts';
import { withTimelines } from './timelines.ts';
import { arePromisesAFence, voterSets } from './witnesses.ts';

/** How long the preparing agent may be silent, and prepared data wait for the user's command. */
export const PATIENCE_MS = 60_000;
/** How long the writers may take to stop. An agent kills a server after 60 s. */
const STOP_MS = 120_000;
/** How long the archive gets for the last WAL, in addition to its own interval. */
const ARCHIVE_MS = 10_000;
/** How long the new primary waits for other members that still serve the former data. */
const READERS_MS = 10_000;

const STEPS: Record<Restore['step'], (context: Context, restore: Restore) => boolean> = {
  prepare: awaitData,
  stop: awaitWriters,
  switch: awaitSwitch,
};

export function restoreInPlace(context: Context): boolean {
  const { restore } = context.record;
  return restore !== undefined && STEPS[restore.step](context, restore);
}

export function endRestore(
  context: Context,
  ok: boolean,
  message: string,
  error?: ErrorReport,
): true {
  const { restore, ...record } = context.record;
  const id = restore?.id ?? '';
  const results = [
    { id, kind: 'restore' as const, ok, message, ...(error && { error }) },
    ...record.results,
  ];
  context.record = { ...record, results: results.slice(0, RESULTS_KEPT) };
  context.tell({
    level: ok ? 'warning' : 'error',
    kind: ok ? 'restore-done' : 'restore-failed',
    operation: id,
    message,
  });
  return true;
}

export const failRestore = (context: Context, why: string | ErrorReport): true =>
  typeof why === 'string'
    ? endRestore(context, false, `nothing was restored: ${why}`)
    : endRestore(context, false, `nothing was restored: ${why.message}`, why);

/** What the preparing member reports about this restore. */
export function preparationOf(context: Context, { id, member }: Restore): MemberReport['restore'] {
  const report = context.report(member)?.restore;
  return report?.id === id ? report : undefined;
}

function whyHopeless(context: Context, restore: Restore): string | ErrorReport | null {
  const { member } = restore;
  if (!isMember(context, member)) return `${member} was removed`;
  if (context.silence(member) > PATIENCE_MS)
    return `the agent of ${context.member(member).host} does not report`;
  const own = context.report(member)?.error;
  // A folder without the member's marker can't be set aside.
  return own?.code === 'not-ours' ? own : (preparationOf(context, restore)?.error ?? null);
}

/** The switch needs a second request, so that it never happens hours after its command has died. */
function awaitData(context: Context, restore: Restore): boolean {
  const why = whyHopeless(context, restore);
  if (why !== null) return failRestore(context, why);
  const isReady = preparationOf(context, restore)?.prepared !== undefined;
  return (
    context.heldFor(`prepared:${restore.id}`, isReady) > PATIENCE_MS &&
    failRestore(context, 'the command has ended before the data were ready')
  );
}

function awaitWriters(context: Context, restore: Restore): boolean {
  const why = whyHopeless(context, restore);
  if (why !== null) return failRestore(context, why);
  const running = writersOf(context).find((name) => !seemsDown(context, name));
  if (context.heldFor(`running:${restore.id}`, running !== undefined) > STOP_MS)
    return failRestore(context, `${running} can't be stopped`);
  if (running !== undefined) return false;
  const end = context.report(context.record.primary ?? '')?.stoppedAt ?? null;
  const waited = context.heldFor(`archive:${restore.id}`, true);
  const isArchived = hasArchived(context, end);
  if (!isArchived && waited < ARCHIVE_MS + (context.spec.archive?.flushMs ?? 0)) return false;
  const { prepared, final } = preparationOf(context, restore) ?? {};
  if (prepared === undefined || !final) return false;
  if (!isArchived)
    context.tell({
      level: 'warning',
      kind: 'restore-unarchived',
      operation: restore.id,
      message: 'the archive may lack the last WAL from before the restore; the kept data have it',
    });
  giveUp(context, { ...restore, prepared, timeline: prepared.timeline }, end);
  return true;
}

/** A server outlives its agent, so silence counts only if nobody hears from the server either. */
function seemsDown(context: Context, name: string): boolean {
  const report = context.report(name);
  if (report !== null)
    return report.pid === null && (report.reached === 'stop' || report.failures > 0);
  if (traitsOf(context.spec).readsLeftWal) return true;
  const { address, port } = context.member(name);
  return Object.keys(context.record.members).every((other) => {
    const { streamingFrom, heardMs } = context.report(other) ?? {};
    return streamingFrom !== `${address}:${port}` || (heardMs ?? 0) >= HEARD_MS;
  });
}

/** Without a clean stop it is not known where the WAL ends, so the archiver gets all its time. */
function hasArchived({ spec, input }: Context, end: WalPosition | null): boolean {
  if (spec.archive === null) return true;
  const { timeline = null, lsn = null } = input.archive ?? {};
  return end !== null && timeline !== null && lsn !== null && covers({ timeline, lsn }, end);
}

/** @param end where the primary's WAL ends, if it was shut down cleanly */
function giveUp(context: Context, restore: Restore, end: WalPosition | null): void {
  const { record, input } = context;
  const number = (record.restores ?? 0) + 1;
  const timeline =
    end?.timeline ?? Math.max(record.timelines.at(-1)?.timeline ?? 1, input.archive?.timeline ?? 1);
  context.change({
    term: record.term + 1,
    primary: null,
    promotion: null,
    restores: number,
    strayTimeline: restore.timeline,
    // The new timeline may never reach the position that would have confirmed the change.
    voterChange: record.voterChange && { ...record.voterChange, lsn: null },
    restore: {
      ...restore,
      step: 'switch',
      writers: writersOf({ record }),
      abandoned: { timeline, lsn: end?.lsn ?? null },
    },
  });
  for (const { unheard, caughtUp: _, ...member } of Object.values(record.members)) {
    const { name, incarnation } = member;
    const ofPrimary = name === record.primary;
    // Unless the primary is known to have everything, any member may have the best copy.
    const keeps = ofPrimary || end === null || unheard !== undefined;
    const data: ReplacedData = {
      number,
      incarnation,
      since: restore.at ?? '',
      ...(ofPrimary && { ofPrimary }),
    };
    const next: MemberRecord = keeps
      ? { ...member, replaced: [...(member.replaced ?? []), data] }
      : member;
    if (name === restore.member) delete next.stoppedSince;
    context.change({ members: { ...context.record.members, [name]: next } });
    startNewIncarnation(context, name, { reinitMethod: 'copy', reinitAttempts: 0 });
  }
  context.tell({
    level: 'warning',
    kind: 'restore-switch',
    member: restore.member,
    operation: restore.id,
    message: `giving up timeline ${timeline}${end === null ? '' : ` at ${end.lsn}`}: in term ${record.term + 1}, the group continues with the restored data of ${restore.member}, on timeline ${restore.timeline}`,
  });
}

function awaitSwitch(context: Context, restore: Restore): boolean {
  const { id, member: name, writers = [], prepared } = restore;
  const { record } = context;
  const { incarnation, restarts } = context.member(name);
  const report = context.report(name);
  const waited = context.heldFor(`switch:${id}`, true);
  const isReady =
    report?.reached === 'restore' &&
    report.goalTerm === record.term &&
    report.incarnation === incarnation;
  if (!isReady || !areFenced(context, writers)) return false;
  const reads = (other: string): boolean =>
    context.report(other) !== null && !hasStopped(context, other);
  if (waited < READERS_MS && Object.keys(record.members).some(reads)) return false;
  context.change({ primary: name, timelines: withTimelines([], prepared?.timelines ?? []) });
  context.changeMember(name, { joined: true, restarts: restarts + 1 });
  return endRestore(context, true, `${name} is the primary, with the restored data`);
}

function hasStopped(context: Context, name: string): boolean {
  const report = context.report(name);
  return report?.goalTerm === context.record.term && report.pid === null;
}

/** On a shared volume, the restoring member has fenced the writers itself. */
function areFenced(context: Context, writers: readonly string[]): boolean {
  const { spec, input, record } = context;
  const others = writers.filter((name) => name in record.members && !hasStopped(context, name));
  if (others.length === 0 || traitsOf(spec).readsLeftWal) return true;
  const over = leaseOverMs(spec);
  if (input.leaderFor < over || others.some((name) => context.silence(name) < over)) return false;
  // A primary without an agent does not notice the end of its lease, but its commits need voters.
  const stopped = Object.keys(record.members).filter((name) => hasStopped(context, name));
  return !arePromisesAFence(context) || voterSets(context).every((set) => isMajority(set, stopped));
}

/** The rule that forgets replaced data that were discarded, deleted by hand, or never existed. */
export function forgetReplaced(context: Context): boolean {
  for (const { replaced, ...member } of Object.values(context.record.members)) {
    const { keptData, incarnation = 0 } = context.report(member.name) ?? {};
    if (replaced === undefined || keptData === undefined) continue;
    const left = replaced.filter(
      (data) =>
        incarnation <= data.incarnation || keptData.some(({ number }) => number === data.number),
    );
    if (left.length === replaced.length) continue;
    const next = left.length === 0 ? member : { ...member, replaced: left };
    context.change({ members: { ...context.record.members, [member.name]: next } });
    return true;
  }
  return false;
}
