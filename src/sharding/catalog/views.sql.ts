/**
 * A view reads its tables with the rights of its owner. These functions keep it so for a view that a
 * coordinator replaces by its query (execute/view-rights.ts).
 */
import { OWN_STATEMENT } from './proofs.ts';

/** The beginning of a statement that calls pgxc_read_all(). */
export const READ_ALL = `${OWN_STATEMENT}read */`;

/**
 * For the gtm. Says how the current role gets the rows of a table that the view's owner sees: `reader`
 * with its own rights, `all` with pgxc_read_all(), or `none` if other policies apply to the owner.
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

/** For each database of a datanode. Being stable, it uses the snapshot of the calling statement. */
export const SET_UP_VIEWS = `
create or replace function pg_catalog.pgxc_read_all(query text) returns setof record stable security definer
language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  if not (starts_with(current_query(), '${READ_ALL}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can read the tables of a view';
  end if;
  return query execute '${READ_ALL} ' || query;
end $$;`;
