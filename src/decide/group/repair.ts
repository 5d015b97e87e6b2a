/**
 * Decides whether a member that does not stream gets other data. That takes evidence against its
 * data. A member that is behind, paused, full or cut off only has to wait.
 */
import { lacksSource } from './ceph.ts';
import { followedBy, isUnknownTimeline, lsnNumber, streams, type Context } from './context.ts';
import { keepStray } from './keep.ts';
import { hasReadyPrimary } from './members.ts';
import { startRepair } from './proof.ts';
import { othersHave, votes } from './reinit.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import { blamesData, leftToPerson, noRoomForCopy } from '../../model/repair.ts';
import type { MemberReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { ErrorReport } from '../../system/errors.ts';

/** How long the evidence must last. The time doubles with each of the first five attempts. */
const EVIDENCE_MS = 10_000;
/** The factor for EVIDENCE_MS if the member follows the other site, whose copy costs more. */
const OTHER_SITE_FACTOR = 3;
/** How many starts in a row must have failed. */
const FAILED_STARTS = 3;

/** What both the decider and the status know about a group. */
export interface GroupView {
  spec: GroupSpec;
  record: GroupRecord;
  reportOf: (member: string) => MemberReport | null;
}

const viewOf = (context: Context): GroupView => ({
  spec: context.spec,
  record: context.record,
  reportOf: (name) => context.report(name),
});

/** Why the member can never follow with its present data; null if nothing shows that. */
export function evidenceAgainst({ record, reportOf }: GroupView, name: string): string | null {
  const member = record.members[name];
  const report = reportOf(name);
  if (member?.goal.kind !== 'follow' || report?.incarnation !== member.incarnation) return null;
  if (report.error !== null && blamesData(report.error)) return report.error.message;
  return foreignWalOf({ record, reportOf }, report);
}

/** Says that the member has WAL which the primary lacks; null if nothing shows that. */
function foreignWalOf(
  { record, reportOf }: Omit<GroupView, 'spec'>,
  report: MemberReport,
): string | null {
  const primary = reportOf(record.primary ?? '');
  if (primary?.history == null || primary.goalTerm !== record.term) return null;
  if (report.timeline === null || report.goalTerm !== record.term) return null;
  if (isUnknownTimeline(primary.history, report.timeline))
    return `it is on timeline ${report.timeline}, which the primary does not have`;
  return report.timeline === primary.timeline && lsnNumber(report.received) > lsnNumber(primary.lsn)
    ? 'it has WAL that the primary does not have'
    : null;
}

/** Why pgorbit does not copy the member by itself; null if it does. */
export function copyRefusal(
  { spec, record, reportOf }: GroupView,
  name: string,
): ErrorReport | null {
  if (spec.reinit === 'manual') return leftToPerson(name);
  if (record.members[name]?.role === 'logger' || traitsOf(spec).onVolume) return null;
  const size = reportOf(record.primary ?? '')?.disk?.dataBytes;
  const [member, disk] = [record.members[name], reportOf(name)?.disk];
  return size === undefined || !member || !disk ? null : noRoomForCopy(member, size, disk);
}

/** Whether there is a source for new data, and nothing else keeps the member from streaming. */
function mayHelp(context: Context, { name, goal }: MemberRecord, report: MemberReport): boolean {
  if (report.server?.replayPaused === true || report.disk?.full === true) return false;
  const upstream = followedBy(goal);
  // The member that follows the other site may hold the only copy of the data.
  if (upstream === null) return context.input.site?.upstream?.writable === true;
  const source = context.report(upstream);
  return !streams(context, name) && source?.error == null && source?.state !== 'stopping';
}

/** The evidence against the member's data, once it has lasted for long enough; otherwise null. */
function lastingEvidence(context: Context, member: MemberRecord): string | null {
  const { name, goal, incarnation, reinitAttempts } = member;
  const report = context.report(name);
  const evidence = evidenceAgainst(viewOf(context), name);
  if (report?.incarnation !== incarnation || goal.kind !== 'follow') return null;
  if (!mayHelp(context, member, report)) return null;
  const factor = followedBy(goal) === null ? OTHER_SITE_FACTOR : 1;
  const timeout = factor * EVIDENCE_MS * 2 ** Math.min(reinitAttempts, 5);
  const key = `${name}:${incarnation}`;
  const lasts = context.heldFor(`evidence:${key}`, evidence !== null) > timeout;
  // A server that dies in replay runs for a moment after each start, and reports no error then.
  // A start that the storage has prevented may succeed at the next attempt, so that evidence must last.
  const diesRepeatedly =
    report.error?.code !== 'volume-failed' &&
    report.failures >= FAILED_STARTS &&
    context.heldFor(`broken:${key}`, true) >= timeout - EVIDENCE_MS &&
    report.pid === null;
  return lasts || diesRepeatedly ? evidence : null;
}

/**
 * The member whose repair has to end first, because the group needs this one meanwhile: for an
 * election, or as its last candidate. A repair that makes no progress is not waited for.
 */
function repairAhead(context: Context, { name, role, joined }: MemberRecord): string | undefined {
  if (!joined || role === 'standby' || context.report(name)?.ready !== true) return undefined;
  const others = Object.values(context.record.members).filter(
    (one) => one.name !== name && one.role !== 'standby' && one.goal.kind === 'follow',
  );
  const hasOtherCandidate = others.some(
    (one) => one.role === 'replica' && one.joined && streams(context, one.name),
  );
  const isNeeded =
    (votes(context, name) && !othersHave(context, name, 0)) ||
    (role === 'replica' && !hasOtherCandidate);
  if (!isNeeded) return undefined;
  return others.find((one) => {
    const report = context.report(one.name);
    if (one.joined || report === null || followedBy(one.goal) === name) return false;
    // An agent that has not begun the repair yet still reports its cause.
    return report.incarnation < one.incarnation ? report.failures === 0 : report.error === null;
  })?.name;
}

function methodOf(context: Context, member: MemberRecord): MemberRecord['reinitMethod'] {
  const report = context.report(member.name);
  const rewinds =
    traitsOf(context.spec).rewinds || member.role === 'standby' || followedBy(member.goal) === null;
  // On the primary's timeline a rewind finds no fork, and would take different WAL for the same.
  const hasNoFork =
    context.record.standbySite !== true &&
    report?.timeline === context.report(context.record.primary ?? '')?.timeline;
  const lacksWal = report?.pid != null && report.error?.code === 'wal-invalid';
  const isFirst = member.reinitAttempts === 0;
  return rewinds && member.role !== 'logger' && isFirst && !hasNoFork && !lacksWal
    ? 'rewind'
    : 'copy';
}

/** The rule. Members with less WAL come first, so that the better data stay longest. */
export function reinitialize(context: Context): boolean {
  if (!hasReadyPrimary(context)) return false;
  const walOf = ({ name }: MemberRecord): number =>
    lsnNumber(context.report(name)?.received ?? null);
  const members = Object.values(context.record.members).sort((a, b) => walOf(a) - walOf(b));
  let changed = false;
  for (const member of members) {
    const evidence = lastingEvidence(context, member);
    if (evidence === null || lacksSource(context, member.name)) continue;
    if (repair(context, member, evidence)) changed = true;
  }
  return changed;
}

/** @returns false if the repair is withheld */
function repair(context: Context, member: MemberRecord, evidence: string): boolean {
  const { name, incarnation, reinitAttempts } = member;
  const finding = `${name} cannot follow its upstream: ${evidence}`;
  const reinitMethod = methodOf(context, member);
  const refusal = reinitMethod === 'copy' ? copyRefusal(viewOf(context), name) : null;
  const ahead = repairAhead(context, member);
  if (refusal !== null || ahead !== undefined) {
    const key = `withheld:${name}:${incarnation}`;
    const why = refusal
      ? `${refusal.message} (${refusal.hint})`
      : `it keeps its data until ${ahead} streams again`;
    if (context.recall(key) === undefined)
      context.tell({
        level: 'warning',
        kind: 'repair-withheld',
        member: name,
        message: `${finding}; ${why}`,
      });
    context.remember(key, 1);
    return false;
  }
  const foreign = foreignWalOf(viewOf(context), context.report(name)!);
  if (foreign !== null) keepStray(context, name, foreign);
  startRepair(context, name, { reinitAttempts: reinitAttempts + 1, reinitMethod, automatic: true });
  context.tell({
    level: 'warning',
    kind: 'member-reinitialize',
    member: name,
    message: `${finding}; reinitializing it`,
  });
  return true;
}
