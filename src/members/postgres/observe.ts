/** What a running server reports about itself. One query in each round reads all of it. */
import { ABSENT_XMINS } from './slots.ts';
import { BACKENDS, COUNTERS, type Counters } from './activity.ts';
import { LIMITS } from './configuration.ts';
import { IDLE_SLOTS, USER_SLOTS } from './user-slots.ts';
import { AGES, type Ages } from './wraparound.ts';
import type { Sql } from '../../engine/sql.ts';
import { isPasswordOf, type SessionSettings } from '../../engine/accounts.ts';
import type { LogicalSlot } from '../../model/report.ts';
import type { UserSlot } from '../../model/slots.ts';
import type { Account } from '../../model/spec.ts';

export interface Observation {
  inRecovery: boolean;
  timeline: number;
  /** The write position of a primary, or the replay position of a standby. */
  lsn: string | null;
  received: string | null;
  streamingFrom: string | null;
  /** The time since the last message from the upstream, in ms. */
  heardMs: number | null;
  lagMs: number | null;
  sessions: number;
  /** Changes when the postmaster starts all its processes anew after a crash. */
  checkpointerStart?: string | null;
  /** Whether clients that are not superusers find no free connection. */
  crowded: boolean;
  /** The flush position of a primary; null on a standby. */
  flushed: string | null;
  /**
   * A process of a primary that may be waiting for a disk. One that writes WAL comes first, then one
   * that waits for the lock of the WAL. Creating a file has no wait event.
   */
  waiter: { pid: number; forWal: boolean } | null;
  /** Whether max_wal_senders is reached, so that no further replica can connect. */
  sendersUsedUp: boolean;
  systemIdentifier: string;
  /** The value of synchronous_standby_names in the running server. */
  synchronousNames: string | null;
  /** How much WAL each of pgorbit's slots retains, in bytes. */
  retained: Record<string, number>;
  followers: {
    name: string;
    replay: string | null;
    flush: string | null;
    synchronous: boolean;
    /** When the follower sent its last reply, by its own clock. */
    repliedAt?: string | null;
  }[];
  /** The slot that retains the most, also if it is not pgorbit's. */
  walHolder?: { slot: string; bytes: number } | null;
  slots: string[];
  /** From PostgreSQL 19 on, this is also `logical` while the primary has a logical slot. */
  walLevel?: string;
  logicalSlots: LogicalSlot[];
  userSlots?: UserSlot[];
  /** The slots that have been unused for half of idle_replication_slot_timeout. */
  idleSlots?: string[];
  /** The slots of absent members that hold back vacuum. */
  absentXmins?: string[];
  /** Null on a standby, and while the wraparound is far away. */
  ages?: Ages | null;
  /** The slots in synchronized_standby_slots. */
  awaitedSlots?: string[];
  /** The process IDs of the WAL senders of logical slots. */
  consumers: number[];
  /** The application_name of each WAL sender, by its process ID. */
  senders?: Record<number, string>;
  /** When the server last loaded its configuration files. Each reload changes this value. */
  loadedAt: string;
  /** When the server started, and when the last replayed transaction committed, in ISO 8601. */
  times?: { startedAt: string; replayedAt: string | null };
  /** Whether replay on a standby is paused, or is about to be. */
  replayPaused: boolean;
  /** Whether a standby does not stream, and its replay waits for a query. */
  heldUp?: boolean;
  /** The PostgreSQL release, such as `18.7`. Packages may add their own version after a space. */
  release: string;
  counters?: Counters;
}

/**
 * SQL for the newest timeline whose WAL is present on a server in recovery. pg_control names an
 * older timeline until the next restartpoint.
 */
export const NEWEST_TIMELINE = `coalesce((select max(('x' || substr(name, 1, 8))::bit(32)::int) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'),
                  (select timeline_id from pg_control_checkpoint()))`;

