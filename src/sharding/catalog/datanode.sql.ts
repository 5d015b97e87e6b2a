/** What coordinators need on the datanodes, and the functions with which they move rows. */
import { GATE, SET_UP_GATE } from '../commit/gate.ts';
import { markAsBuiltIn } from './catalog.sql.ts';
import { SET_UP_CONTACT } from './contact.ts';
import { SET_UP_COPIES } from './copies.sql.ts';
import { BY_INDEX } from './definitions.sql.ts';
import { setUpGtmRows } from './gtm-rows.sql.ts';
import { SET_UP_GUARDS } from './guards.sql.ts';
import { SET_UP_PROOFS } from './proofs.ts';
import { SET_UP_VIEWS } from './views.sql.ts';
import { SET_UP_STAND_INS } from './stand-ins.sql.ts';

/**
 * The map is the assignment of rows to datanodes; each move of rows increases its version
 * (pgxc_map). This setting tells a datanode which version the session's statements are routed by.
 */
export const MAP_SETTING = 'pgorbit.map';
/** The OIDs of more tables whose rows ALTER TABLE … TO NODE puts in their places, as an array. */
export const REPAIR_SETTING = 'pgorbit.repair';
export const OLD_MAP = 'could not serialize access because the rows of a table have been moved';

const PLPGSQL = 'language plpgsql set search_path = pg_catalog, pg_temp';

/**
 * A table whose rows have moved gets a guard: an empty index with the predicate
 * pgxc_guard(VERSION). As the function is declared immutable, a server process calls it on its
 * first use of the table after the move, holding the table's lock, and caches the result
 * (RelationGetIndexPredicate()). The datanode thus refuses statements routed by an older map, even
 * if they waited for the move's lock or come from a coordinator that is unaware of the move.
 */
const GUARD = `
create or replace function pg_catalog.pgxc_guard(version int8) returns bool immutable parallel safe ${PLPGSQL} as $$
begin
  if nullif(current_setting('${MAP_SETTING}', true), '')::int8 < version then
    raise serialization_failure using message = '${OLD_MAP}', hint = 'Run the transaction again.';
  end if;
  return false;
end $$;

create or replace function pg_catalog.pgxc_guards(tables regclass[]) returns setof regclass ${PLPGSQL} ${BY_INDEX} as $$
begin
  return query select indexrelid::regclass from pg_index where indrelid = any (tables) and
    case when indrelid = any (tables) then pg_get_expr(indpred, indrelid) ~ '^pgxc_guard[(][(][0-9]+[)]::bigint[)]$' end;
end $$;

-- The planner ignores a new index for a while if the table has broken HOT chains, which cannot
-- matter to an empty index.
create or replace function pg_catalog.pgxc_enable_guards(tables regclass[]) returns void security definer ${PLPGSQL} ${BY_INDEX} as $$
begin
  update pg_index set indcheckxmin = false where indcheckxmin and indexrelid = any (array(select pgxc_guards(tables)));
end $$;

create or replace function pg_catalog.pgxc_set_guards(tables regclass[], version int8) returns void ${PLPGSQL} ${BY_INDEX} as $$
declare
  one regclass;
begin
  foreach one in array array(select oid from pg_class where oid = any (array(select pgxc_guards(tables))) and not relispartition) loop
    execute format('drop index %s', one);
  end loop;
  -- A partition gets the index from its parent.
  for one in select oid from pg_class where oid = any (tables) and not (relispartition
    and exists (select from pg_inherits where inhrelid = oid and inhparent = any (tables)))
  loop
    execute format('create index on %s (pgxc_guard(0)) where pgxc_guard(%s)', one, version);
  end loop;
  perform pgxc_enable_guards(tables);
end $$;`;

/**
 * A WITH query `actions`, with the clauses of ALTER TABLE for pgxc_suspend() and those that undo them.
 * In the order of `after`, the foreign keys are checked before row security returns.
 */
export const suspendActions = (tables: string): string => `
  with recursive keys(id) as (
    select oid from pg_constraint where contype = 'f' and (conrelid = any (${tables}) or confrelid = any (${tables}))
    union select conparentid from pg_constraint join keys on oid = id
  ), actions(relation, before, after) as (
    select conrelid, format('drop constraint %I', conname), format('add constraint %I %s', conname, pg_get_constraintdef(oid))
    from pg_constraint join keys on oid = id where conparentid = 0
    union all
    select conrelid, format('drop constraint %I', conname), format('add constraint %I %s', conname, pg_get_constraintdef(oid))
    from pg_constraint where conrelid = any (${tables}) and contype in ('c', 'n') and not convalidated and coninhcount = 0
    union all
    select oid, 'disable ' || what, 'enable ' || case mode when 'A' then 'always ' when 'R' then 'replica ' else '' end || what
    from pg_class join (
      select tgrelid, format('trigger %I', tgname), tgenabled from pg_trigger
      where not tgisinternal and not starts_with(tgname, 'pgxc_')
      union all select ev_class, format('rule %I', rulename), ev_enabled from pg_rewrite
    ) as reactions(oid, what, mode) using (oid)
    where oid = any (${tables}) and relkind = 'r' and mode <> 'D'
    union all
    select oid, 'no force row level security', 'force row level security'
    from pg_class where relforcerowsecurity and (oid = any (${tables}) or pg_has_role(relowner, 'usage')
      and oid in (select unnest(array[conrelid, confrelid]) from pg_constraint c join keys on c.oid = id))
  )`;

/**
 * Disables everything that would react to moving rows or hide rows: foreign keys, constraints that
 * old rows may violate, triggers, rules and row security. Returns the statements that restore them and
 * recheck the foreign keys. Unlike session_replication_role, this needs no superuser. The triggers
 * that belong to the former distribution are dropped.
 */
const SUSPEND = `
create or replace function pg_catalog.pgxc_suspend(tables regclass[]) returns text ${PLPGSQL} as $$
declare
  suspend text;
  resume text;
begin
  ${suspendActions('tables')}
  select string_agg(format('alter table %s %s', relation::regclass, before), '; '),
    string_agg(format('alter table %s %s', relation::regclass, after), '; ' order by after)
  into suspend, resume from actions;
  execute coalesce(suspend, '');
  execute (select coalesce(string_agg(format('drop trigger %I on %s', tgname, tgrelid::regclass), '; '), '')
    from pg_trigger where tgrelid = any (tables) and tgname in ('pgxc_change', 'pgxc_cascade', 'pgxc_copy', 'pgxc_key'));
  return resume;
end $$;`;

/** A superuser has to execute this in each database of a datanode, and then guardOldTables() and guardGtmRows(). */
export const SET_UP_DATANODE =
  SET_UP_PROOFS +
  SET_UP_VIEWS +
  SET_UP_GUARDS +
  setUpGtmRows(MAP_SETTING) +
  SET_UP_COPIES +
  SET_UP_STAND_INS +
  SET_UP_CONTACT +
  SET_UP_GATE +
  markAsBuiltIn([GATE]) +
  GUARD +
  SUSPEND;

/** For the gtm, so that a datanode that copies it can take rows at once. */
export const SET_UP_MOVES = GUARD + SUSPEND;
