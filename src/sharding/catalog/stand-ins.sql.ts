/**
 * A stand-in is a view on a datanode through which one statement of a coordinator writes a table, if
 * it would otherwise need more rights than the client's statement (execute/stand-ins.ts). Unlike a
 * function, a view lends rights without changing the role that runs triggers and constraints. It is
 * dropped in the same transaction, so no other session ever sees it.
 */
import { CALLER, OWN_STATEMENT } from './proofs.ts';

/** The beginning of the statements that call these functions. They run no code of users. */
export const STAND_IN = `${OWN_STATEMENT}stand-in */`;

const PLPGSQL = 'language plpgsql set search_path = pg_catalog, pg_temp';
const DEFINER = `security definer ${PLPGSQL} set session_replication_role = replica set allow_system_table_mods = on`;

const COMMON = `
create or replace function pg_catalog.pgxc_stand_in_name(relation oid) returns text ${PLPGSQL} as $$
begin
  if not (starts_with(current_query(), '${STAND_IN}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can call this function';
  end if;
  if starts_with((pg_identify_object('pg_class'::regclass, relation, 0)).schema, 'pg_') then
    raise insufficient_privilege using message = 'a system catalog cannot have a stand-in';
  end if;
  return format('pg_catalog.pgxc_rows_%s_%s', pg_current_xact_id(), relation);
end $$;

create or replace function pg_catalog.pgxc_drop_stand_in(relation oid) returns void ${DEFINER} as $$
begin
  execute 'drop view ' || pgxc_stand_in_name(relation);
end $$;`;

/**
 * This stand-in needs no privilege on the table, and no policy applies: the first copy has checked
 * both. The planner evaluates its condition, which keeps stored code from using it.
 */
const FOR_COPIES = `
create or replace function pg_catalog.pgxc_has_no_caller() returns bool immutable security definer
${PLPGSQL} set lc_messages = 'C' as $$
declare
  context text;
begin
  get diagnostics context = pg_context;
  if context ~ ${CALLER} then
    raise insufficient_privilege using message = 'only coordinators can use this view';
  end if;
  return true;
end $$;

create or replace function pg_catalog.pgxc_stand_in_for_copy(relation oid, writer name) returns text ${DEFINER} as $$
declare
  stand_in text := pgxc_stand_in_name(relation);
begin
  execute format('create view %s as select *, tableoid, ctid, xmax from %s %s where pgxc_has_no_caller() with check option',
    stand_in, (select 'only' from pg_class where oid = relation and relkind = 'r'), relation::regclass);
  execute format('grant select, insert, update, delete on %s to %I', stand_in, writer);
  return stand_in;
end $$;`;

/**
 * This stand-in has the writer's own privileges and policies. Its defaults yield the given values, one
 * for each row, and a column that is left to its default needs no privilege.
 *
 * PostgreSQL would demand SELECT on all columns of the view as soon as a statement reads one
 * (rewriteTargetView() in rewriteHandler.c). The privileges on the view's columns replace that check.
 */
const FOR_DEFAULTS = `
create or replace function pg_catalog.pgxc_next_default(list jsonb, counter text) returns text ${PLPGSQL} as $$
begin
  return list ->> (set_config(counter, (current_setting(counter)::int + 1)::text, true)::int % jsonb_array_length(list));
end $$;

create or replace function pg_catalog.pgxc_stand_in_with_defaults(relation oid, writer name, names text[], lists text[])
returns text ${DEFINER} as $$
declare
  stand_in text := pgxc_stand_in_name(relation);
  one record;
begin
  execute format('create view %s with (security_invoker) as table %s', stand_in, relation::regclass);
  update pg_rewrite set ev_action = pgxc_expression('', regexp_replace(ev_action, ' :selectedCols [(]b[ 0-9]*[)]', ' :selectedCols (b)', 'g'))
  where ev_class = stand_in::regclass;
  -- This undoes the superuser's default privileges, and makes the server read the view again.
  update pg_class set relacl = null where oid = stand_in::regclass;
  execute format('grant insert, update %s on %s to %I', (
    select ', select (' || string_agg(quote_ident(attname), ', ') || ')' from pg_attribute
    where attrelid = relation and attnum > 0 and has_column_privilege(writer, relation, attnum, 'select')), stand_in, writer);
  for one in select attname, to_jsonb(lists[n:n]) -> 0 as list, 'pgorbit.default_' || n as counter,
      format_type(coalesce(nullif(typbasetype, 0), atttypid), -1) as type
    from pg_attribute join pg_type t on t.oid = atttypid, array_position(names, attname::text collate "default") as n
    where attrelid = relation and n is not null
  loop
    perform set_config(one.counter, '-1', true);
    execute format('alter view %s alter %I set default pgxc_next_default(%L, %L)::%s', stand_in, one.attname, one.list, one.counter, one.type);
  end loop;
  return stand_in;
end $$;`;

/** The superuser's default privileges may withhold this. */
const GRANT = `
grant execute on function pgxc_drop_stand_in, pgxc_has_no_caller, pgxc_stand_in_for_copy, pgxc_next_default,
  pgxc_stand_in_with_defaults to public;`;

/** For each database of a datanode, after SET_UP_COPIES. */
export const SET_UP_STAND_INS = COMMON + FOR_COPIES + FOR_DEFAULTS + GRANT;
