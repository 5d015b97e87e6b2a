/**
 * The settings that pgorbit gives to every member, and those that it refuses in a manifest. See the
 * chapter "Server Configuration" in PostgreSQL's manual.
 */
import type { DriverName, LogFormat } from '../model/spec.ts';
import { KEEPALIVE } from '../system/tcp.ts';

/** The settings of every member unless the manifest overrides them. */
export function DEFAULT_SETTINGS(major: number): Record<string, string> {
  return {
    // Sufficient for standbys. `logical` needs more WAL for every update of a key, so it is left to
    // users who need logical replication.
    wal_level: 'replica',
    hot_standby: 'on',
    // Torn pages are repaired from WAL. Copy-on-write file systems do not guarantee that a page of
    // 8 kB is written as a whole either.
    full_page_writes: 'on',
    // These are PostgreSQL's defaults. They are set explicitly to override postgresql.conf.
    fsync: 'on',
    zero_damaged_pages: 'off',
    ignore_invalid_pages: 'off',
    recovery_min_apply_delay: '0',
    restart_after_crash: 'on',
    // Each member keeps its own files of a tablespace in pg_tblspc (tablespaces.ts).
    allow_in_place_tablespaces: 'on',
    // ALTER SYSTEM would override pgorbit.conf, and change only one member. This setting exists
    // since PostgreSQL 17.
    ...(major >= 17 ? { allow_alter_system: 'off' } : {}),
    // The default since PostgreSQL 19. A standby is given at least the value of its primary. The
    // setting must stay in the file after a promotion, because removing it would need a restart.
    ...(major >= 19 ? { max_locks_per_transaction: '128' } : {}),
    // Enough for replicas, clones, loggers and the user's own tools. Increasing these settings
    // requires a restart.
    max_wal_senders: '16',
    max_replication_slots: '16',
    // A replica that is cloned again starts shortly after its clone was made, and needs the WAL
    // written in between.
    wal_keep_size: '128MB',
    // The slot of a dead replica must not fill the volume. The replica is reinitialized instead.
    max_slot_wal_keep_size: '4GB',
    // With the default of 5 s, every promotion and every change of the upstream server would take
    // that long.
    wal_retrieve_retry_interval: '100ms',
    // A silence of 3 s must end no connection. TCP's retransmissions can make it last twice as long,
    // and an idle receiver asks for a reply only after half of its timeout. Agents notice a silence
    // earlier (members/postgres/silent-streams.ts). A primary does not get this value, which would
    // bind its subscriptions. The sender's timeout is set for each connection (own-settings.ts).
    wal_receiver_timeout: '15s',
    wal_receiver_status_interval: '1s',
    // Replicas serve queries. With this setting, vacuum on the primary keeps the rows that these
    // queries still need. Otherwise replay would cancel the queries or wait for them, which would
    // delay a promotion. The disadvantage is that long queries cause bloat.
    hot_standby_feedback: 'on',
    // The transactions of a lost machine must end within a minute, even during a statement. Neither
    // ends a wait for the quorum. lost-clients.ts covers the connections with unacknowledged data.
    tcp_keepalives_idle: String(KEEPALIVE.idle),
    tcp_keepalives_interval: String(KEEPALIVE.interval),
    tcp_keepalives_count: String(KEEPALIVE.count),
    client_connection_check_interval: '5s',
    password_encryption: 'scram-sha-256',
    log_line_prefix: '%m [%p] %q%u@%d ',
    // The agents connect to every member every second, which is not worth a log line each time.
    log_connections: major >= 18 ? '' : 'off',
    log_checkpoints: 'on',
    // All messages go to the one file that `pgorbit logs` reads.
    logging_collector: 'off',
    log_destination: 'stderr',
  };
}

/** PostgreSQL would read most pages from Ceph just before it replaces them by images from the WAL. */
export const CEPH_SETTINGS = { recovery_prefetch: 'off' };

