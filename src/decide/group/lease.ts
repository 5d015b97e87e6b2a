/**
 * The leading agent's side of the primary's lease (docs/decisions/012-lease.md): what it grants,
 * how long it has to wait for a lease to end, and which primary needs none. Pure.
 */
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { LeaseGrant, Rivals } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { leaseMs, leaseOverMs, recordedTimeoutMs, type Context } from './context.ts';

/** A candidate counts as soon as it is elected, so that it waits for no further record. */
export const writerOf = ({ primary, promotion, standbySite }: GroupRecord): string | null =>
  primary ?? (promotion?.phase === 'promote' && !standbySite ? promotion.candidate : null);

/** The answer to a report about the member. */
export const grantOf = (spec: GroupSpec, record: GroupRecord, member: string): LeaseGrant => ({
  group: record.group,
  member,
  term: record.term,
  writes: record.standbySite !== true && writerOf(record) === member,
  ms: leaseMs(spec, record),
});

/** The other members that have data, or are getting them. */
const othersWithData = ({ members }: GroupRecord, member: string): MemberRecord[] =>
  Object.values(members).filter(
    ({ name, role, goal }) => name !== member && role !== 'logger' && goal.kind !== 'remove',
  );

export const rivalsOf = (record: GroupRecord, member: string): Rivals => ({
  exist: othersWithData(record, member).length > 0,
  removals: record.removals ?? 0,
});

/**
 * Whether the primary's agent may believe that it needs no lease, although the member has data by
 * now. The member must not become electable then. Only a removal can make that agent believe so
 * again, so its report counts if it knows of all removals.
 */
export function mayBeUnguarded(context: Context, member: string): boolean {
  const { primary, removals = 0 } = context.record;
  if (primary === null) return false;
  const rivals = othersWithData(context.record, primary);
  if (rivals.every(({ name }) => name !== member)) return false;
  const report = context.report(primary);
  if (report === null) return !rivals.some(({ joined }) => joined);
  return report.rivals !== undefined && (!report.rivals.exist || report.rivals.removals < removals);
}

/**
 * The rule that keeps the record's timeout in step with `election_timeout`. A lower value is
 * recorded only when all longer leases have ended, because another leading agent could not know of
 * them.
 */
export function recordTimeout(context: Context): boolean {
  const { spec, record } = context;
  const wanted = spec.electionTimeoutMs;
  const recorded = recordedTimeoutMs(record);
  if (wanted === recorded) return false;
  const lowerFor = context.heldFor(`timeout:${wanted}`, wanted < recorded);
  if (wanted < recorded && lowerFor < leaseOverMs(spec, record)) return false;
  context.change({ electionTimeoutMs: wanted });
  return true;
}
