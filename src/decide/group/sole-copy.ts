/**
 * While commits on local storage wait for no quorum, a primary may have the only copy of the last
 * ones. An election then waits for the WAL of every member that may have accepted writes. Only a
 * person's word ends that wait: `pgorbit promote --force`, or a written `commit: async`, which
 * counts only if the disk is out of reach.
 */
import { acceptsLostCommits } from '../../model/commit.ts';
import type { GroupRecord, Promotion } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { commitsAlone } from './commit-safety.ts';
import { leaseOverMs, type Context } from './context.ts';
import { BUSY_MS, voterSets } from './witnesses.ts';

type Election = Pick<Promotion, 'operation' | 'predecessors'>;

const isForced = ({ record: { operation } }: Context, election: Election): boolean =>
  operation?.kind === 'promote' && operation.id === election.operation;

/** Whether the member's agent reports, and can read the end of its WAL or may do so soon. */
function hasDisk(context: Context, name: string): boolean {
  const { spec, record, input } = context;
  if (context.silence(name) >= leaseOverMs(spec, record)) return false;
  const report = input.seen[name]?.report;
  if (report === undefined) return true;
  if (report.empty) return false;
  // A server that is still recovering promises only when it has finished.
  if (report.promised?.term !== record.term)
    return context.heldFor(`unread:${name}:${record.term}`, report.state !== 'starting') < BUSY_MS;
  return report.incarnation === context.member(name).incarnation && !report.promised.astray;
}

/** The predecessors without whose WAL nobody may be elected. */
export function awaitedWriters(context: Context, election: Election): string[] {
  const { spec, record } = context;
  if (!commitsAlone(spec, record) || isForced(context, election)) return [];
  const writers = election.predecessors.map(({ member }) => member);
  return acceptsLostCommits(spec) ? writers.filter((name) => hasDisk(context, name)) : writers;
}

/**
 * The predecessors whose promises a forced election ignores, once the requested member has promised.
 * One with more WAL would be elected in its place, even if it can't run.
 */
export function writersLeftOut(
  context: Context,
  election: Election,
  promised: readonly string[],
): string[] {
  const { operation } = context.record;
  if (operation?.kind !== 'promote' || !promised.includes(operation.to)) return [];
  if (!commitsAlone(context.spec, context.record) || !isForced(context, election)) return [];
  return election.predecessors.flatMap(({ member }) => (member === operation.to ? [] : member));
}

/** Whether a forced promotion can take the election over for this member, which need not run. */
export function hasPromised(
  record: GroupRecord,
  name: string,
  report: MemberReport | null,
): boolean {
  const member = record.members[name];
  return (
    member?.role === 'replica' &&
    member.joined &&
    report?.incarnation === member.incarnation &&
    report.promised?.term === record.term
  );
}

/** Whether the election does without the WAL of no predecessor, although there is no quorum. */
export const awaitsAllWriters = (context: Context, election: Election): boolean =>
  commitsAlone(context.spec, context.record) &&
  awaitedWriters(context, election).length === election.predecessors.length;

/**
 * For a primary whose machine or data are lost: whether it stays the primary nevertheless, because
 * its successor could lack commits. Says so once.
 */
export function withholdsFailover(context: Context, primary: string, successor: string): boolean {
  const { spec, record } = context;
  if (!commitsAlone(spec, record) || acceptsLostCommits(spec)) return false;
  const key = `sole-copy:${record.term}`;
  if (context.recall(key) === undefined)
    context.tell({
      level: 'error',
      kind: 'failover-withheld',
      member: primary,
      message: `the primary ${primary} is lost, but is not replaced, because it may have commits that no replica has: bring it back, or give them up with \`pgorbit promote ${successor} --force\``,
    });
  context.remember(key, 1);
  return true;
}

/**
 * The rule by which an election stops waiting: a forced promotion takes it over, and voters that are
 * no quorum are dropped, because they would wait for the old primary.
 */
export function giveUpWriters(context: Context): boolean {
  const { promotion, operation } = context.record;
  if (promotion?.phase !== 'promise' || !commitsAlone(context.spec, context.record)) return false;
  if (operation?.kind === 'promote' && operation.id !== promotion.operation) {
    const { source: _, restart: __, ...rest } = promotion;
    const forced = { ...rest, operation: operation.id, candidate: operation.to, planned: false };
    context.change({ promotion: forced });
    context.tell({
      level: 'warning',
      kind: 'promote',
      member: operation.to,
      message: `promoting ${operation.to} as requested, without waiting for the WAL of a former primary`,
    });
    return true;
  }
  if (voterSets(context).length === 0 || awaitsAllWriters(context, promotion)) return false;
  context.change({ voters: [], voterChange: null });
  return true;
}
