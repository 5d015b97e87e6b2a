/** What the members' reports say about load and lag. Pure. */
import { FRESH_MS, type Seen } from '../../decide/group/context.ts';
import { HEARD_MS } from '../../decide/group/promotion.ts';
import type { MemberMeasures, Stream } from '../../model/live.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { parseLsn } from '../../system/lsn.ts';

type ReportOf = (member: string) => MemberReport | null | undefined;

/** By member. One that has not reported recently has no entry. */
export function measuresOf(
  record: GroupRecord,
  seen: Readonly<Record<string, Seen>>,
  now: number,
): Record<string, MemberMeasures> {
  const reportOf: ReportOf = (name) =>
    now - (seen[name]?.at ?? -Infinity) <= FRESH_MS ? seen[name]?.report : undefined;
  const all: Record<string, MemberMeasures> = {};
  for (const member of Object.values(record.members)) {
    const report = reportOf(member.name);
    if (report == null) continue;
    const { rates, backends = null, maxConnections = null, since = null } = report.activity ?? {};
    all[member.name] = {
      writes: report.inRecovery === false ? (rates?.writes ?? null) : null,
      reads: rates?.reads ?? null,
      wal: rates?.wal ?? null,
      sessions: report.sessions,
      backends,
      maxConnections,
      lagMs: lagOf(member, report, reportOf),
      since,
      stream: streamOf(member, report, reportOf),
    };
  }
  return all;
}

function streamOf(
  { name, role, goal }: MemberRecord,
  report: MemberReport,
  reportOf: ReportOf,
): Stream | null {
  if (goal.kind !== 'follow' || goal.upstream.site !== undefined || report.streamingFrom === null)
    return null;
  const upstream = reportOf(goal.upstream.member);
  const follower = upstream?.followers.find((one) => one.name === name);
  if (upstream == null || follower === undefined) return null;
  const end = upstream.received ?? upstream.lsn;
  // PostgreSQL keeps the last delays for a while when nothing is written, and a logger's for ever.
  const isIdle =
    upstream.activity?.rates?.wal === 0 &&
    follower.flush === end &&
    (role === 'logger' || follower.replay === end);
  return {
    upstream: end,
    sent: follower.flush,
    written: follower.flush,
    writeMs: null,
    flushMs: null,
    replayMs: null,
    ...(!isIdle && upstream.activity?.senders?.[name]),
    flushed: follower.flush,
    replayed: follower.replay,
  };
}

/**
 * The lag in the status and in the plots. The member's own figure comes last: it is the age of the last
 * replayed commit, and so includes the idle time before a write.
 */
export function lagOf(
  member: MemberRecord,
  report: MemberReport,
  reportOf: ReportOf,
): number | null {
  // A standby without WAL has replayed all that it has, however far behind it is.
  if (report.streamingFrom === null) return null;
  const stream = streamOf(member, report, reportOf);
  if (stream === null) return report.lagMs;
  const isLogger = member.role === 'logger';
  const reached = isLogger ? stream.flushed : stream.replayed;
  const isBehind =
    stream.upstream !== null && reached !== null && parseLsn(reached) < parseLsn(stream.upstream);
  const lag = (isLogger ? stream.flushMs : stream.replayMs) ?? (isBehind ? report.lagMs : 0);
  // The upstream measures when the member answers, so its figure stands still during a silence.
  const silence = report.heardMs ?? 0;
  return isBehind && silence >= HEARD_MS ? Math.max(lag ?? 0, silence) : lag;
}