/** Additional defaults that depend on the volume's driver. */
export function volumeSettings(driver: DriverName | 'image'): Record<string, string> {
  // Each fsync(2) would be a request to the storage host, and the image contains nothing else.
  if (driver === 'image') return { recovery_init_sync_method: 'syncfs' };
  // On a copy-on-write file system, even overwriting a recycled or zeroed segment allocates new
  // blocks. Writing segments twice halves the throughput and has no benefit. PostgreSQL's manual
  // recommends turning both settings off there.
  return driver === 'btrfs' ? { wal_init_zero: 'off', wal_recycle: 'off' } : {};
}

export const needsCollector = (format: LogFormat = 'stderr'): boolean =>
  format === 'csvlog' || format === 'jsonlog';

/** What the format of the log (logging.ts) changes in pgorbit.conf. */
export const logSettings = (format: LogFormat, member: string): Record<string, string> => ({
  ...(format !== 'stderr' && { log_destination: `stderr,${format}` }),
  ...(needsCollector(format) && { logging_collector: 'on' }),
  ...(format === 'syslog' && { syslog_ident: `postgres-${member}` }),
});

export type SettingVerdict = { ok: true } | ({ ok: false } & Refusal);

interface Rule {
  /** The name of the setting, or a common prefix followed by `*`. */
  name: string;
  /**
   * Selects the refused values. If it is missing, all values are refused, because only pgorbit may
   * set this setting.
   */
  values?: (value: string) => boolean;
  reason: string;
  instead: string;
}

const OFF = new Set(['off', 'false', 'no', '0', 'f', 'fa', 'fal', 'fals', 'n', 'of']);
/** Whether PostgreSQL reads the value as `off`: it accepts any unambiguous prefix. */
export const isOff = (value: string): boolean => OFF.has(value.toLowerCase());

const MEMBERS = 'Set "port" and the host\'s address in the manifest.';
const PGORBIT_DOES = 'Omit it: pgorbit sets it.';
const RECOVERY = 'For point-in-time recovery, create a new cluster from a backup.';