/**
 * The query for an Observation. See "System Administration Functions" and "The Cumulative
 * Statistics System" in PostgreSQL's manual.
 * - The timeline of a primary comes from the name of its WAL file, because pg_control_checkpoint()
 *   returns the old timeline between a promotion and the first checkpoint. pg_walfile_name() raises
 *   an error in recovery, hence the CASE.
 * - The timeline of a standby that does not stream is NEWEST_TIMELINE.
 * - Before PostgreSQL 17 there are no columns `failover` and `synced`. A copy of a slot is temporary
 *   until it is complete.
 * - pg_last_wal_receive_lsn() returns to the start of the segment with each new connection, so
 *   `received` is the greater of that position and the replay position.
 */
const FACTS = `
select r.recovery as "inRecovery",
  case when r.recovery
    then coalesce((select received_tli from pg_stat_wal_receiver where status = 'streaming'),
                  ${NEWEST_TIMELINE})
    else ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int end as timeline,
  (case when r.recovery then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end)::text as lsn,
  (case when r.recovery then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) end)::text as received,
  (select sender_host || ':' || sender_port from pg_stat_wal_receiver where status = 'streaming') as "streamingFrom",
  (select (extract(epoch from clock_timestamp() - last_msg_receipt_time) * 1000)::float8 from pg_stat_wal_receiver where status = 'streaming') as "heardMs",
  case when r.recovery then
    case when pg_last_wal_receive_lsn() <= pg_last_wal_replay_lsn() then 0
         else (extract(epoch from clock_timestamp() - pg_last_xact_replay_timestamp()) * 1000)::int8::float8 end end as "lagMs",
  a.sessions,
  extract(epoch from a.checkpointer_start)::text as "checkpointerStart",
  a.backends + current_setting('superuser_reserved_connections')::int
    + coalesce(current_setting('reserved_connections', true), '0')::int >= current_setting('max_connections')::int as crowded,
  a.walsenders >= current_setting('max_wal_senders')::int as "sendersUsedUp",
  case when not r.recovery then pg_current_wal_flush_lsn()::text end as flushed,
  case when not r.recovery then (select json_build_object('pid', pid, 'forWal', wal)
     from pg_stat_get_activity(null), coalesce(lower(wait_event) in ('walsync', 'walwrite', 'walinitsync', 'walinitwrite'), false) wal
     where wal or wait_event_type = 'IO' or (state = 'active' and wait_event is null and backend_xid is not null)
     order by wal desc, wait_event_type is distinct from 'IO', pid limit 1) end as waiter,
  current_setting('synchronous_standby_names') as "synchronousNames",
  (select system_identifier::text from pg_control_system()) as "systemIdentifier",
  (select coalesce(json_agg(json_build_object('name', application_name, 'replay', replay_lsn::text, 'flush', flush_lsn::text, 'repliedAt', reply_time,
          'synchronous', sync_state in ('sync', 'quorum')) order by application_name), '[]') from pg_stat_replication where state = 'streaming') as followers,
  (select coalesce(json_object_agg(slot_name, greatest(0, pg_wal_lsn_diff(
          case when r.recovery then coalesce(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) else pg_current_wal_lsn() end, restart_lsn)) order by slot_name), '{}')
     from pg_replication_slots where slot_name like 'pgorbit\\_%' and not temporary and restart_lsn is not null) as retained,
  (select json_build_object('slot', slot_name, 'bytes', (case when r.recovery then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end) - restart_lsn)
     from pg_get_replication_slots() where restart_lsn is not null and wal_status <> 'lost' order by restart_lsn limit 1) as "walHolder",
  (select coalesce(json_agg(slot_name order by slot_name), '[]') from pg_replication_slots where slot_type = 'physical' and slot_name like 'pgorbit\\_%' and not temporary and wal_status is distinct from 'lost') as slots,
  ${USER_SLOTS} as "userSlots",
  ${IDLE_SLOTS} as "idleSlots",
  ${ABSENT_XMINS} as "absentXmins",
  ${AGES} as ages,
  to_json(string_to_array(coalesce(current_setting('synchronized_standby_slots', true), ''), ', ')) as "awaitedSlots",
  (select coalesce(json_agg(json_build_object('name', slot_name, 'lasts',
          case when r.recovery then not temporary else coalesce((to_jsonb(s) ->> 'failover')::bool, false) end) order by slot_name), '[]')
     from pg_replication_slots s where slot_type = 'logical' and wal_status is distinct from 'lost'
       and case when r.recovery then coalesce((to_jsonb(s) ->> 'synced')::bool, false) else not temporary end) as "logicalSlots",
  array(select active_pid from pg_replication_slots where slot_type = 'logical' and active_pid is not null) as consumers,
  (select coalesce(json_object_agg(pid, application_name), '{}') from pg_stat_replication) as senders,
  coalesce(current_setting('effective_wal_level', true), current_setting('wal_level')) as "walLevel",
  pg_conf_load_time()::text as "loadedAt",
  json_build_object('startedAt', pg_postmaster_start_time(), 'replayedAt', case when r.recovery then pg_last_xact_replay_timestamp() end) as times,
  case when r.recovery then pg_get_wal_replay_pause_state() <> 'not paused' else false end as "replayPaused",
  case when r.recovery and not exists (select from pg_stat_wal_receiver where status = 'streaming')
    then exists (select from pg_stat_get_activity(null) where backend_type = 'startup'
      and (wait_event_type = 'Lock' or wait_event like 'RecoveryConflict%' or wait_event like 'Buffer%')) else false end as "heldUp",
  split_part(current_setting('server_version'), ' ', 1) as release,
  ${COUNTERS} as counters
from (select pg_is_in_recovery() as recovery) r, ${BACKENDS} a`;

