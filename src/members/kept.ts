/** Reports data that are kept because they may have commits that the group has lost. */
import type { MemberRecord } from '../model/record.ts';
import type { MemberProblem } from '../model/report.ts';
import type { MemberBase } from './base.ts';

/**
 * The problem lasts until a person deletes or moves the data.
 * @param before the last result
 */
export async function keptProblems(
  { place, storage }: Pick<MemberBase, 'place' | 'storage'>,
  kept: NonNullable<MemberRecord['kept']>,
  before: readonly MemberProblem[],
): Promise<MemberProblem[]> {
  const folders = await storage.kept();
  if (folders.length === 0) return [];
  return [
    {
      code: 'wal-lost',
      level: kept.loss === 'likely' ? 'warning' : 'info',
      message: kept.message,
      hint: `the member's former data are in ${folders.join(' and ')} on ${place.host}: recover from a copy of them what you need, as in docs/troubleshooting.md#reading-kept-data, then delete them`,
      since: before[0]?.since ?? new Date().toISOString(),
    },
  ];
}