/** The refused settings, with the reason and an alternative. */
const RULES: readonly Rule[] = [
  // These settings could lose acknowledged commits.
  {
    name: 'fsync',
    values: isOff,
    reason: 'a crash of the machine would corrupt the data',
    instead: 'synchronous_commit = off risks only the latest commits, not corruption',
  },
  {
    name: 'full_page_writes',
    values: isOff,
    reason:
      'a torn page could not be repaired after a crash, and clones copy pages while they are written',
    instead: 'wal_compression = on makes full-page images smaller',
  },
  {
    name: 'wal_level',
    values: (value) => value.toLowerCase() === 'minimal',
    reason: 'replicas need the whole WAL',
    instead: 'replica or logical',
  },
  {
    name: 'zero_damaged_pages',
    values: (value) => !isOff(value),
    reason: 'it silently destroys data at every restart',
    instead: 'SET zero_damaged_pages in the session that rescues the data',
  },
  {
    name: 'ignore_invalid_pages',
    values: (value) => !isOff(value),
    reason: 'recovery would skip WAL that refers to invalid pages',
    instead: 'Reinitialize the member.',
  },
  // These settings would stop replication, or queries on replicas.
  {
    name: 'hot_standby',
    values: isOff,
    reason: 'pgorbit and readers could not connect to replicas',
    instead: PGORBIT_DOES,
  },
  {
    name: 'allow_in_place_tablespaces',
    values: isOff,
    reason: 'a member with a tablespace would not start',
    instead: PGORBIT_DOES,
  },
  {
    name: 'max_wal_senders',
    values: (value) => Number(value) < 4,
    reason: 'every replica and every clone in progress needs one',
    instead: '4 or more',
  },
  {
    name: 'max_replication_slots',
    values: (value) => Number(value) < 4,
    reason: 'every replica has a slot',
    instead: '4 or more',
  },
  {
    name: 'recovery_min_apply_delay',
    values: (value) => !/^0+(?:ms|s|min|h|d)?$/.test(value),
    reason: 'a failover would wait that long',
    instead: 'Use a standby, which no failover waits for.',
  },
  // Only pgorbit decides where a member listens and stores its files.
  { name: 'port', reason: 'every member has its own port', instead: MEMBERS },
  {
    name: 'listen_addresses',
    reason: 'the other members must know where a member listens',
    instead: MEMBERS,
  },
  {
    name: 'unix_socket_directories',
    reason: 'pgorbit connects through its own socket',
    instead: PGORBIT_DOES,
  },
  {
    name: 'data_directory',
    reason: 'pgorbit chooses the data directory',
    instead: "Set the volume's path in the manifest.",
  },
  {
    name: 'config_file',
    reason: 'pgorbit writes the configuration of every member',
    instead: 'Use "settings" in the manifest.',
  },
  {
    name: 'hba_file',
    reason: 'pgorbit writes pg_hba.conf of every member',
    instead: 'Use "pg_hba" in the manifest.',
  },
  {
    name: 'ident_file',
    reason: 'pgorbit writes pg_ident.conf of every member',
    instead: 'Use "pg_ident" in the manifest.',
  },
  {
    name: 'external_pid_file',
    reason: 'members on one host would write to the same file',
    instead: '"pgorbit status --json" has every pid',
  },
  {
    name: 'include*',
    reason: 'a file that differs between hosts would make members differ',
    instead: 'Use "settings" in the manifest.',
  },
  // Only pgorbit decides which server a replica follows.
  {
    name: 'primary_conninfo',
    reason: 'pgorbit decides which server a replica follows',
    instead: PGORBIT_DOES,
  },
  {
    name: 'primary_slot_name',
    reason: 'pgorbit gives every replica its slot',
    instead: PGORBIT_DOES,
  },
  {
    name: 'synchronous_standby_names',
    reason: 'it decides which commits a failover keeps, and changes with every member',
    instead: 'Set the group\'s "commit" to async or quorum.',
  },
  {
    name: 'synchronized_standby_slots',
    reason: 'it contains the names of replicas, which change',
    instead: PGORBIT_DOES,
  },
  {
    name: 'cluster_name',
    reason: 'it is the name under which a replica acknowledges commits',
    instead: PGORBIT_DOES,
  },
  {
    name: 'restore_command',
    reason: "a promotion on a shared volume reads the old primary's WAL through it",
    instead: PGORBIT_DOES,
  },
  {
    name: 'archive_cleanup_command',
    reason: 'the WAL that restore_command reads belongs to another member',
    instead: PGORBIT_DOES,
  },
  {
    name: 'recovery_end_command',
    reason: 'pgorbit takes every step of a promotion itself',
    instead: PGORBIT_DOES,
  },
  {
    name: 'promote_trigger_file',
    reason: 'only pgorbit may promote a replica, because with two primaries the data would diverge',
    instead: '"pgorbit switchover" or "pgorbit promote"',
  },
  {
    name: 'recovery_target*',
    reason: 'a replica must not stop replay',
    instead: RECOVERY,
  },
  // Only pgorbit decides about the log, and about restarts.
  {
    name: 'logging_collector',
    reason: '"pgorbit logs" reads the log from a fixed file',
    instead: 'Set the group\'s "logs" to csvlog, jsonlog or syslog.',
  },
  {
    name: 'log_destination',
    reason: '"pgorbit logs" reads the log from a fixed file',
    instead: 'Set the group\'s "logs" to csvlog, jsonlog or syslog.',
  },
  {
    name: 'restart_after_crash',
    reason: 'pgorbit decides between a restart and a failover',
    instead: 'Set the group\'s "failover" to automatic or manual.',
  },
  {
    name: 'password_encryption',
    values: (value) => value.toLowerCase() === 'md5',
    reason: 'members accept SCRAM only',
    instead: 'scram-sha-256',
  },
];

const matches = (rule: Rule, name: string): boolean =>
  rule.name.endsWith('*') ? name.startsWith(rule.name.slice(0, -1)) : rule.name === name;

/** Whether only pgorbit may set this setting. */
export function isProtected(name: string): boolean {
  const lower = name.toLowerCase();
  return RULES.some((rule) => rule.values === undefined && matches(rule, lower));
}

/**
 * Why a setting may not have a certain value. `reason` follows the word "because" in messages, and
 * `instead` describes an alternative.
 */
export interface Refusal {
  reason: string;
  instead: string;
}

/**
 * Matches `on` in all spellings that PostgreSQL accepts (any unambiguous prefix, see guc.c), and
 * `remote_apply`.
 */
