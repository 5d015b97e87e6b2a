/**
 * Carries out a restore in place, which gives up acknowledged commits on purpose. That is one
 * change of the record, in giveUp(): a new term, and a new incarnation for every member. Data of an
 * earlier incarnation never count in an election and never follow a primary, so no other rule has
 * to know about the restore. Before that change, the restore can fail without a trace.
 *
 * A delta restore only verifies the backup before that change, and overwrites the data after it.
 */
import type { GroupRecord, MemberRecord, WalPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { isDelta, type ReplacedData, type Restore } from '../../model/restore.ts';
import { traitsOf } from '../../model/storage.ts';
import { purposeOf, type Purpose } from '../../model/upgrade.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { holderOf, passOnKeptData } from './ceph.ts';
import { covers, isMember, leaseOverMs, type Context } from './context.ts';
import { finish, RESULTS_KEPT } from './finish.ts';
import { awaitsNews } from './news.ts';
import { HEARD_MS } from './promotion.ts';
import { startNewIncarnation } from './proof.ts';
import { isMajority } from './quorum.ts';
import { hasStopped, writersOf } from './restore-goals.ts';
import { withTimelines } from './timelines.ts';
import { changeSystem, haveReplayed, mayStop, whyUpgradeFails } from './upgrade.ts';
import { arePromisesAFence, voterSets } from './witnesses.ts';
import { archivesOf } from '../../contract/repositories.ts';
import type { ArchiveReport } from '../../model/report.ts';
import { archivesWithout, missedByDelta } from './restore-archives.ts';

/** How long the preparing agent may be silent, and prepared data wait for the user's command. */
export const PATIENCE_MS = 60_000;
/** How long the writers may take to stop. An agent kills a server that makes no progress. */
const STOP_MS = 120_000;
/** How long the archive gets for the last WAL, in addition to its own interval. */
const ARCHIVE_MS = 10_000;
/** The same for a delta restore, after which only the archive has that WAL. */
const DELTA_ARCHIVE_MS = 60_000;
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

/** How the message of a failure begins. */
const NOTHING_DONE: Record<Purpose, string> = {
  restore: 'nothing was restored',
  upgrade: 'nothing was upgraded',
  rehearsal: 'the rehearsal has failed',
  rollback: 'nothing was rolled back',
};

const purposeIn = ({ record }: Context): Purpose =>
  record.restore === undefined ? 'restore' : purposeOf(record.restore.source);

export function endRestore(
  context: Context,
  ok: boolean,
  message: string,
  error?: ErrorReport,
): true {
  const kind = purposeIn(context);
  const { restore, ...record } = context.record;
  const { id = '', begun } = restore ?? {};
  const { upgrade, subscriptions = [], unopened } = restore?.prepared ?? {};
  const results = [
    {
      id,
      kind,
      ok,
      message,
      ...(begun && { begun }),
      ...(error && { error }),
      ...(ok && upgrade && { upgrade }),
      ...(ok && restore && isDelta(restore.source) && { subscriptions }),
      ...(ok && unopened && { unopened }),
    },
    ...record.results,
  ];
  context.record = { ...record, results: results.slice(0, RESULTS_KEPT) };
  const losesCommits = kind === 'restore' || kind === 'rollback';
  context.tell({
    level: ok ? (losesCommits ? 'warning' : 'info') : 'error',
    kind: `${kind}-${ok ? 'done' : 'failed'}`,
    operation: id,
    message,
  });
  return true;
}

export function failRestore(context: Context, why: string | ErrorReport): true {
  const nothing = NOTHING_DONE[purposeIn(context)];
  return typeof why === 'string'
    ? endRestore(context, false, `${nothing}: ${why}`)
    : endRestore(context, false, `${nothing}: ${why.message}`, why);
}

/** What the preparing member reports about this restore. */
export function preparationOf(context: Context, { id, member }: Restore): MemberReport['restore'] {
  const report = context.report(member)?.restore;
  return report?.id === id ? report : undefined;
}

function whyHopeless(context: Context, restore: Restore): string | ErrorReport | null {
  const { member } = restore;
  if (!isMember(context, member)) return `${member} was removed`;
  if (context.absence(member) > PATIENCE_MS)
    return `the agent of ${context.member(member).host} does not report`;
  if (traitsOf(context.spec).movesImage && holderOf(context.record) !== member)
    return `${member} does not have the image any more`;
  const own = context.report(member)?.error;
  // A folder without the member's marker can't be set aside.
  if (own?.code === 'not-ours') return own;
  return preparationOf(context, restore)?.error ?? whyUpgradeFails(context, restore);
}

/** The switch needs a second request, so that it never happens hours after its command has died. */
function awaitData(context: Context, restore: Restore): boolean {
  const why = whyHopeless(context, restore);
  if (why !== null) return failRestore(context, why);
  if (restore.at !== undefined) return awaitCheckpoint(context, restore);
  const { prepared } = preparationOf(context, restore) ?? {};
  const isReady = prepared !== undefined;
  if (isReady && purposeOf(restore.source) === 'rehearsal') {
    context.change({ restore: { ...restore, prepared } });
    return endRestore(context, true, `a copy was upgraded to PostgreSQL ${prepared.upgrade?.to}`);
  }
  return (
    context.heldFor(`prepared:${restore.id}`, isReady) > PATIENCE_MS &&
    failRestore(context, 'the command has ended before the data were ready')
  );
}

function awaitCheckpoint(context: Context, restore: Restore): boolean {
  const { member, prepared } = restore;
  const may = mayStop(context, restore);
  if (typeof may === 'string') return failRestore(context, may);
  if (context.report(member) === null) return false;
  if (preparationOf(context, restore)?.prepared?.suffix !== prepared?.suffix)
    return failRestore(context, `the agent of ${member} was restarted`);
  if (context.record.pausedSince !== undefined)
    return failRestore(context, 'the cluster is paused');
  if (!may) return false;
  finish(context, false, 'canceled by an upgrade');
  context.change({ restore: { ...restore, step: 'stop' } });
  return true;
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
  const lacking = archivesWithout(context, (report) => hasArchived(report, end));
  const isArchived = lacking.length === 0;
  const isUpgrade = restore.source.kind === 'upgrade';
  if (isUpgrade && (end === null || !haveReplayed(context, restore, end))) return false;
  const missed = missedByDelta(context, restore, restore.prepared, lacking);
  const overwritesEnd = end !== null && missed.length > 0;
  const flushMs = Math.max(0, ...archivesOf(context.spec).map((one) => one.flushMs));
  if (!isArchived && waited < (overwritesEnd ? DELTA_ARCHIVE_MS : ARCHIVE_MS) + flushMs)
    return false;
  if (overwritesEnd)
    return failRestore(context, {
      code: 'unsafe',
      message: `the archive ${missed.join(' and ')} lacks WAL up to ${end.lsn}, which --delta would overwrite`,
      hint: '`pgorbit status` shows what holds the archive up; without --delta, the present data are kept',
    });
  const { prepared, final } = preparationOf(context, restore) ?? {};
  if (prepared === undefined || !final) return false;
  if (isUpgrade && prepared.upgrade?.oldEnd !== end?.lsn)
    return failRestore(context, `${restore.member} has run again since its data were copied`);
  if (!isArchived)
    context.tell({
      level: 'warning',
      kind: 'restore-unarchived',
      operation: restore.id,
      message:
        lacking.length < archivesOf(context.spec).length
          ? `${lacking.join(' and ')} may lack the last WAL from before the ${purposeIn(context)}; another repository has it`
          : `the archive may lack the last WAL from before the ${purposeIn(context)}; ${isDelta(restore.source) ? 'only the data that other members keep may' : 'the kept data'} have it`,
    });
  giveUp(context, { ...restore, prepared, timeline: prepared.timeline }, end);
  return true;
}

/** A server outlives its agent, so silence counts only if nobody hears from the server either. */
function seemsDown(context: Context, name: string): boolean {
  const report = context.report(name);
  if (awaitsNews(context, name)) return false;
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
function hasArchived(report: ArchiveReport | null, end: WalPosition | null): boolean {
  const { timeline = null, lsn = null } = report ?? {};
  return end !== null && timeline !== null && lsn !== null && covers({ timeline, lsn }, end);
}

/** @param end where the primary's WAL ends, if it was shut down cleanly */
function giveUp(context: Context, restore: Restore, end: WalPosition | null): void {
  const { record } = context;
  const number = (record.restores ?? 0) + 1;
  const timeline =
    end?.timeline ??
    Math.max(
      record.timelines.at(-1)?.timeline ?? 1,
      ...(context.input.archives ?? []).map((one) => one?.timeline ?? 1),
    );
  const purpose = purposeOf(restore.source);
  // The history of the old system notes where that system was left.
  const left = purpose === 'rollback' ? record.upgraded?.old : undefined;
  const system = changeSystem(context, restore, number, end);
  const { movesImage } = traitsOf(context.spec);
  if (movesImage) passOnKeptData(context, restore.member);
  // All present data are set aside, and another database system numbers its timelines anew.
  const { lastLoss: _lastLoss, ...withoutLoss } = context.record;
  context.record = withoutLoss;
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
      abandoned: { timeline: left?.timeline ?? timeline, lsn: (left ?? end)?.lsn ?? null },
    },
  });
  for (const { unheard, caughtUp: _, ...member } of Object.values(context.record.members)) {
    const { name, incarnation } = member;
    const ofPrimary = name === (movesImage ? restore.member : record.primary);
    // Unless the primary is known to have everything, any member may have the best copy.
    const isWanted = movesImage ? ofPrimary : ofPrimary || end === null || unheard !== undefined;
    const keeps = isWanted && !(isDelta(restore.source) && name === restore.member);
    const data: ReplacedData = {
      number,
      incarnation,
      since: restore.at ?? '',
      ...(ofPrimary && { ofPrimary }),
    };
    const replaced = [...keptEarlier(record, restore, member), ...(keeps ? [data] : [])].map(
      (one) => (system === null ? one : { system, ...one }),
    );
    const next: MemberRecord = replaced.length > 0 ? { ...member, replaced } : member;
    if (name === restore.member) delete next.stoppedSince;
    else if (isDelta(restore.source)) next.givenUp = incarnation;
    context.change({ members: { ...context.record.members, [name]: next } });
    startNewIncarnation(context, name, { reinitMethod: 'copy', reinitAttempts: 0 });
  }
  const at = end === null ? '' : ` at ${end.lsn}`;
  const about = { member: restore.member, operation: restore.id };
  context.tell(
    system === null
      ? {
          level: 'warning',
          kind: 'restore-switch',
          ...about,
          message: `giving up timeline ${timeline}${at}: in term ${record.term + 1}, the group continues with the restored data of ${restore.member}, on timeline ${restore.timeline}`,
        }
      : {
          level: 'info',
          kind: 'major-switch',
          ...about,
          message: `PostgreSQL ${system.engine.version} ends${at}: in term ${record.term + 1}, the group continues on PostgreSQL ${context.record.engine?.version}, as database system ${context.record.systemIdentifier}`,
        },
  );
}

