/**
 * The settings that keep a copy of a database system away from its source, and from the systems with
 * which the source works. They override all configuration files and ALTER SYSTEM, and so apply from
 * the first moment. Pure.
 */

/** Only the accounts that may use the socket get in: root and PostgreSQL's. */
export const PRIVATE_HBA = 'local all all trust\n';

/** @param hasClients whether users work with the server, as they do with a branch */
export const isolation = (major: number, hasClients = false): Record<string, string> => ({
  listen_addresses: '',
  unix_socket_permissions: '0700',
  unix_socket_group: '',
  restore_command: '',
  archive_mode: 'off',
  archive_cleanup_command: '',
  recovery_end_command: '',
  primary_conninfo: '',
  primary_slot_name: '',
  synchronous_standby_names: '',
  max_wal_senders: '0',
  max_logical_replication_workers: '0',
  ...(major >= 17 && { sync_replication_slots: 'off', synchronized_standby_slots: '' }),
  // Every extension that acts by itself needs a background worker: pg_cron, pg_partman,
  // TimescaleDB, pglogical, pg_net, Citus.
  max_worker_processes: '0',
  // The nodes of Citus log in with a certificate, which needs TLS.
  'citus.node_conninfo': 'sslmode=disable',
  // A hot standby would need as many senders and workers as its source.
  hot_standby: 'off',
  // By default, a server that recovers first flushes each of its files by itself.
  recovery_init_sync_method: 'syncfs',
  // An older backup may lack this setting.
  allow_in_place_tablespaces: 'on',
  ssl: 'off',
  logging_collector: 'off',
  log_destination: 'stderr',
  ...(!hasClients && {
    autovacuum: 'off',
    // pgorbit reads the log, and its own statements may contain secrets.
    lc_messages: 'C',
    log_statement: 'none',
    log_min_duration_statement: '-1',
  }),
});

/** The table in the database postgres with what a copy has been cut off from (backup/copy/reconnect.ts). */
export const FORMER_LINKS = 'pg_catalog.pgorbit_former_links';