const WAITS_FOR_OTHERS = /^(on|t|tr|tru|true|y|ye|yes|1|remote_apply)$/i;

/**
 * Whether `synchronous_commit` with this value delays the acknowledgement of a commit until the
 * members in synchronous_standby_names have flushed it.
 */
export const waitsForOthers = (value: string): boolean => WAITS_FOR_OTHERS.test(value);

/**
 * Returns the reason why this setting would break a cluster, or null if only PostgreSQL has to
 * check it.
 * @param quorum whether the group has `commit: quorum`
 */
export function refusalOf(name: string, value: string, quorum: boolean): Refusal | null {
  const lower = name.toLowerCase();
  if (quorum && lower === 'synchronous_commit' && !waitsForOthers(value))
    return {
      reason: 'commits would be acknowledged before a majority has flushed them',
      instead: 'SET synchronous_commit in the sessions whose transactions may be lost.',
    };
  const rule = RULES.find(
    (row) => matches(row, lower) && (row.values === undefined || row.values(value)),
  );
  return rule === undefined ? null : { reason: rule.reason, instead: rule.instead };
}

/** Checks a setting of a manifest. PostgreSQL itself checks everything else. */
export function checkSetting(name: string, value: string, major: number): SettingVerdict {
  if (!/^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)*$/.test(name)) {
    return {
      ok: false,
      reason: 'a name may contain only lower-case letters, digits, underscores and dots',
      instead: name.toLowerCase(),
    };
  }
  const gone = REMOVED.find((row) => row.name === name && major >= row.in);
  if (gone !== undefined)
    return { ok: false, reason: `PostgreSQL ${gone.in} removed it`, instead: gone.instead };
  // The rule for quorum commit is checked in check-commit.ts.
  const refusal = refusalOf(name, value, false);
  return refusal === null ? { ok: true } : { ok: false, ...refusal };
}

/**
 * Settings that a supported version has removed. A server whose configuration contains one does not
 * start.
 */
const REMOVED: readonly { name: string; in: number; instead: string }[] = [
  {
    name: 'stats_temp_directory',
    in: 15,
    instead: 'Omit it: statistics are kept in shared memory.',
  },
  { name: 'vacuum_defer_cleanup_age', in: 16, instead: 'hot_standby_feedback = on' },
  { name: 'promote_trigger_file', in: 16, instead: '"pgorbit promote"' },
  { name: 'force_parallel_mode', in: 16, instead: 'debug_parallel_query' },
  { name: 'old_snapshot_threshold', in: 17, instead: 'idle_in_transaction_session_timeout' },
  { name: 'trace_recovery_messages', in: 17, instead: 'log_min_messages' },
  { name: 'db_user_namespace', in: 17, instead: 'Omit it.' },
  { name: 'escape_string_warning', in: 19, instead: 'Omit it.' },
];

/** Adds the settings that the nodes of Citus need to those of the manifest. */
export function withCitus(settings: Readonly<Record<string, string>>): Record<string, string> {
  const libraries = settings['shared_preload_libraries']?.match(/[^\s,]+/g) ?? [];
  return {
    // A session can have several connections to a datanode, each with a prepared transaction.
    max_connections: '300',
    max_prepared_transactions: String(2 * (Number(settings['max_connections']) || 300)),
    // Citus has a background process in each database.
    max_worker_processes: '32',
    'citus.enable_create_database_propagation': 'on',
    // With this optimization, Citus 13.2 fails at outer joins of columns with different types.
    'citus.enable_recurring_outer_join_pushdown': 'off',
    'citus.enable_statistics_collection': 'off',
    ...settings,
    // The agents, not Citus, resolve in-doubt transactions (sharding/citus/upkeep.ts).
    'citus.recover_2pc_interval': '-1',
    // Citus has to be the first library.
    shared_preload_libraries: [...new Set(['citus', ...libraries])].join(', '),
  };
}

/**
 * The settings for Citus that depend on the version of PostgreSQL. With presorted aggregates, Citus
 * gives wrong results for count(DISTINCT) combined with an aggregate with ORDER BY.
 */
export const citusSettingsFor = (major: number): Record<string, string> =>
  major >= 16 ? { enable_presorted_aggregate: 'off' } : {};