/** After a delta restore, `--undo` must not take older data for those from before it. */
function keptEarlier(
  { systemIdentifier }: GroupRecord,
  { source }: Restore,
  { replaced = [] }: Pick<MemberRecord, 'replaced'>,
): ReplacedData[] {
  return replaced.map((data) => {
    const { ofPrimary: _, ...plain } = data;
    const isForRollback = (data.system?.systemIdentifier ?? systemIdentifier) !== systemIdentifier;
    return isDelta(source) && !isForRollback ? plain : data;
  });
}

function awaitSwitch(context: Context, restore: Restore): boolean {
  const { id, member: name, writers = [] } = restore;
  const prepared = (isDelta(restore.source) ? preparationOf(context, restore) : restore)?.prepared;
  const { record } = context;
  const { incarnation, restarts } = context.member(name);
  const report = context.report(name);
  const waited = context.heldFor(`switch:${id}`, true);
  const isReady =
    report?.reached === 'restore' &&
    report.goalTerm === record.term &&
    report.incarnation === incarnation;
  if (!isReady || prepared === undefined || !areFenced(context, writers)) return false;
  const reads = (other: string): boolean =>
    (context.report(other) !== null || awaitsNews(context, other)) && !hasStopped(context, other);
  // After an upgrade, the former data have no row that the new ones lack.
  const purpose = purposeOf(restore.source);
  if (purpose !== 'upgrade' && waited < READERS_MS && Object.keys(record.members).some(reads))
    return false;
  context.change({ primary: name, timelines: withTimelines([], prepared.timelines) });
  context.change({ restore: { ...restore, prepared } });
  context.changeMember(name, { joined: true, restarts: restarts + 1 });
  const data = purpose === 'upgrade' ? 'upgraded' : 'restored';
  return endRestore(context, true, `${name} is the primary, with the ${data} data`);
}

/** On a shared volume, the restoring member has fenced the writers itself. */
function areFenced(context: Context, writers: readonly string[]): boolean {
  const { spec, input, record } = context;
  const others = writers.filter((name) => name in record.members && !hasStopped(context, name));
  if (others.length === 0 || traitsOf(spec).readsLeftWal) return true;
  const over = leaseOverMs(spec, record);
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
