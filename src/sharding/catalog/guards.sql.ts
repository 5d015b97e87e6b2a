/**
 * Guards against stored code that reaches a distributed table. A function runs on one node, where it
 * would see none or only some of the rows. The servers enforce this, however the code names a table.
 * execute/guards.ts is the coordinator's side.
 */
import type { Sql } from '../../engine/sql.ts';
import { BY_INDEX, FIRST_USER_OID } from './definitions.sql.ts';
import { OWN_STATEMENT } from './proofs.ts';
import { FULL_VIEW } from './views.sql.ts';
import { inBackground } from '../../engine/event-triggers.ts';

/**
 * The guards raise assert_failure, because WHEN OTHERS does not catch that. A coordinator recognizes
 * them by this detail, and reports feature_not_supported.
 */
export const GUARD_DETAIL = 'Stored code runs on one node, and sees only the rows there.';

const PLPGSQL = 'language plpgsql set search_path = pg_catalog, pg_temp';

/** The queries of foreign keys (ri_triggers.c), which hold within each datanode. */
const FOREIGN_KEY = String.raw`(SELECT 1 FROM (\(SELECT|ONLY "|")|SELECT fk\."|(DELETE FROM|UPDATE) (ONLY )?")[^"]*"("[^"]*"|[^"\n])*OPERATOR\(`;
/** DDL within DO, which runs on every node. Building an index consults the planner. */
const DDL = String.raw`(create|alter|reindex|cluster|analyze)\M`;

/** A condition on the variable `context`, which has the error context without the lines of the check. */
export const IS_CALLED_BY_CODE = `context ~ 'SQL |function' and context !~ '^SQL statement "${FOREIGN_KEY}'
    and context !~* '^SQL statement "${DDL}' and not starts_with(context, 'SQL statement "${OWN_STATEMENT}')`;

const IS_ARMED = `(select lanname = 'plpgsql' from pg_proc p join pg_language l on l.oid = prolang where p.oid = to_regproc('pgxc_check_reader'))`;

/**
 * A table on a datanode has a statistics object on the expression pgxc_check_caller(). The planner
 * evaluates it whenever it plans a scan of the table (get_relation_statistics() in plancat.c), as it is
 * declared immutable. INSERT and TRUNCATE scan nothing, and have it as the condition of a trigger.
 * A replicated table has pgxc_check_reader() in its statistics object instead (copies.sql.ts).
 *
 * The check takes about 15 µs. Until a database has a function or runs a DO block, nothing can call a
 * statement, and a built-in function that returns false stands in for it.
 */
const CHECKS = String.raw`
create or replace function pg_catalog.pgxc_refuse_code() returns bool stable parallel safe security definer
${PLPGSQL} set lc_messages = 'C' as $$
declare
  context text;
begin
  get diagnostics context = pg_context;
  context := regexp_replace(context, '^(PL/pgSQL function (pg_catalog\.)?pgxc_(refuse|check)_[^\n]*\n?)*', '');
  if ${IS_CALLED_BY_CODE} then
    raise assert_failure using message = 'a function, trigger or DO block cannot use distributed tables',
      detail = '${GUARD_DETAIL}', hint = 'Send its statements to the coordinator one by one.';
  end if;
  return false;
end $$;

-- These come first, because an event trigger that is installed already may call pgxc_arm_guards() at once.
do $$ begin
  if to_regproc('pgxc_check_caller') is null then
    create function pg_catalog.pgxc_check_caller() returns bool immutable parallel safe language internal as 'pg_is_in_recovery';
  end if;
  if to_regproc('pgxc_check_reader') is null then
    create function pg_catalog.pgxc_check_reader(relation oid) returns bool immutable parallel safe language internal as 'pg_is_in_recovery';
  end if;
end $$;

create or replace function pg_catalog.pgxc_arm_guards() returns void security definer
${PLPGSQL} set session_replication_role = replica as $$
declare
  changed int;
begin
  if ${IS_ARMED} then
    return;
  end if;
  lock pgxc_former_secret in share update exclusive mode;
  -- Unlike a query, this sees what was committed after the transaction's snapshot.
  if pg_get_functiondef('pgxc_check_reader'::regproc) ~ 'pg_context' then
    return;
  end if;
  -- CREATE OR REPLACE would wait for all open transactions that have created a table, and could deadlock.
  -- The context has more than the line of the function only if something has called the statement.
  with armed as (
    update pg_proc set prolang = (select oid from pg_language where lanname = 'plpgsql'), procost = 100, prosrc = format($check$
  declare
    context pg_catalog.text;
  begin
    get diagnostics context = pg_context;
    return pg_catalog.strpos(context, E'\n') operator(pg_catalog.>) 0 %s and pg_catalog.pgxc_refuse_code();
  end $check$, case proname when 'pgxc_check_reader' then 'and not pg_catalog.pgxc_reads_copy(relation, context)' end)
    where oid in ('pgxc_check_reader'::regproc, 'pgxc_check_caller'::regproc) returning tableoid, oid, prolang)
  insert into pg_depend select tableoid, oid, 0, 'pg_language'::regclass, prolang, 0, 'n' from armed;
  get diagnostics changed = row_count;
  if changed < 2 then
    raise serialization_failure using message = 'the database was set up after this transaction had begun', hint = 'Run the transaction again.';
  end if;
end $$;

create or replace function pg_catalog.pgxc_refuse_key() returns trigger ${PLPGSQL} as $$
begin
  raise assert_failure using message = format('a trigger cannot change the distribution column of table "%s"', tg_table_name),
    detail = '${GUARD_DETAIL}', hint = 'Distribute the table by another column.';
end $$;`;

