/** The decision about a datanode that has been removed from the manifest. Pure. */
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { Seen } from './context.ts';
import type { Machines } from './lost-machines.ts';

/** Returns the group's next record, or null when all its members have been deleted. */
export function leaveCluster(
  record: GroupRecord,
  seen: Readonly<Record<string, Seen>>,
  machines: Machines = () => 'present',
): GroupRecord | null {
  const left = Object.values(record.members)
    .filter(({ host }) => machines(host) === 'present')
    .filter(({ name, goal }) => goal.kind !== 'remove' || seen[name]?.report.state !== 'removed')
    .map((member): [string, MemberRecord] => [
      member.name,
      { ...member, goal: { kind: 'remove' } },
    ]);
  if (left.length === 0) return null;
  return {
    ...record,
    primary: null,
    promotion: null,
    operation: null,
    members: Object.fromEntries(left),
  };
}
