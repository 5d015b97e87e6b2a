/** The parts of the status that are about a restore in place. Pure. */
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';

export function restoreStatus(
  record: GroupRecord | null,
  reportOf: (member: string) => MemberReport | null,
): Partial<Pick<GroupStatus, 'restore' | 'operation'>> {
  if (record?.restore === undefined) return {};
  const { id, member, step } = record.restore;
  const report = reportOf(member);
  const own = report?.restore?.id === id ? report.restore : undefined;
  const [doing, detail] = {
    prepare: [own?.doing ?? `wait for the agent of ${member}`, own?.detail ?? ''],
    stop: ['stop the primary, and archive its last WAL', ''],
    switch: [`switch to the restored data of ${member}`, report?.error?.message ?? ''],
  }[step] as [string, string];
  const prepared = record.restore.prepared ?? own?.prepared ?? null;
  return {
    restore: { id, member, step, doing, detail, prepared },
    ...(record.operation === null && {
      operation: `restore in place: ${doing}${detail === '' ? '' : ` (${detail})`}`,
    }),
  };
}

/** Why a restore keeps the group from accepting writes; null if it does not. */
export function restoreReason({
  restore,
  restores,
  primary,
  promotion,
}: GroupRecord): string | null {
  if (restore !== undefined && restore.step !== 'prepare')
    return 'a restore is switching to the restored data';
  return restores !== undefined && primary === null && promotion === null
    ? 'a restore was not completed: run `pgorbit restore --in-place` again, or `pgorbit restore --undo`'
    : null;
}

export function keptDataOf(
  { replaced }: MemberRecord,
  report: MemberReport | null,
): Pick<MemberStatus, 'keptData'> {
  if (replaced === undefined) return {};
  return {
    keptData: replaced.map(({ number, since, ofPrimary = false, discarded = false }) => ({
      number,
      path: report?.keptData?.find((one) => one.number === number)?.path ?? null,
      since,
      ofPrimary,
      discarded,
    })),
  };
}
