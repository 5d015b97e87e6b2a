/** Reads the users' replication slots on a member, and finds their problems. */
import type { Goal } from '../../model/record.ts';
import type { MemberProblem } from '../../model/report.ts';
import { isUnusedLogical, type UserSlot } from '../../model/slots.ts';

/** `pgorbit backup archive` names its slots after the repository, and a base backup at random. */
const OF_USERS = "slot_name !~ '^(pgorbit_|(backup|copy)_[0-9a-f]{12}$)' or slot_type = 'logical'";

/**
 * SQL for the list of UserSlot, in a query that has `r.recovery`. Columns that only later versions
 * have are read through to_jsonb().
 */
export const USER_SLOTS = `(select coalesce(json_agg(json_build_object(
     'name', slot_name, 'type', slot_type, 'database', database, 'temporary', temporary,
     'active', active and not copy, 'isCopy', copy, 'lost', lost,
     'failover', coalesce((to_jsonb(s) ->> 'failover')::bool, false),
     'lagBytes', case when not lost then own - least(own, coalesce(confirmed_flush_lsn, restart_lsn)) end,
     'retainedBytes', case when not lost then own - least(own, restart_lsn) end,
     'safeBytes', safe_wal_size, 'catalogXmin', catalog_xmin::text,
     'xminAge', case when not lost then greatest(age(s.xmin), age(catalog_xmin)) end) order by slot_name), '[]')
   from pg_replication_slots s, lateral (select
     case when r.recovery then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end as own,
     r.recovery and coalesce((to_jsonb(s) ->> 'synced')::bool, false) as copy,
     wal_status is not distinct from 'lost' as lost) facts
   where ${OF_USERS})`;

/** PostgreSQL 18 can invalidate slots that are not used. */
export const IDLE_SLOTS = `(select coalesce(json_agg(slot_name), '[]') from pg_replication_slots s
   where now() - (to_jsonb(s) ->> 'inactive_since')::timestamptz
     > nullif(current_setting('idle_replication_slot_timeout', true), '0')::interval / 2)`;

type Finding = Omit<MemberProblem, 'since'>;

/** The shares of its limit at which a warning about a slot begins and ends. */
const AT_RISK = { from: 0.5, until: 0.4 };

function usedShare({ retainedBytes, safeBytes }: UserSlot): number {
  if (retainedBytes === null || safeBytes === null) return 0;
  return safeBytes <= 0 ? 1 : retainedBytes / (retainedBytes + safeBytes);
}

/** A slot that a standby has from its time as the primary, where no consumer can use it. */
export const isLeftOver = ({ failover, isCopy }: UserSlot, inRecovery: boolean): boolean =>
  inRecovery && failover && !isCopy;

/**
 * The left-over slots that the present primary has taken over. They are dropped even if it has
 * dropped its own since, or they would come back with this member's next promotion. Pure.
 */
export const supersededSlots = (
  seen: { inRecovery: boolean; userSlots?: UserSlot[] } | null,
  { goal, inheritedSlots = [] }: { goal: Goal; inheritedSlots?: string[] },
): string[] =>
  (goal.kind === 'follow' ? (seen?.userSlots ?? []) : []).flatMap((slot) =>
    isLeftOver(slot, seen!.inRecovery) && inheritedSlots.includes(slot.name) ? slot.name : [],
  );

/**
 * Copies are left out: they share the fate of their originals. Pure.
 * @param before the problems of the last round
 */
export function slotProblems(
  seen: { inRecovery: boolean; userSlots?: UserSlot[]; idleSlots?: string[] },
  before: readonly Finding[],
): Finding[] {
  return (seen.userSlots ?? []).flatMap((one): Finding[] => {
    const { name: slot } = one;
    const drop = `\`select pg_drop_replication_slot('${slot}')\` on this member`;
    if (one.isCopy) return [];
    if (one.lost) {
      const message = `the replication slot ${slot} is lost: PostgreSQL has invalidated it, and its consumer can't continue`;
      const hint = `run ${drop}, and set up the consumer again with a new copy of the data`;
      return [{ code: 'slot-lost', level: 'warning', slot, message, hint }];
    }
    if (isLeftOver(one, seen.inRecovery)) {
      const message = `it still has the logical slot ${slot} from its time as the primary, which holds back WAL and vacuum`;
      const hint = `pgorbit drops it once the primary has that slot; otherwise switch back to this member to use it, or run ${drop}`;
      return [{ code: 'slot-left-over', level: 'info', slot, message, hint }];
    }
    const wasAtRisk = before.some((found) => found.code === 'slot-at-risk' && found.slot === slot);
    const isBehind = usedShare(one) >= (wasAtRisk ? AT_RISK.until : AT_RISK.from);
    if (!isBehind && seen.idleSlots?.includes(slot) !== true) {
      if (!seen.inRecovery || !isUnusedLogical(one)) return [];
      const message = `no consumer is connected to its logical slot ${slot}, which holds back vacuum on the primary; a slot that is created there meanwhile may not survive a failover`;
      const hint = `unless a consumer reads it from this member, run ${drop}`;
      return [{ code: 'slot-left-over', level: 'info', slot, message, hint }];
    }
    const limit = isBehind ? 'max_slot_wal_keep_size' : 'idle_replication_slot_timeout';
    const message = `the replication slot ${slot} is approaching ${limit}, at which it will be lost`;
    const hint = `get its consumer going, or raise the limit with \`pgorbit set ${limit}=VALUE\`; if nobody needs the slot, run ${drop}`;
    return [{ code: 'slot-at-risk', level: 'info', slot, message, hint }];
  });
}
