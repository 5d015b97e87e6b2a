/** The part of a member's orders that follows from its group's record. Pure. */
import { acceptsLoss } from '../../decide/group/switchover-losses.ts';
import { commitsAwaitReplica, upgradeToFollow } from '../../decide/group/upgrade-followers.ts';
import { holderOf } from '../../decide/group/ceph.ts';
import type { CephOrders, Orders } from '../../members/orders.ts';
import { pauseOf } from '../../members/paused.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { GroupSpec, VolumeSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import { purposeOf } from '../../model/upgrade.ts';

export const ordersInRecord = (
  record: GroupRecord,
  member: MemberRecord,
  home: string,
): Partial<Orders> & Pick<Orders, 'term' | 'record'> => ({
  term: record.term,
  record: member,
  pause: pauseOf(record, member.name),
  upgrade: upgradeToFollow(record, member),
  ...(record.restore?.member === member.name && {
    restore: {
      wanted: record.restore,
      home,
      isPrimary: record.primary === member.name,
    },
  }),
  ...(record.upgraded?.unfinished && { unfinishedUpgrade: record.upgraded.number }),
  ...(record.upgraded && !record.upgraded.unfinished && { wasUpgraded: true }),
  ...(commitsAwaitReplica(record) && { awaitsReplica: true }),
  ...(record.restore && purposeOf(record.restore.source) === 'rollback' && { isRollingBack: true }),
  ...(record.operation?.kind === 'switchover' && { successor: record.operation.to }),
  ...(record.operation?.kind === 'switchover' &&
    !acceptsLoss(record.operation) && { refusesLoss: true }),
  ...(record.operation?.kind === 'switchover' &&
    record.operation.awaitsTransactions && { awaitsTransactions: true }),
});

export const cephOrders = (
  { ceph: pool, size }: Pick<Extract<VolumeSpec, { kind: 'ceph' }>, 'ceph' | 'size'>,
  record: GroupRecord,
  member: string,
): CephOrders => ({
  pool,
  size,
  isHolder: holderOf(record) === member,
  ...(record.standbySite && record.primary === member && { leads: true }),
  writers: (record.writers ?? []).map(({ address }) => address),
  snapshots: Object.values(record.members).flatMap(({ snapshot }) => snapshot ?? []),
});

/** Whether the followers of a stopped cluster can expect a last checkpoint, and need it. */
export function stopsItsPrimary(
  spec: GroupSpec,
  { primary, members, standbySite }: GroupRecord,
  status: StatusDocument | null,
): boolean {
  const agent = status?.agents.find(({ host }) => host === members[primary ?? '']?.host);
  return (
    !traitsOf(spec).onVolume && !standbySite && agent !== undefined && agent.state !== 'unreachable'
  );
}
