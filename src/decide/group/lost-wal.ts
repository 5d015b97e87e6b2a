/**
 * Finds WAL that a quorum group has lost, reports it, and keeps the data of the members that have
 * it. Such a loss takes a disk that went back in time and a second fault, such as an absent voter.
 */
import { comparePositions, isUnknownTimeline, lsnNumber, type Context } from './context.ts';
import { nextKeptNumber } from './keep.ts';
import { startNewIncarnation } from './proof.ts';
import { forkBefore } from './timelines.ts';
import { areConclusive, askedMembers, hasSeveralDisks, voterSets } from './witnesses.ts';
import type {
  GroupRecord,
  Loss,
  MemberRecord,
  Promotion,
  WalPosition,
} from '../../model/record.ts';
import type { ErrorCode, ErrorReport } from '../../system/errors.ts';

/** Errors that are not caused by the member's data, so new data would not help. */
const NOT_THE_DATA: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'port-in-use',
  'permission',
  'shared-memory',
  'engine-missing',
  'engine-failed',
  'volume-full',
  'locked',
  'setting-refused',
  'agent-failed',
  'host-unreachable',
]);

const mayBeTheData = ({ code }: ErrorReport): boolean => !NOT_THE_DATA.has(code);

/** How many times in a row the promise of an unheard voter may fail. */
const FAILURES_BEFORE_KEEPING = 5;

/**
 * After an election without enough witnesses: marks the voters that may have more WAL than the
 * new primary. They follow nobody until the rule `unheard` has seen their WAL.
 * @param electors the members whose positions have decided the election
 * @param best the highest of these positions
 */
export function markUnheard(
  context: Context,
  promotion: Promotion,
  electors: readonly string[],
  best: WalPosition,
): void {
  if (!hasSeveralDisks(context) || areConclusive(context, electors)) return;
  const voters = new Set(voterSets(context).flat());
  // A crashed primary usually has WAL that nobody has acknowledged. But no member has more WAL than
  // the primaries that sent it, unless one of these has lost some.
  const loss = promotion.predecessors.every(({ member }) => electors.includes(member))
    ? 'likely'
    : 'possible';
  for (const { name, unheard } of askedMembers(context)) {
    const heard = hasAtMost(context, name, best);
    if (voters.has(name) && !heard && !electors.includes(name) && unheard !== 'likely')
      context.changeMember(name, { unheard: loss });
  }
}

/**
 * After a promotion that did without a writer: marks the loggers that may have more WAL than the new
 * primary. They would cut it off by themselves, and may have its only copy.
 * @param best the new primary's position, unless it is on the other site
 */
export function markUnheardLoggers(context: Context, best?: WalPosition): void {
  for (const { name, role } of askedMembers(context))
    if (role === 'logger' && (best === undefined || !hasAtMost(context, name, best)))
      context.changeMember(name, { unheard: 'likely' });
}

function hasAtMost(context: Context, name: string, best: WalPosition): boolean {
  const promised = context.report(name)?.promised;
  return promised?.term === context.record.term && comparePositions(promised, best) <= 0;
}

/** Reports it if an election has found the old primary behind another member. */
export function tellIfBehind(
  context: Context,
  { primary, attempts }: Promotion,
  best: { member: MemberRecord; has: WalPosition },
): void {
  const own = primary === null ? null : context.report(primary)?.promised;
  if (primary === null || attempts > 0 || own?.term !== context.record.term) return;
  if (own.timeline === 0 || comparePositions(own, best.has) >= 0) return;
  context.tell({
    level: 'warning',
    kind: 'primary-behind',
    member: primary,
    message: `the WAL of the old primary ${primary} ends at ${where(own)}, but ${best.member.name} has WAL up to ${where(best.has)}: the disk of ${primary} may have gone back in time`,
  });
}

/** The rule that compares the WAL of unheard voters with the group's history. */
export function hearUnheard(context: Context): boolean {
  const { record } = context;
  if (record.primary === null || record.promotion !== null) return false;
  let changed = false;
  for (const { unheard: loss, ...member } of Object.values(record.members)) {
    if (loss === undefined || member.stoppedSince !== undefined) continue;
    const found = member.name === record.primary ? 'nothing' : findings(context, member.name, loss);
    if (found === null) continue;
    context.change({ members: { ...context.record.members, [member.name]: member } });
    if (found !== 'nothing') keep(context, member.name, found);
    changed = true;
  }
  return changed;
}

interface Finding {
  loss: Loss;
  why: string;
  /** Whether the data belong to the group's history up to a known fork. */
  forked?: true;
}

/** Null while it is not known. The other site's is known once it ends with a timeline of that site. */
function historyOfPrimary(context: Context): GroupRecord['timelines'] | null {
  const { record, input } = context;
  if (record.standbySite !== true) return context.report(record.primary ?? '')?.history ?? null;
  const timelines = input.site?.upstream?.timelines ?? [];
  const last = timelines.at(-1);
  return last !== undefined && last.timeline % 2 !== input.site?.side ? timelines : null;
}

