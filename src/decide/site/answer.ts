/** The state that a site reports to the other site, computed from its records and reports. */
import { FRESH_MS, type Seen } from '../group/context.ts';
import { newestTimeline } from '../group/timelines.ts';
import type { GroupRecord, WalPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { SiteGroup } from '../../model/site.ts';

type Reports = Readonly<Record<string, Seen>>;

/**
 * The report of the group's leader, or null if it is too old or about an earlier incarnation of its
 * data.
 */
export function leaderReport(record: GroupRecord, seen: Reports, now: number): MemberReport | null {
  const leader = record.primary === null ? undefined : record.members[record.primary];
  const found = leader === undefined ? undefined : seen[leader.name];
  if (leader === undefined || found === undefined || now - found.at > FRESH_MS) return null;
  return found.report.incarnation === leader.incarnation ? found.report : null;
}

/** The WAL position of a member whose server is running. */
export function positionIn(report: MemberReport | null): WalPosition | null {
  const lsn = report?.received ?? report?.lsn ?? null;
  return report?.ready !== true || report.timeline === null || lsn === null
    ? null
    : { timeline: report.timeline, lsn };
}

export function groupAnswer(record: GroupRecord, seen: Reports, now: number): SiteGroup {
  const report = leaderReport(record, seen, now);
  const leader = record.primary === null ? undefined : record.members[record.primary];
  const slots = (report?.logicalSlots ?? []).flatMap(({ name, lasts }) => (lasts ? name : []));
  return {
    systemIdentifier: record.systemIdentifier,
    leader:
      leader === undefined
        ? null
        : { member: leader.name, address: leader.address, port: leader.port },
    writable:
      record.standbySite !== true &&
      record.promotion === null &&
      report?.ready === true &&
      report.inRecovery === false,
    streaming: record.standbySite === true && report?.streamingFrom != null,
    position: positionIn(report),
    timelines: record.timelines,
    newest: newestTimeline(record, seen),
    ...(record.lastLoss && { lossyTimeline: record.lastLoss.timeline }),
    ...(slots.length > 0 && { slots }),
  };
}