const OBSERVE_MS = 2_000;
/**
 * Any role can make its own settings huge, once in each database. The server does not interrupt their
 * conversion to JSON, so questions that timed out would pile up. A row above this size is left
 * out, and `status` does not warn of its settings.
 */
const STORED_SETTINGS_BYTES = 8_192;
const SETTING_CHARACTERS = 1_000;

/** @throws the errors of SqlSession, also if the server does not answer within two seconds */
export async function observe(sql: Sql): Promise<Observation> {
  const rows = await sql.query<Observation>(FACTS, [], { timeoutMs: OBSERVE_MS, name: 'observe' });
  const row = rows[0];
  if (row === undefined) throw new Error('the query of facts returned no row');
  return row;
}

/** The settings of a running server that somebody other than pgorbit may have changed. */
export interface InForce {
  /** Settings whose new value takes effect after a restart only. */
  pendingRestart: string[];
  /** The values that the settings in `pendingRestart` currently have. */
  former: Record<string, string>;
  /** Settings whose value comes from a file other than pgorbit.conf. */
  foreign: ForeignSetting[];
  /**
   * Lines in the configuration files that PostgreSQL can't read. Until they are corrected, the
   * server does not apply changes of these files, and can't be started again.
   */
  errors: { file: string; line: number; error: string }[];
  /** Lines of pg_hba.conf and pg_ident.conf that PostgreSQL can't use. */
  ruleErrors: { key: 'pg_hba' | 'pg_ident'; rule: string; error: string }[];
  /**
   * Settings that must not be lower on a standby than on its primary. They change only when the
   * server is started.
   */
  limits: Record<string, number>;
  /** The settings made by ALTER ROLE and ALTER DATABASE. Determined on a primary only. */
  sessionSettings: SessionSettings[];
  /**
   * Whether new sessions are read-only, unless the session, its role or its database has another
   * setting.
   */
  readOnly: boolean;
  /** Whether pgorbit has the superuser's password. Determined on a primary only. */
  passwordKnown: boolean;
  /** Where pg_cron keeps its jobs, if it is loaded and that database exists. */
  cronDatabase?: string | null;
}

export interface ForeignSetting {
  name: string;
  value: string;
  /** An absolute path. */
  file: string;
  line: number;
}

/**
 * The query for InForce. `readOnly` comes from ALTER ROLE ALL or else from the configuration files,
 * because the agent's own session sets default_transaction_read_only. pg_file_settings reports the same
 * error for a new value that needs a restart and for one that can't be read. Only the former makes
 * the setting pending, and `files` has to be read first for that. A row without a file describes a
 * setting that was removed from the files and keeps its value until the restart. pg_settings does
 * not name the file of a setting that the agent's session overrides, such as statement_timeout, and
 * omits settings of libraries that are not loaded. For these, `foreign` has the line of
 * postgresql.auto.conf.
 */