/** What an unheard voter has that the group lacks; null while this is not known. */
function findings(context: Context, name: string, loss: Loss): Finding | 'nothing' | null {
  const { term, timelines } = context.record;
  const report = context.report(name);
  if (report?.goalTerm !== term) return null;
  const { promised, error } = report;
  if (promised?.term === term) {
    const fork = forkBefore(timelines, promised);
    const why = `its WAL ends at ${where(promised)}, which the group lacks`;
    if (promised.astray) return { loss: 'possible', why };
    // A candidate that was given up may have begun that timeline.
    const isOlder = promised.timeline < (timelines.at(-1)?.timeline ?? 1);
    const lacked = { why, ...(isOlder && { forked: true as const }) };
    if (isUnknownTimeline(timelines, promised.timeline)) return { loss: 'possible', ...lacked };
    // An election can leave a recorded timeline behind, if it has heard no member that is on it.
    // So only the primary's own history can clear the member.
    const history = historyOfPrimary(context);
    if (fork === undefined && history === null) return null;
    if (fork === undefined && isUnknownTimeline(history!, promised.timeline))
      return { loss, ...lacked };
    return fork === undefined
      ? 'nothing'
      : {
          loss,
          forked: true,
          why: `its WAL ends at ${where(promised)}, but the group continued from ${fork.begin} while it was absent`,
        };
  }
  // A logger that has lost its WAL refuses to promise, and one that has none yet does nothing.
  const isNew = context.member(name).role === 'logger' && !context.member(name).joined;
  if (report.empty || isNew || error?.code === 'unsafe') return 'nothing';
  return error !== null && mayBeTheData(error) && report.failures >= FAILURES_BEFORE_KEEPING
    ? { loss: 'possible', why: `its WAL can't be compared with the group's (${error.message})` }
    : null;
}

/**
 * The rule for a primary that went back in time without an election, because somebody started it
 * by hand on old data. It then reports a position before one that its followers have confirmed.
 * Their WAL differs from what it writes from now on, on the same timeline, so none of them may
 * continue.
 */
export function wentBack(context: Context): boolean {
  const { record } = context;
  if (record.primary === null || record.promotion !== null || !hasSeveralDisks(context))
    return false;
  const others = Object.values(record.members).filter(({ name }) => name !== record.primary);
  // The record changes this key, so the finding is repeated until it has been stored.
  const key = `${record.term}:${Math.max(...others.map(({ kept }) => kept?.number ?? 0))}`;
  const confirmed = context.recall(`confirmed:${key}`) ?? 0;
  context.remember(`confirmed:${key}`, confirmed);
  const report = context.report(record.primary);
  if (report?.inRecovery !== false || report.lsn === null || report.goalTerm !== record.term)
    return false;
  const written = lsnNumber(report.lsn);
  if (written >= confirmed) {
    const flushed = report.followers.flatMap(({ name, term, flush }) =>
      term === record.term && record.members[name]?.joined ? [lsnNumber(flush)] : [],
    );
    // A follower may seem to be ahead: the positions are read one by one, and right after a
    // promotion it may still report the former timeline, with a part of a record beyond the fork.
    context.remember(`confirmed:${key}`, Math.min(written, Math.max(confirmed, ...flushed)));
    return false;
  }
  const why = `the primary ${record.primary} went back to ${report.lsn}, before WAL that it had sent`;
  for (const { name } of others) keep(context, name, { loss: 'likely', why });
  return others.length > 0;
}

/** Gives the member new data, and has its agent keep the present ones until a person deletes them. */
function keep(context: Context, name: string, { loss, why, forked }: Finding): void {
  const number = nextKeptNumber(context);
  const message =
    loss === 'likely'
      ? `acknowledged commits are probably lost: ${why}`
      : `acknowledged commits are lost if another voter's disk went back in time: ${why}`;
  const { incarnation, joined, former } = context.member(name);
  context.changeMember(name, { kept: { number, incarnation, loss, message } });
  startNewIncarnation(context, name, { reinitMethod: 'copy', automatic: true });
  // Until they are set aside, an election can recall them, also if they awaited a rewind before.
  const present = joined ? incarnation : former?.replacedBy === incarnation && former.incarnation;
  if (forked && present !== false)
    context.changeMember(name, {
      former: { incarnation: present, replacedBy: incarnation + 1, forked },
    });
  context.tell({
    level: loss === 'likely' ? 'error' : 'warning',
    kind: 'wal-lost',
    member: name,
    message: `${name}: ${message}; its data are kept aside, and it gets a new copy`,
  });
}

const where = ({ lsn, timeline }: WalPosition): string => `${lsn} of timeline ${timeline}`;