const isNoMember = (row: string): string =>
  `not exists (select from pg_depend where classid = ${row}.tableoid and objid = ${row}.oid and deptype = 'e')`;
/** The tables of extensions have other guards (gtm-rows.sql.ts). Materialized views are refreshed only on the gtm. */
const NEEDS_GUARDS = `relkind in ('r', 'p', 'm') and relpersistence <> 't' and c.oid >= ${FIRST_USER_OID}
  and relnamespace <> 'pg_catalog'::regnamespace and ${isNoMember('c')}`;
export const HAS_GUARDS = `exists (select from pg_statistic_ext where stxrelid = c.oid and stxname = ('pgxc_code_' || c.oid)::name offset 0)`;
const LACKS_FULL_VIEW = `relkind <> 'm' and to_regclass('${FULL_VIEW}' || c.oid) is null`;

/**
 * The beginning of a function for whose DDL no event trigger of a user may fire. It calls itself through
 * pgxc_quietly() only if there may be one, because session_replication_role drops all cached plans.
 * @param call an expression for the SQL with which the function has been called
 */
export const unlessQuiet = (call: string): string => `
  if current_setting('session_replication_role') <> 'replica' and (current_setting('transaction_isolation') <> 'read committed'
    or exists (select from pg_event_trigger where evtname not in
      ('pgxc_guard_new_objects', 'pgxc_guard_extension', 'pgxc_gtm_rows_start', 'pgxc_gtm_rows_end'))) then
    perform pgxc_quietly(${call});
    return;
  end if;`;

/** The users' event triggers do not fire for these statements, because of session_replication_role. */
const INSTALL = `
create or replace function pg_catalog.pgxc_quietly(call text) returns void
${PLPGSQL} set session_replication_role = replica as $$ begin execute 'select ' || call; end $$;
revoke all on function pg_catalog.pgxc_quietly from public;

create or replace function pg_catalog.pgxc_guard_table(relation regclass) returns void ${PLPGSQL} ${BY_INDEX}
set pgorbit.guarding = on as $$
declare
  one record;
begin${unlessQuiet("format('pgxc_guard_table(%s)', relation::oid)")}
  for one in select relkind from pg_class c where oid = relation and ${NEEDS_GUARDS} and not ${HAS_GUARDS} loop
    execute format('create statistics pg_catalog.pgxc_code_%1$s on (pgxc_check_caller()) from %2$s;
      alter statistics pg_catalog.pgxc_code_%1$s set statistics 0', relation::oid, relation);
    continue when one.relkind = 'm';
    execute format('create or replace trigger pgxc_code before insert or truncate on %s
      when (pgxc_check_caller()) execute function pgxc_refuse_key()', relation);
  end loop;
  perform pgxc_create_full_view(relation) from pg_class c where oid = relation and ${NEEDS_GUARDS} and ${LACKS_FULL_VIEW};
  -- CREATE TABLE LIKE copies the guard of the other table.
  for one in select stxnamespace::regnamespace as schema, stxname from pg_statistic_ext where stxrelid = relation
    and stxnamespace <> 'pg_catalog'::regnamespace and (pg_get_statisticsobjdef_expressions(oid))[1] ~ '^pgxc_check_(caller|reader|gtm_rows)[(]'
  loop
    execute format('drop statistics %s.%I', one.schema, one.stxname);
  end loop;
  -- The dependency would forbid changing the type of the column. Coordinators then replace the trigger.
  delete from pg_depend where classid = 'pg_trigger'::regclass and refobjid = relation and refobjsubid > 0
    and objid = (select oid from pg_trigger where tgrelid = relation and tgname = 'pgxc_key');
  for one in select tgname from pg_trigger where tgrelid = relation and starts_with(tgname, 'pgxc_') and tgenabled <> 'A' loop
    execute format('alter table only %s enable always trigger %I', relation, one.tgname);
  end loop;
end $$;
revoke all on function pg_catalog.pgxc_guard_table from public;

-- The planner would make the query of a set-returning function in SQL a part of the caller's, unless it has a setting.
create or replace function pg_catalog.pgxc_guard_functions() returns void
${PLPGSQL} set session_replication_role = replica as $$
begin
  perform pgxc_arm_guards() from pg_proc
    where oid >= ${FIRST_USER_OID} and pronamespace::regnamespace::text not in ('pg_catalog', 'pgorbit') limit 1;
  execute (select coalesce(string_agg(format('alter function %s set pgorbit.inlined = off', oid::regprocedure), '; '), '')
    from pg_proc p where oid >= ${FIRST_USER_OID} and proretset and proconfig is null
      and prolang = (select oid from pg_language where lanname = 'sql') and ${isNoMember('p')});
end $$;
revoke all on function pg_catalog.pgxc_guard_functions from public;
select pg_catalog.pgxc_guard_functions();

create or replace function pg_catalog.pgxc_guard_changes(tag text) returns void security definer ${PLPGSQL} ${BY_INDEX} as $$
begin
  -- This fails outside of an event trigger.
  perform from pg_event_trigger_ddl_commands() limit 1;
  if tag ~ 'FUNCTION|ROUTINE|PROCEDURE' then
    perform pgxc_guard_functions();
  end if;
  perform pgxc_guard_table(relation) from (
    select distinct case when classid = 'pg_class'::regclass then objid else (select tgrelid from pg_trigger where oid = objid) end
    from pg_event_trigger_ddl_commands() where classid in ('pg_class'::regclass, 'pg_trigger'::regclass)
  ) as changed(relation);
end $$;

-- The statements of pgxc_guard_table() fire this trigger, too. Any role can change the setting, so it does not suffice.
create or replace function pg_catalog.pgxc_guard_new_objects() returns event_trigger security invoker ${PLPGSQL} as $$
begin
  if current_setting('pgorbit.guarding', true) is distinct from 'on'
    or not has_function_privilege('pgxc_guard_table(regclass)', 'execute') then
    perform pgxc_guard_changes(tg_tag);
  end if;
end $$;

-- An extension may create its functions in pg_catalog, where pgxc_guard_functions() does not look.
create or replace function pg_catalog.pgxc_guard_extension() returns event_trigger ${PLPGSQL} as $$
begin
  perform pgxc_arm_guards();
end $$;

do $$ begin
  if not exists (select from pg_event_trigger where evtname = 'pgxc_guard_new_objects') then
    create event trigger pgxc_guard_new_objects on ddl_command_end
      when tag in ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'CREATE MATERIALIZED VIEW', 'CREATE SCHEMA', 'ALTER TABLE',
        'CREATE TRIGGER', 'CREATE FUNCTION', 'CREATE PROCEDURE', 'ALTER FUNCTION', 'ALTER ROUTINE')
      execute function pgxc_guard_new_objects();
    alter event trigger pgxc_guard_new_objects enable always;
    create event trigger pgxc_guard_extension on ddl_command_start
      when tag in ('CREATE EXTENSION', 'ALTER EXTENSION') execute function pgxc_guard_extension();
    alter event trigger pgxc_guard_extension enable always;
  end if;
end $$;`;

