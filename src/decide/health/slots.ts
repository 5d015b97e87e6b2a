/** Says how the users' replication slots fare. Pure. */
import { reason, type Reason } from '../../model/health.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { isUnusedLogical, type SlotStatus } from '../../model/slots.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { slotName } from '../group/goals.ts';

/** The slots of all members that answer, those of the primary first. */
export function slotsOf(
  spec: GroupSpec,
  record: GroupRecord,
  reportOf: (member: string) => MemberReport | null,
): SlotStatus[] {
  const members = Object.values(record.members);
  const successors = members.flatMap(({ name, role, joined }) =>
    role === 'replica' && joined && spec.members[name]?.promote !== false ? name : [],
  );
  const hasCopy = (member: string, slot: string): boolean =>
    reportOf(member)?.userSlots?.some(
      ({ name, isCopy, temporary, lost }) => name === slot && isCopy && !temporary && !lost,
    ) === true;
  // A standby's own slot can move the primary's horizon backwards, by hot_standby_feedback. A new
  // slot begins at that horizon, while older sessions still remove rows by the later one, and that
  // invalidates its copies.
  const borrowedHorizons = members.flatMap(({ name }) =>
    reportOf(name)?.inRecovery === true
      ? (reportOf(name)?.userSlots ?? []).filter(isUnusedLogical)
      : [],
  );
  const slots = members.flatMap(({ name: member }) => {
    const report = reportOf(member);
    const isPrimary = member === record.primary && report?.inRecovery === false;
    const absent = members.flatMap(({ name }) =>
      report?.awaitedSlots?.includes(slotName(name)) &&
      !report.followers.some((follower) => follower.name === name)
        ? name
        : [],
    );
    return (report?.userSlots ?? []).map((slot): SlotStatus => {
      const isCopied = isPrimary && slot.failover && !slot.lost;
      const isExposed = borrowedHorizons.some(
        ({ name, catalogXmin }) => name !== slot.name && catalogXmin === slot.catalogXmin,
      );
      const copies =
        isCopied && !isExposed ? successors.filter((name) => hasCopy(name, slot.name)) : [];
      const movesWithImage = traitsOf(spec).movesImage && !slot.temporary && !slot.lost;
      const survivesFailover = isPrimary ? movesWithImage || copies.length > 0 : null;
      return { member, ...slot, survivesFailover, copies, waitsFor: isCopied ? absent : [] };
    });
  });
  const rank = ({ member }: SlotStatus): number => Number(member !== record.primary);
  return slots.sort((a, b) => rank(a) - rank(b));
}

export const waitingConsumers = (slots: readonly SlotStatus[]): Reason[] =>
  slots.flatMap(({ name, waitsFor }) =>
    waitsFor.length === 0 ? [] : reason('consumer-waits', name, { members: waitsFor.join(', ') }),
  );