const IN_FORCE = `
with files as materialized (select * from pg_file_settings),
  force as materialized (select * from pg_settings where (select count(*) from files) >= 0)
select
  (select coalesce(json_agg(name order by name), '[]') from force where pending_restart) as "pendingRestart",
  (select coalesce(json_object_agg(name, current_setting(name)), '{}') from force where pending_restart) as former,
  (select coalesce(json_agg(json_build_object('name', name, 'value', setting, 'file', sourcefile, 'line', sourceline) order by name), '[]') from (
     select name, current_setting(name) as setting, sourcefile, sourceline from force where source = 'configuration file' and sourcefile not like '%/pgorbit.conf' and sourcefile not like '%/pgorbit-address.conf'
     union all select name, setting, sourcefile, sourceline from files where applied and sourcefile like '%/postgresql.auto.conf'
       and not exists (select from force where lower(force.name) = lower(files.name) and source not in ('global', 'database', 'user', 'database user', 'client', 'session'))) elsewhere) as foreign,
  (select coalesce(json_agg(json_build_object('file', sourcefile, 'line', sourceline, 'error', concat_ws(': ', name, error)) order by sourcefile, sourceline), '[]')
     from files where error is not null and sourcefile is not null and not exists (select from force where force.name = lower(files.name) and pending_restart)) as errors,
  (select coalesce(json_agg(json_build_object('key', key, 'rule', split_part(pg_read_file(current_setting(file)), E'\\n', line), 'error', error)), '[]') from (
     select 'pg_hba' as key, 'hba_file' as file, line_number as line, error from pg_hba_file_rules where error is not null
     union all select 'pg_ident', 'ident_file', line_number, error from pg_ident_file_mappings where error is not null) wrong) as "ruleErrors",
  (select json_object_agg(name, setting::int) from force where name in (${LIMITS.map(([name]) => `'${name}'`).join(', ')})) as limits,
  case when pg_is_in_recovery() then '[]' else
    (select coalesce(json_agg(json_build_object('role', a.rolname, 'database', d.datname, 'settings', array(select left(one, ${SETTING_CHARACTERS}) from unnest(s.setconfig) one)) order by a.rolname, d.datname), '[]')
     from pg_db_role_setting s left join pg_roles a on a.oid = s.setrole left join pg_database d on d.oid = s.setdatabase
     where pg_column_size(s.setconfig) <= ${STORED_SETTINGS_BYTES} or (s.setrole = 0 and s.setdatabase = 0)) end as "sessionSettings",
  coalesce(
    (select split_part(one, '=', 2) from pg_db_role_setting, unnest(setconfig) one where setrole = 0 and setdatabase = 0 and one like 'default\\_transaction\\_read\\_only=%' limit 1),
    (select setting from files where lower(name) = 'default_transaction_read_only' and applied order by seqno desc limit 1),
    'off') ~* '^(on|t|tr|tru|true|y|ye|yes|1)$' as "readOnly",
  (select datname from force join pg_database on datname = setting where name = 'cron.database_name' and datallowconn) as "cronDatabase",
  case when pg_is_in_recovery() then null else coalesce((select rolpassword from pg_authid where rolname = $1), '') end as verifier`;

/**
 * Reads all settings and the configuration files. This takes about 3 ms, so it should not be called
 * often.
 */
export async function settingsInForce(sql: Sql, superuser: Account): Promise<InForce> {
  const rows = await sql.query<Omit<InForce, 'passwordKnown'> & { verifier: string | null }>(
    IN_FORCE,
    [superuser.user],
    { timeoutMs: OBSERVE_MS },
  );
  if (rows[0] === undefined) throw new Error('the query of settings returned no row');
  const { verifier, ...row } = rows[0];
  return { ...row, passwordKnown: verifier === null || isPasswordOf(superuser, verifier) };
}
