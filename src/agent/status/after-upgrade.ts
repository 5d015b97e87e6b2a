/** The part of the status that is about the work after a major upgrade. Pure. */
import type { GroupStatus } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';

export function upgradeStatus(
  record: GroupRecord | null,
  primary: MemberReport | null,
): Pick<GroupStatus, 'upgrade'> {
  if (record?.upgraded === undefined) return {};
  const { unfinished = false, number, left = [] } = record.upgraded;
  const own = primary?.upgrade?.number === number ? primary.upgrade : undefined;
  return {
    upgrade: { unfinished, doing: unfinished ? (own?.doing ?? 'wait for the primary') : '', left },
  };
}
