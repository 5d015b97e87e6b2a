/**
 * Patterns for LIKE that match what routers and coordinators send on their clients' connections,
 * as pg_stat_statements shows it. The role does not tell these from the clients' statements.
 */
export const OWN_STATEMENTS: readonly string[] = [
  // Reading, restoring and removing the state of a session.
  'with changed(name, setting, is_privileged) as (%',
  'select case when pg_catalog.pg_my_temp_schema() operator(%',
  'select pg_catalog.encode(pg_catalog.convert_to(pg_catalog.json_object_agg(%',
  'select pg_catalog.set_config(%) is null',
  'select pg_catalog.set_config(%) is null from pg_catalog.pg_settings%',
  'set application_name = %',
  'reset application_name',
  'select distinct on (probin) pg_catalog.format(%',
  'select pg_catalog.pg_advisory_unlock_all()%',
  'select pg_catalog.setseed(pg_catalog.float8div(%',
  'set transaction isolation level read committed',
  'discard %',
  'reset all',
  'reset role',
  'reset session authorization',
  'close all',
  'unlisten *',
  // Finding out what a statement's code does.
  'select distinct number, on_write, kind, encode(%',
  'select\n  not exists (select from pg_catalog.pg_proc p%',
  // Finding out whether that code has changed.
  'select pg_catalog.pg_current_snapshot()',
  'prepare pgorbit\\_%(text) as%',
  'execute pgorbit\\_%',
  'select $1, sum(hashtext(xmin::text))%',
  ...['enable_seqscan', 'plan_cache_mode'].map((name) => `set local ${name} = %`),
  ...['search_path', 'lock_timeout', 'jit', 'statement_timeout', 'pgorbit.%'].map(
    (name) => `set local ${name} = %`,
  ),
  ...['client_min_messages', 'synchronous_commit'].map((name) => `set local ${name} = %`),
  ...['savepoint', 'release', 'rollback to'].map((command) => `${command} pgorbit%`),
  // Distributed transactions.
  'select',
  'select pg_catalog.format_type($%)',
  'select pg_catalog.pgxc_commit(%',
  'select * from pg_catalog.pgxc_commit_all(%',
  'select pg_catalog.pgxc_settle(%',
  'select pg_catalog.pgxc_note_definitions(%',
  'select pg_catalog.to_regclass($1)',
  'lock pg_catalog.pgxc_commit_gate %',
  'select gid from pg_catalog.pg_prepared_xact()',
  'select from pg_catalog.pg_lock_status() where locktype operator(%',
  ...['prepare transaction', 'commit prepared', 'rollback prepared'].map(
    (command) => `${command} %`,
  ),
];
