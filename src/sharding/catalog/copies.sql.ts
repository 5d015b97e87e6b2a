/**
 * The functions on the datanodes that keep the copies of a replicated table equal (execute/copies.ts).
 * On the first copy, triggers report each changed row. On the others, the users' triggers stay silent
 * while the coordinator stores these rows.
 */
import { OWN_STATEMENT } from './proofs.ts';
import { BY_INDEX, FIRST_USER_OID } from './definitions.sql.ts';
import { unlessQuiet } from './guards.sql.ts';

/** Is `first` or `other` while a transaction changes a replicated table. */
export const COPY_SETTING = 'pgorbit.copy';
/** The beginning of a statement that stores reported rows. */
export const APPLY = `${OWN_STATEMENT}apply */`;
/**
 * The SQLSTATE of a report, which is a notice. Its message is the operation or `CASCADE`, its detail
 * the old row, and its hint the new one.
 */
export const REPORT = '00C01';

const PLPGSQL = 'language plpgsql set search_path = pg_catalog, pg_temp';
const IS_FIRST = `current_setting('${COPY_SETTING}', true) = 'first'`;

/**
 * INFO reaches the client whatever client_min_messages is. The settings make the text exact. A role
 * that may read the rows anyway needs no proof, which takes longer to check.
 */
const REPORTS = `
create or replace function pg_catalog.pgxc_report_row() returns trigger ${PLPGSQL}
set datestyle = iso set intervalstyle = postgres set extra_float_digits = 3 as $$
begin
  if tg_nargs = 0 and has_table_privilege(tg_relid, 'select') and not row_security_active(tg_relid) or pgxc_is_coordinator() then
    raise info using errcode = '${REPORT}', message = coalesce(tg_argv[0], tg_op), schema = tg_table_schema, table = tg_table_name,
      detail = format('%s', old), hint = format('%s', new);
  end if;
  return null;
end $$;`;

/**
 * Each trigger of a replicated table gets pgxc_computes() as a further condition. It is added to the
 * stored expression, because the text of a condition can have another meaning when it is read again.
 * A trigger that a foreign key's action fires runs on every copy, as does the action.
 */
const CONDITION = `
create or replace function pg_catalog.pgxc_computes() returns bool stable language sql
return case when current_setting('${COPY_SETTING}', true) = 'other' and pg_trigger_depth() = 0
  and starts_with(current_query(), '${APPLY}') then not pgxc_is_coordinator() else true end;

create or replace trigger model before truncate on pg_catalog.pgxc_former_secret
when (pgxc_computes()) execute function pgxc_report_row();

create or replace function pg_catalog.pgxc_expression(text, text) returns pg_node_tree strict language internal as 'textcat';
revoke all on function pg_catalog.pgxc_expression from public;`;

const OF_USERS = `tgrelid = any (tables) and not tgisinternal and not starts_with(tgname, 'pgxc_')`;
const LACKS_CONDITION = `strpos(coalesce(tgqual::text, ''), format(':funcid %s ', 'pgxc_computes'::regproc::oid)) = 0`;
const LACKS_REPORTS = `c.oid = any (tables) and relkind = 'r'
  and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'pgxc_change')`;

