/** Says whether a promotion keeps every acknowledged commit. Pure. */
import type { GroupRecord, Promotion } from '../../model/record.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { DecisionInput } from './context.ts';

/** Whether a setting lets commits be acknowledged before they are safe. */
export const isWeakened = (seen: DecisionInput['seen']): boolean =>
  Object.values(seen).some(({ report }) =>
    report.problems.some(({ code }) => code === 'commits-weakened' || code === 'setting-harmful'),
  );

type Voters = Pick<GroupRecord, 'voters' | 'voterChange'>;

/** Whether every commit needs another voter. */
export const hasQuorum = ({ voters, voterChange }: Voters): boolean =>
  voters.length > 1 && (voterChange === null || voterChange.to.length > 1);

/** Whether an acknowledged commit may be only on a disk that no successor can read. */
export const commitsAlone = (spec: GroupSpec, record: Voters): boolean =>
  !traitsOf(spec).readsLeftWal && !hasQuorum(record);

/** Whether the new primary may lack WAL that a predecessor has flushed and acknowledged. */
export const leavesWal = (
  { planned, acceptLoss, hasAllWal }: Promotion,
  spec: GroupSpec,
  record: Voters,
): boolean => acceptLoss || (!planned && hasAllWal !== true && commitsAlone(spec, record));

export const keepsCommits = (
  promotion: Promotion,
  spec: GroupSpec,
  record: Voters,
  seen: DecisionInput['seen'],
): boolean => !leavesWal(promotion, spec, record) && (promotion.planned || !isWeakened(seen));
