/** The parts of the catalogs and of their queries that exist only for earlier releases. */

/** Needed for coordinators up to 0.3.0: whether the database has the objects that they use. */
export const SERVES_EARLIER = "(to_regclass('pg_catalog.pgxc_secret') is not null)";

/**
 * Needed for coordinators up to 0.3.0, which check a connection's proof only once: the valid secrets,
 * beginning with the current one. A replaced secret stays valid for the connections that were open then.
 */
export const SECRETS = `select pgxc_read_secret() as secret union all select secret from pgxc_former_secret
  where replaced > (select backend_start from pg_stat_get_activity(pg_backend_pid()))`;

/** Needed for datanodes up to 0.3.0: whether the secret is in a table. Its proofs name only a process ID. */
export const IS_IN_TABLE =
  "exists (select from pg_class where oid = to_regclass('pg_catalog.pgxc_secret') and relkind = 'r')";

/**
 * Needed for datanodes up to 0.3.0: retires the table with their secret. The table is renamed, so that
 * the snapshots of open transactions see its row.
 */
export const REPLACE_SECRET = `
do $$ begin
  if ${IS_IN_TABLE} then
    set local lock_timeout = '500ms';
    drop table if exists pg_catalog.pgxc_former_secret;
    alter table pg_catalog.pgxc_secret rename to pgxc_former_secret;
    execute format('alter table pg_catalog.pgxc_former_secret add replaced timestamptz default %L', clock_timestamp());
  end if;
end $$;
create table if not exists pg_catalog.pgxc_former_secret (secret text, replaced timestamptz);`;

/** Needed for coordinators up to 0.3.0, whose proofs name a connection only by its process ID. */
export const BARE_PID = `case when ${SERVES_EARLIER} then pg_backend_pid()::text end`;

/** Needed for coordinators up to 0.3.0, which put a connection's mark into its application_name. */
export const MARK_IN_NAME = "pg_catalog.substring(application_name, '^pgorbit session ([0-9]+)$')";

/** Needed for coordinators up to 0.3.0, which wait for every definition. */
export const READ_ALL_DEFINITIONS = `
create or replace function pg_catalog.pgxc_definitions(known int8[]) returns json language plpgsql stable
set search_path = pg_catalog, pg_temp set jit = off as $$ begin return pgxc_read_definitions(known, true); end $$;`;

/**
 * Needed for tables of 0.1.0, which accepted any collation and operator class for the distribution
 * column of a unique index. Such an index holds only within each datanode, but must not make all
 * further DDL fail.
 */
export const EXEMPT_INDEXES = `create table if not exists pg_catalog.pgxc_exempt as
  select distinct indrelid, pcattnum, indcollation[n] as indcollation, indclass[n] as indclass
  from pgxc_class join pg_index on indrelid = pcrelid, generate_series(0, indnkeyatts - 1) as n
  where (indisunique or indisexclusion) and pcattnum > 0 and indkey[n] = pcattnum;`;
