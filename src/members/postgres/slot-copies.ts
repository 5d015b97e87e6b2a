/** Helps a standby to get complete copies of its upstream's logical slots. */
import { formatBytes } from '../../common/units.ts';
import type { Member } from './member.ts';
import { dropSlot } from './slots.ts';
import { isLeftOver } from './user-slots.ts';

interface UpstreamSlot {
  name: string;
  database: string;
  /** Whether its consumer is connected to a primary, and has confirmed all WAL. */
  isIdle: boolean;
}

const UPSTREAM_SLOTS = `
select slot_name as name, database,
  case when pg_is_in_recovery() then false
    else active and coalesce(confirmed_flush_lsn >= pg_current_wal_flush_lsn(), false) end as "isIdle"
from pg_replication_slots
where failover and not temporary and wal_status <> 'lost' and (synced or not pg_is_in_recovery())`;

/**
 * - A former primary's own slot keeps PostgreSQL from copying the slot of that name. It is dropped
 *   once the upstream has that slot, and not before, because it may be the only one.
 *   The step `sync-slots` drops those that the new primary has had from the beginning.
 * - A new copy is complete when the consumer has passed a later record of the running transactions,
 *   which an idle primary does not write by itself.
 */
export async function tendSlotCopies(member: Member): Promise<void> {
  const { observation, orders } = member;
  if (orders.goal.kind !== 'follow' || observation?.streamingFrom == null) return;
  const slots = observation.userSlots ?? [];
  const leftOver = slots.filter((slot) => isLeftOver(slot, observation.inRecovery));
  const incomplete = slots.filter(({ isCopy, temporary }) => isCopy && temporary);
  // A logger, which answers no SQL, is the only upstream at which a member makes its own slot.
  if (leftOver.length + incomplete.length === 0 || orders.goal.makesSlot === true) return;
  const upstream = member.connections.to(orders.goal.upstream);
  try {
    const theirs = await upstream.query<UpstreamSlot>(UPSTREAM_SLOTS);
    for (const { name, database, lagBytes } of leftOver) {
      if (!theirs.some((one) => one.name === name && one.database === database)) continue;
      // A promotion may have begun meanwhile.
      if (member.orders.goal.kind !== 'follow' || member.orders.term !== orders.term) return;
      await dropSlot(member.sql(), name);
      if (orders.inheritedSlots?.includes(name) === false)
        member.tell({
          level: 'warning',
          kind: 'slot-lost',
          message: `${member.place.member}: dropped its former slot ${name}, which was ${formatBytes(lagBytes ?? 0)} behind, because the primary has a new slot of that name; the new one lacks the changes from before its creation, so its consumer needs a new copy of the data`,
        });
    }
    if (theirs.some(({ name, isIdle }) => isIdle && incomplete.some((one) => one.name === name)))
      await upstream.query('select pg_log_standby_snapshot()');
  } finally {
    await upstream.close();
  }
}
