/** Says what a member waits for that runs, but does not stream. Pure. */
import { orStartAfresh } from '../../model/repair.ts';
import { lsnNumber } from '../group/context.ts';
import { copyRefusal, evidenceAgainst, type GroupView } from '../group/repair.ts';

const MB = 1024 * 1024;

/** In words; null if the member's report says no more than its error. */
export function waitOf(group: GroupView, name: string): string | null {
  const report = group.reportOf(name);
  if (report?.pid == null) return null;
  if (report.disk?.full === true)
    return `it keeps its data, and waits for space on its disk; free some, ${orStartAfresh(name)}`;
  if (report.server?.replayPaused === true)
    return 'it keeps its data, and connects when its replay is resumed';
  const evidence = evidenceAgainst(group, name);
  const refusal = evidence === null ? null : copyRefusal(group, name);
  if (refusal !== null) return `${evidence}; ${refusal.message}: ${refusal.hint}`;
  if (report.error !== null || report.state !== 'catching-up' || report.inRecovery !== true)
    return null;
  const backlog = lsnNumber(report.received) - lsnNumber(report.lsn);
  // After a restart, PostgreSQL does not know how much WAL it has.
  return backlog >= MB
    ? `it keeps its data, and connects when it has replayed another ${Math.round(backlog / MB)} MB of WAL`
    : `it connects when it has replayed its WAL, and is at ${report.lsn}`;
}
