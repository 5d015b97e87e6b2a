/**
 * A view reads its tables with the rights of its owner. These functions keep it so for a view that a
 * coordinator replaces by its query (execute/view-rights.ts).
 */
import { CALLER, OWN_STATEMENT } from './proofs.ts';

/** The beginning of a statement that reads a full view. */
export const READ_FULL_VIEW = `${OWN_STATEMENT}view */`;
/** The name of a table's full view, without the table's OID. */
export const FULL_VIEW = 'pg_catalog.pgxc_full_';

/**
 * For the gtm. Says how the current role gets the rows of a table that the view's owner sees: `reader`
 * with its own rights, `all` through its full view, or `none` if other policies apply to the owner.
 */
export const VIEW_RIGHTS = `
create or replace function pg_catalog.pgxc_view_rights(view oid, relation oid) returns text
language plpgsql stable set search_path = pg_catalog, pg_temp as $$
declare
  owner oid := (select relowner from pg_class where oid = view);
  is_bound bool := (select relrowsecurity and not (rolsuper or rolbypassrls)
      and (relforcerowsecurity or not pg_has_role(owner, relowner, 'usage'))
    from pg_class c, pg_roles r where c.oid = relation and r.oid = owner);
begin
  if not is_bound then
    return case when has_table_privilege(relation, 'select') and not row_security_active(relation) then 'reader' else 'all' end;
  end if;
  return case when row_security_active(relation) and not exists (
    select from pg_policy, unnest(polroles) as role where polrelid = relation and polcmd in ('r', '*') group by oid
    having bool_or(role = 0 or pg_has_role(owner, role, 'usage')) <> bool_or(role = 0 or pg_has_role(role, 'usage'))
  ) then 'reader' else 'none' end;
end $$;`;

const gate = (name: string, volatility: string): string => `
create or replace function pg_catalog.${name}() returns bool ${volatility} security definer
language plpgsql set search_path = pg_catalog, pg_temp set lc_messages = 'C' as $$
declare
  context text;
begin
  get diagnostics context = pg_context;
  if (context !~ ${CALLER} and starts_with(current_query(), '${READ_FULL_VIEW}') and pgxc_is_coordinator()) is not true then
    raise insufficient_privilege using message = 'only coordinators can read the tables of a view';
  end if;
  return true;
end $$;
grant execute on function pg_catalog.${name} to public;`;

/**
 * Each table on a datanode has a *full view*, which shows all its rows to a coordinator's own statements.
 * Unlike a function, a view lends rights without changing the role that plans and runs the query. It
 * is permanent, because a read-only transaction could not create it. It has the row as one value, so that
 * it hinders no ALTER TABLE, and is dropped with its table.
 *
 * One condition stops the planner before it shows statistics to a user's operator. The other one stops
 * stored code that executes the coordinator's prepared statement, or fetches from its portal.
 */
export const SET_UP_VIEWS = `${gate('pgxc_may_plan', 'immutable')}${gate('pgxc_may_read', 'stable')}

create or replace function pg_catalog.pgxc_create_full_view(relation regclass) returns void
language plpgsql set search_path = pg_catalog, pg_temp set allow_system_table_mods = on as $$
declare
  name text := '${FULL_VIEW}' || relation::oid;
  view oid;
begin
  execute format('create view %1$s as select (t.*)::%2$s as whole, tableoid = %3$L as is_own from %4$s t
    where pgxc_may_plan() and pgxc_may_read()', name, (select reltype::regtype from pg_class where oid = relation), relation::oid, relation);
  view := name::regclass;
  -- Default privileges may have granted more.
  execute format('revoke all on %1$s from public %2$s; grant select on %1$s to public', name, (
    select string_agg(', ' || grantee::regrole, '') from pg_class, aclexplode(relacl) where oid = view and grantee not in (0, relowner)));
  insert into pg_init_privs select oid, tableoid, 0, 'i', relacl from pg_class where oid = view;
  delete from pg_depend where classid = 'pg_class'::regclass and objid = view;
  delete from pg_depend where classid = 'pg_rewrite'::regclass and objid = (select oid from pg_rewrite where ev_class = view)
    and deptype = 'n' and refclassid <> 'pg_proc'::regclass;
  insert into pg_depend values ('pg_class'::regclass, view, 0, 'pg_class'::regclass, relation, 0, 'a');
end $$;
revoke all on function pg_catalog.pgxc_create_full_view from public;`;
