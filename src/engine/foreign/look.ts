/** Asks the source of an adoption about its state. It changes nothing there. */
import { DatabaseError } from 'pg';
import type { Origin, OtherStandby, SourceAnswer } from '../../model/adoption.ts';
import { errnoOf } from '../../system/errors.ts';
import { formatLsn } from '../../system/lsn.ts';
import { historyFileName, parseHistory, timelineSpans } from '../../wal/history.ts';
import type { Sql } from '../sql.ts';

/**
 * A standby is a WAL sender's client that replays, unlike pg_receivewal, and has no database,
 * unlike a subscriber. Patroni keeps a copy of its dynamic configuration in the data directory.
 */
const STATE = `
select (select system_identifier::text from pg_control_system()) as system, r as "isStandby",
  case when r then coalesce((select nullif(received_tli, 0) from pg_stat_wal_receiver), (select timeline_id from pg_control_checkpoint()))
    else ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int end as timeline,
  (case when r then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end)::text as lsn,
  (select sender_host || ':' || sender_port from pg_stat_wal_receiver) as upstream,
  (select coalesce(json_agg(json_build_object('name', s.application_name, 'address', host(s.client_addr)) order by s.application_name), '[]')
     from pg_stat_replication s join pg_stat_activity a using (pid)
     where a.datid is null and s.replay_lsn is not null and not starts_with(s.application_name, $1)) as standbys,
  exists (select from pg_stat_replication where starts_with(application_name, $1) and sync_priority > 0) as "waitsForUs",
  array(select slot_name::text from pg_replication_slots where slot_type = 'logical' and not temporary order by 1) as "logicalSlots",
  pg_read_file('patroni.dynamic.json', 0, 1000000, true) as patroni,
  (select case when wal_status = 'lost' then 'lost' else 'kept' end from pg_replication_slots where slot_name = $1) as slot
from pg_is_in_recovery() r`;

interface Row extends Pick<SourceAnswer, 'isStandby' | 'upstream' | 'waitsForUs' | 'logicalSlots'> {
  system: string;
  timeline: number;
  lsn: string;
  standbys: OtherStandby[];
  patroni: string | null;
  slot: 'kept' | 'lost' | null;
}

/** Null if the server belongs to another database system. Throws the errors of SqlSession. */
export async function askSource(
  sql: Sql,
  { slot, systemIdentifier }: Origin,
): Promise<{ answer: SourceAnswer; slot: Row['slot'] } | null> {
  const {
    system,
    timeline,
    lsn,
    patroni,
    slot: kept,
    ...row
  } = (await sql.query<Row>(STATE, [slot]))[0]!;
  if (system !== systemIdentifier) return null;
  const answer: SourceAnswer = {
    ...row,
    position: { timeline, lsn },
    timelines: await forksOf(sql, timeline),
    patroni: patroni === null ? 'none' : isPaused(patroni) ? 'paused' : 'active',
  };
  return { answer, slot: kept };
}

function isPaused(configuration: string): boolean {
  try {
    return (JSON.parse(configuration) as { pause?: unknown }).pause === true;
  } catch {
    return false;
  }
}

async function forksOf(sql: Sql, timeline: number): Promise<SourceAnswer['timelines']> {
  if (timeline === 1) return [];
  const [row] = await sql.query<{ text: string | null }>(
    'select pg_read_file($1, 0, 10000000, true) as text',
    [`pg_wal/${historyFileName(timeline)}`],
  );
  return timelineSpans(parseHistory(timeline, row?.text ?? ''))
    .slice(1)
    .map((span) => ({ timeline: span.timeline, begin: formatLsn(span.begin) }));
}

/** What a failed connection or query says about the server. */
export function stateAfter(error: unknown): 'stopped' | 'busy' | 'unusable' | 'silent' {
  const code = errnoOf(error) ?? '';
  if (error instanceof DatabaseError) return code.startsWith('57P') ? 'busy' : 'unusable';
  // A server that stops removes its Unix socket.
  return code === 'ECONNREFUSED' || code === 'ENOENT' ? 'stopped' : 'silent';
}