/** For each database of a datanode, after SET_UP_PROOFS and SET_UP_VIEWS. */
export const SET_UP_GUARDS = CHECKS + INSTALL;

/**
 * Guards the tables that lack their guards, such as those from a datanode's copy of the gtm. Each
 * takes a lock for a moment, and the writers of a busy table are not kept waiting for long.
 * @param datanode a superuser's session
 * @throws if a table stays locked. The next call continues.
 */
export async function guardOldTables(datanode: Sql): Promise<void> {
  await datanode.query('set search_path = pg_catalog, pg_temp');
  const tables = await datanode.query<{ oid: number }>(
    `select oid from pg_class c where ${NEEDS_GUARDS} and (not ${HAS_GUARDS} or ${LACKS_FULL_VIEW})`,
  );
  for (const { oid } of tables)
    await datanode.query(inBackground(`select pgxc_guard_table(${oid})`));
}

/**
 * For the gtm, whose catalogs clients read and dump, so that its tables can have no guards. No
 * statement has a reason to use them there. This returns a number for each table that has been used,
 * which grows with each scan, insertion and strong lock, even if an exception handler rolls it back.
 */
export const TOUCHED = `
create or replace function pg_catalog.pgxc_touched() returns table (name text, uses int8) ${PLPGSQL} set jit = off as $$
begin
  if not current_setting('track_counts')::bool then
    raise feature_not_supported using message = 'functions cannot run in a sharded cluster while track_counts is off';
  end if;
  return query select format('table %s', id::regclass), sum(n)::int8 from (
    select pcrelid, pg_stat_get_xact_numscans(pcrelid) + pg_stat_get_xact_tuples_inserted(pcrelid) from pgxc_class
    union all
    select indrelid, pg_stat_get_xact_numscans(indexrelid) from pg_index join pgxc_class on pcrelid = indrelid
    union all
    select relation, 1 from pg_lock_status() join pgxc_class on pcrelid = relation
    where pid = pg_backend_pid() and mode not in ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock')
  ) as counts(id, n) where n > 0 group by id;
end $$;`;

/** Like pgxc_touched(), for a datanode's copies of the sequences, which can have no guards either. */
export const TOUCHED_SEQUENCES = `
select pg_catalog.format('sequence %s', seqrelid::pg_catalog.regclass), n
from pg_catalog.pg_sequence, pg_catalog.pg_stat_get_xact_blocks_fetched(seqrelid) as n where n operator(pg_catalog.>) 0`;
