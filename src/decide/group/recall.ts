/**
 * Lets voters whose repair is not complete take part in an election. A repair needs a primary, so
 * without them a majority could wait forever.
 *
 * Data that await a rewind or a copy have all WAL that their member has acknowledged, as long as the
 * repair has not begun. *Recalling* them takes the order back. The member is then like one that was
 * absent: its promise counts, its WAL loses against any on a later timeline, and it is repaired
 * after the election unless it has won. New data count once they are consistent, because they then
 * have all that their source had, and that includes all that the old data have acknowledged.
 */
import { candidates, isMember, mayBePromoted, type Context } from './context.ts';
import { finish } from './finish.ts';
import { NO_TERM } from './quorum.ts';
import { startRepair } from './proof.ts';
import { hasSeveralDisks } from './witnesses.ts';
import type { GroupRecord, MemberRecord, Promotion } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { traitsOf } from '../../model/storage.ts';

/** How long an election tries to do without data that await their repair. */
const RECALL_AFTER_MS = 2_000;
/** How long a failover waits for a replica that runs, before it begins without one. */
const REPLICA_MS = 5_000;

/** Whether the member still has the data that it is to give up, and these may vote. */
export const isRecallable = (
  { voters, voterChange }: GroupRecord,
  { name, joined, former, incarnation }: MemberRecord,
  report: MemberReport | null,
): boolean =>
  !joined &&
  former?.replacedBy === incarnation &&
  former.incarnation === report?.incarnation &&
  [...voters, ...(voterChange?.to ?? [])].includes(name);

/**
 * Whether the old primary's agent knows that it needs the lease (lease.ts). It does if another
 * member with data has joined, or had before its repair.
 */
function isGuarded({ record: { members, primary, promotion } }: Context): boolean {
  return Object.values(members).some(
    ({ name, role, goal, joined, former, incarnation }) =>
      name !== (promotion ?? { primary }).primary &&
      role !== 'logger' &&
      goal.kind !== 'remove' &&
      (joined || former?.replacedBy === incarnation),
  );
}

/** Whether the member has new data, but has not been seen to stream with them. */
export const hasUntriedData = (member: MemberRecord, report: MemberReport | null): boolean =>
  !member.joined && member.incarnation === report?.incarnation;

/** Whether an election could end without the primary. */
const mayElectOthers = (context: Context): boolean =>
  context.record.voters.length === 0
    ? !traitsOf(context.spec).readsLeftWal
    : hasSeveralDisks(context);

/** Whether the member has to start during the election, so that its new data can count. */
export const triesData = (context: Context, member: MemberRecord): boolean =>
  context.record.promotion?.phase === 'promise' &&
  member.role === 'replica' &&
  mayElectOthers(context) &&
  hasUntriedData(member, context.input.seen[member.name]?.report ?? null);

/**
 * The likely successor of a primary that is lost; undefined if a failover has no prospect. An
 * election needs no running replica, and some replicas can't run before there is a primary again.
 */
export function successor(context: Context): string | undefined {
  const [running] = candidates(context);
  if (running !== undefined || !mayElectOthers(context) || !isGuarded(context)) return running;
  const { members, primary, term, voters } = context.record;
  const found = Object.values(members).find((member) => {
    const { name, role, incarnation } = member;
    const report = context.known(name);
    return (
      name !== primary &&
      role === 'replica' &&
      (isMember(context, name) || voters.includes(name)) &&
      mayBePromoted(context, name) &&
      report !== null &&
      (report.pid === null || report.ready) &&
      (report.incarnation === incarnation || isRecallable(context.record, member, report))
    );
  });
  const waited = context.heldFor(`successor:${term}`, found !== undefined);
  return waited >= REPLICA_MS ? found?.name : undefined;
}

/** The rule. It is tried when `elect` has come to no result. */
export function recall(context: Context): boolean {
  const { promotion, term, members } = context.record;
  if (promotion?.phase !== 'promise') return false;
  const isDue = context.heldFor(`recall:${term}`, true) >= RECALL_AFTER_MS;
  // Under the goal `promise` of this term, an agent has ended any repair, and begins none.
  const found = Object.values(members).filter((member) => {
    const report = context.report(member.name);
    return (
      isRecallable(context.record, member, report) &&
      report?.goalTerm === term &&
      report.pid === null
    );
  });
  if (!isDue || found.length === 0) return false;
  for (const member of found) takeBack(context, member);
  // They promise again, because an agent judges its data by their incarnation in the record.
  const recalled = [...(promotion.recalled ?? []), ...found.map(({ name }) => name)];
  context.change({ term: term + 1, promotion: { ...promotion, recalled } });
  return true;
}

function takeBack(context: Context, { former, ...member }: MemberRecord): void {
  const { members, operation } = context.record;
  const { name } = member;
  const kept = { ...member, incarnation: former!.incarnation, joined: true, provenIn: NO_TERM };
  context.change({ members: { ...members, [name]: kept } });
  // The later incarnations will be used again, for other data.
  keepOnlyUpTo(context, name, kept.incarnation);
  context.tell({
    level: 'info',
    kind: 'member-recalled',
    member: name,
    message: `the election needs the vote of ${name}, which keeps its data until there is a primary again`,
  });
  if (operation?.kind === 'reclone' && operation.current === name)
    finish(context, false, `${name} keeps its data for now, because the election needs its vote`);
}

/** Limits which of the member's data are kept as `wal-lost` (lost-wal.ts). */
function keepOnlyUpTo(context: Context, name: string, incarnation: number): void {
  const { kept } = context.member(name);
  if (kept !== undefined && kept.incarnation > incarnation)
    context.changeMember(name, { kept: { ...kept, incarnation } });
}

/** At the end of an election, orders the repairs again that were taken back for it. */
export function repairRecalled(context: Context, { recalled = [] }: Promotion): void {
  const { primary, members } = context.record;
  for (const name of recalled)
    if (name === primary) keepOnlyUpTo(context, name, members[name]!.incarnation - 1);
    else if (members[name]?.joined === true)
      startRepair(context, name, members[name].automatic && { automatic: true });
}

/**
 * Whether the new data of a member count in the present election, although it has not been seen to
 * stream. A server answers only when they are consistent, and a logger has WAL only from streaming.
 * While a member is damaged, others may be copied from one that lags.
 */
export function joinsByPromise(context: Context, member: MemberRecord): boolean {
  const { promotion, term, members } = context.record;
  const report = context.report(member.name);
  return (
    promotion?.phase === 'promise' &&
    hasUntriedData(member, report) &&
    report?.promised?.term === term &&
    report.promised.lsn !== '0/0' &&
    report.ready &&
    isGuarded(context) &&
    Object.values(members).every(({ damaged }) => damaged === undefined)
  );
}
