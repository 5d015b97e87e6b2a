/**
 * Guards against stored code on a datanode that reaches rows which only the gtm has. Each datanode has
 * the tables of extensions and the materialized views, too, but nothing keeps their rows up to date.
 */
import { inBackground } from '../../engine/event-triggers.ts';
import type { Sql } from '../../engine/sql.ts';
import { FIRST_USER_OID } from './definitions.sql.ts';
import { GUARD_DETAIL, HAS_GUARDS, IS_CALLED_BY_CODE } from './guards.sql.ts';

/**
 * The table that PostGIS reads for ordinary functions of a geometry. Coordinators repeat its changes
 * on the datanodes (execute/reference-systems.ts), so stored code may read it there.
 */
export const REFERENCE_SYSTEMS = 'spatial_ref_sys';

const PLPGSQL = 'language plpgsql set search_path = pg_catalog, pg_temp';
/** The number of CREATE EXTENSION and ALTER EXTENSION statements that are running. They can nest. */
const DEPTH_SETTING = 'pgorbit.extension_depth';
const DEPTH = `coalesce(nullif(current_setting('${DEPTH_SETTING}', true), ''), '0')::int`;

/**
 * The check is called like pgxc_check_caller() in guards.sql.ts. The scripts of extensions and event
 * triggers pass, because they run on the gtm as well. So do background workers, which serve no client.
 */
const check = (ofCoordinators: string): string => String.raw`
create or replace function pg_catalog.pgxc_check_gtm_rows(name text) returns bool immutable parallel safe security definer
${PLPGSQL} set lc_messages = 'C' as $$
declare
  context text;
begin
  get diagnostics context = pg_context;
  context := regexp_replace(context, '^[^\n]*\n?', '');
  if ${IS_CALLED_BY_CODE} and current_setting('${ofCoordinators}', true) is not null and ${DEPTH} = 0
    and not exists (select from pg_event_trigger join pg_proc p on p.oid = evtfoid
      where not starts_with(evtname, 'pgxc_') and proname = substring(context from '([^ ."]+)"?[(][)] line [^\n]*$')) then
    raise assert_failure using message = format('stored code cannot use %s on a datanode, because its rows are on the gtm', name),
      detail = '${GUARD_DETAIL}', hint = 'Run the code in a statement that uses no distributed table, and has no DDL.';
  end if;
  return false;
end $$;`;

const OF_EXTENSIONS = `pg_depend d join pg_class c on c.oid = objid
  where d.classid = 'pg_class'::regclass and refclassid = 'pg_extension'::regclass and deptype = 'e' and relkind in ('r', 'p', 'm')`;

/** A query for the tables of extensions that lack their guards. */
const UNGUARDED = `select c.oid from ${OF_EXTENSIONS} and not ${HAS_GUARDS}
  and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'pgxc_code')`;

/** The users' event triggers do not fire for these statements, because of session_replication_role. */
const INSTALL = String.raw`
create or replace function pg_catalog.pgxc_guard_gtm_rows(relation regclass) returns void security definer
${PLPGSQL} set session_replication_role = replica set pgorbit.guarding = on as $$
declare
  one record;
begin
  for one in select relname, relkind, format('pgxc_check_gtm_rows(%L)', format('table "%s"', relname)) as call
    from pg_class where oid = relation and oid in (${UNGUARDED})
  loop
    if one.relkind <> 'm' then
      execute format('create trigger pgxc_code before insert or update or delete or truncate on %1$s
        when (%2$s) execute function pgxc_refuse_key(); alter table only %1$s enable always trigger pgxc_code', relation, one.call);
    end if;
    continue when one.relname = '${REFERENCE_SYSTEMS}';
    execute format('create statistics pg_catalog.pgxc_code_%1$s on (%3$s) from %2$s;
      alter statistics pg_catalog.pgxc_code_%1$s set statistics 0', relation::oid, relation, one.call);
  end loop;
end $$;

-- Like pgxc_guard_functions(), for the functions of extensions that name such a table.
create or replace function pg_catalog.pgxc_guard_gtm_readers() returns void security definer
${PLPGSQL} set session_replication_role = replica set pgorbit.guarding = on as $$
begin
  execute (select coalesce(string_agg(format('alter function %s set pgorbit.inlined = off', p.oid::regprocedure), '; '), '')
    from pg_proc p where p.oid >= ${FIRST_USER_OID} and proretset and proconfig is null and provolatile <> 'v'
      and prolang = (select oid from pg_language where lanname = 'sql')
      and exists (select from ${OF_EXTENSIONS} and ${HAS_GUARDS}
        and (strpos(lower(prosrc), lower(relname)) > 0 or strpos(prosqlbody::text, format(':relid %s ', c.oid)) > 0)));
end $$;

create or replace function pg_catalog.pgxc_watch_gtm_rows() returns event_trigger ${PLPGSQL} as $$
declare
  context text;
begin
  if tg_tag = 'REFRESH MATERIALIZED VIEW' then
    get diagnostics context = pg_context;
    -- A DO block gets here only if it has DDL, and then the gtm runs it, too.
    if context !~ 'inline_code_block[^\n]*$' then
      perform pgxc_check_gtm_rows('a materialized view');
    end if;
    return;
  end if;
  if set_config('${DEPTH_SETTING}', (${DEPTH} + case tg_event when 'ddl_command_start' then 1 else -1 end)::text, true) = '0' then
    perform pgxc_guard_gtm_rows(oid) from (${UNGUARDED}) as tables;
    perform pgxc_guard_gtm_readers();
  end if;
end $$;
grant execute on function pgxc_check_gtm_rows, pgxc_guard_gtm_rows, pgxc_guard_gtm_readers to public;

do $$ begin
  if not exists (select from pg_event_trigger where evtname = 'pgxc_gtm_rows_start') then
    create event trigger pgxc_gtm_rows_start on ddl_command_start
      when tag in ('CREATE EXTENSION', 'ALTER EXTENSION', 'REFRESH MATERIALIZED VIEW') execute function pgxc_watch_gtm_rows();
    alter event trigger pgxc_gtm_rows_start enable always;
    create event trigger pgxc_gtm_rows_end on ddl_command_end
      when tag in ('CREATE EXTENSION', 'ALTER EXTENSION') execute function pgxc_watch_gtm_rows();
    alter event trigger pgxc_gtm_rows_end enable always;
  end if;
end $$;`;

/**
 * For each database of a datanode, after SET_UP_GUARDS.
 * @param ofCoordinators a setting that only the sessions of coordinators have
 */
export const setUpGtmRows = (ofCoordinators: string): string => check(ofCoordinators) + INSTALL;

/**
 * Like guardOldTables(), for the tables of extensions.
 * @param datanode a superuser's session
 * @throws if a table stays locked. The next call continues.
 */
export async function guardGtmRows(datanode: Sql): Promise<void> {
  await datanode.query('set search_path = pg_catalog, pg_temp');
  for (const { oid } of await datanode.query<{ oid: number }>(UNGUARDED))
    await datanode.query(inBackground(`select pgxc_guard_gtm_rows(${oid})`));
  await datanode.query(inBackground('select pgxc_guard_gtm_readers()'));
}
