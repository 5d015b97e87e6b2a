/** The state of a group for the decision about its site, from the group's record and reports. */
import type { Seen } from '../group/context.ts';
import { refusalOf } from '../group/switchover-losses.ts';
import type { MemberReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import type { GroupRecord } from '../../model/record.ts';
import { leaderReport, positionIn } from './answer.ts';
import type { GroupFacts } from './decide.ts';

export function factsOf(
  record: GroupRecord | undefined,
  seen: Readonly<Record<string, Seen>>,
  now: number,
): GroupFacts {
  const report = record === undefined ? null : leaderReport(record, seen, now);
  const leader = record?.primary == null ? undefined : record.members[record.primary];
  const unknown: GroupFacts = { state: 'unknown', end: null, position: positionIn(report) };
  if (
    record === undefined ||
    report === null ||
    leader === undefined ||
    record.promotion !== null ||
    report.goalTerm !== record.term
  )
    return unknown;
  if (report.pid === null) {
    // `cleanStop` and `stoppedAt` may still be null: the agent reads them shortly after the exit.
    if (report.cleanStop === false) return { ...unknown, state: 'failed' };
    const stopped =
      leader.goal.kind === 'stop' &&
      report.reached === 'stop' &&
      report.cleanStop === true &&
      report.stoppedAt !== null;
    return stopped ? { ...unknown, state: 'stopped', end: report.stoppedAt } : unknown;
  }
  if (!report.ready || report.inRecovery !== false) return unknown;
  return {
    ...unknown,
    state:
      leader.goal.kind === 'checkpoint' && report.reached === 'checkpoint'
        ? 'checkpointed'
        : 'ready',
  };
}

/**
 * What the primary has found in the steps of a hand-over.
 * @param copied the logical slots of which the other site has a complete copy
 */
export function lossOf(
  spec: GroupSpec,
  primary: MemberReport | undefined,
  copied: readonly string[] = [],
): Pick<GroupFacts, 'loss'> {
  if (primary?.reached !== 'checkpoint' && primary?.reached !== 'stop') return {};
  const { unlogged = [], logicalSlots = [], lateLosses } = primary;
  const slots = [...logicalSlots.map(({ name }) => name), ...(lateLosses?.slots ?? [])];
  const losses = {
    unlogged_tables: [...unlogged, ...(lateLosses?.unlogged ?? [])],
    logical_slots: slots.filter((name) => !copied.includes(name)),
  };
  const refusal = refusalOf(spec, losses, 'site switchover');
  return refusal === null ? {} : { loss: `${refusal.message} (${refusal.hint})` };
}
