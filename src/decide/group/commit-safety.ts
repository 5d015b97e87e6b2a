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

export function keepsCommits(
  { planned, acceptLoss }: Promotion,
  spec: GroupSpec,
  { voters, voterChange }: GroupRecord,
  seen: DecisionInput['seen'],
): boolean {
  const hasQuorum = voters.length > 1 && (voterChange?.to.length ?? 2) > 1;
  const isSafe = (traitsOf(spec).readsLeftWal || hasQuorum) && !isWeakened(seen);
  return !acceptLoss && (planned || isSafe);
}