const PREPARE = `
create or replace function pg_catalog.pgxc_prepare_copies(tables oid[]) returns void security definer
${PLPGSQL} ${BY_INDEX} as $$
declare
  one regclass;
  condition text := (select tgqual from pg_trigger where tgrelid = 'pgxc_former_secret'::regclass);
begin
  if not pgxc_is_coordinator() then
    raise insufficient_privilege using message = 'only coordinators can prepare replicated tables';
  end if;${unlessQuiet("format('pgxc_prepare_copies(%L)', tables)")}
  for one in select oid from pg_class c where ${LACKS_REPORTS} loop
    execute format($f$
      create or replace trigger pgxc_change after insert or update or delete on %1$s for each row
        when (${IS_FIRST} and pg_trigger_depth() = 0) execute function pgxc_report_row();
      create or replace trigger pgxc_cascade after update on %1$s for each row
        when (${IS_FIRST} and pg_trigger_depth() > 0) execute function pgxc_report_row('CASCADE')$f$, one);
  end loop;
  -- Updating pg_class makes all server processes read the triggers again.
  with changed as (
    update pg_trigger set tgqual = pgxc_expression('', case when tgqual is null then condition
      else format('{BOOLEXPR :boolop and :args (%s %s) :location -1}', condition, tgqual) end)
    where ${OF_USERS} and ${LACKS_CONDITION} returning tgrelid)
  update pg_class set relhastriggers = true where oid in (select tgrelid from changed);
end $$;

-- Begins a change of the first of the tables, which cascades to the others. Tables that are not
-- prepared yet are prepared by their first writer.
create or replace function pg_catalog.pgxc_begin_change(tables oid[], is_alone bool, out has_triggers bool, out was_prepared bool)
${PLPGSQL} set plan_cache_mode = force_generic_plan as $$
declare
  lock_key int8 := coalesce(pg_partition_root(tables[1])::oid, tables[1]);
begin
  select count(*) > 0, bool_or(${LACKS_CONDITION}) is not true and not exists (select from pg_class c where ${LACKS_REPORTS})
  into has_triggers, was_prepared from pg_trigger where ${OF_USERS};
  if was_prepared and not is_alone then
    perform pg_advisory_xact_lock_shared(lock_key);
  else
    perform pg_advisory_xact_lock(lock_key);
    perform pgxc_prepare_copies(tables) where not was_prepared;
  end if;
end $$;`;

const HAS_ALL_ROWS = `exists (select from pg_trigger where tgrelid = relation and tgname = 'pgxc_copy')`;
const LOCKS = String.raw`'\mfor\s+(update|share|no\s+key|key\s+share)\M'`;

/**
 * Stored code may read a copy, which has all rows. The trigger pgxc_copy keeps it from changing them, and
 * marks the table until its distribution changes. A row lock would hold only on this copy, and a DO block
 * runs on the gtm, too. The context does not quote the statements of a function in SQL.
 */
const READERS = `
create or replace function pg_catalog.pgxc_reads_copy(relation oid, context text) returns bool stable parallel safe ${PLPGSQL} as $$
begin
  return context !~* ${LOCKS} and context !~ 'inline_code_block' and ${HAS_ALL_ROWS}
    and not exists (select from pg_proc where oid >= ${FIRST_USER_OID} and case when strpos(context, proname) > 0
      and pronamespace <> 'pg_catalog'::regnamespace and proname = any (regexp_split_to_array(context, ' ?["«»] ?'))
      then prosrc ~* ${LOCKS} or prosqlbody::text ~ 'ROWMARKCLAUSE' end);
end $$;

create or replace function pg_catalog.pgxc_open_copy(relation oid) returns void security definer
${PLPGSQL} ${BY_INDEX} set client_min_messages = warning as $$
begin
  if not pgxc_is_coordinator() then
    raise insufficient_privilege using message = 'only coordinators can prepare replicated tables';
  end if;${unlessQuiet("format('pgxc_open_copy(%s)', relation)")}
  if not ${HAS_ALL_ROWS} then
    execute format($f$
      create or replace trigger pgxc_copy before update or delete on %2$s when (pgxc_check_caller()) execute function pgxc_refuse_key();
      drop statistics if exists pg_catalog.pgxc_code_%1$s;
      create statistics pg_catalog.pgxc_code_%1$s on (pgxc_check_reader('%1$s')) from %2$s;
      alter statistics pg_catalog.pgxc_code_%1$s set statistics 0$f$, relation, relation::regclass);
  end if;
end $$;
grant execute on function pgxc_check_reader, pgxc_reads_copy, pgxc_open_copy to public;`;

/** For each database of a datanode, after SET_UP_GUARDS. */
export const SET_UP_COPIES = REPORTS + CONDITION + PREPARE + READERS;
