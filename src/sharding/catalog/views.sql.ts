/**
 * A view reads its tables with the rights of its owner. These functions keep it so for a view that a
 * coordinator replaces by its query (execute/view-rights.ts).
 */
import { untrustedPlanningCode } from '../../engine/privileged.ts';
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

/** Being volatile, this check sees what was committed while it waited for its lock. */
const CHECK_PLANNING = `
create or replace function pg_catalog.pgxc_check_planning(relation regclass) returns void
language plpgsql set search_path = pg_catalog, pg_temp set jit = off as $$
declare
  culprit regprocedure;
begin
  execute format('lock %s in access share mode', relation);
  culprit := ${untrustedPlanningCode('relation')};
  if culprit is not null then
    raise feature_not_supported using
      message = format('a view cannot read table %s with the rights of its owner', relation),
      detail = format('An index, a statistics object or a partition key uses function %s, which would run as a superuser.', culprit),
      hint = 'Make a superuser the owner of the function, or let the role read the table itself.';
  end if;
end $$;`;

const NAME = '(?:"[^"]*")+';
/** The form of `Part.through.all`. It captures the columns with their casts, ONLY, and the table. */
const REQUEST = `^select ((?:[^"]|"[^"]*")*) from (only )?(${NAME}[.]${NAME})$`;

/**
 * Returns the query for a request, of which it takes only the names of a table and of its columns. A
 * domain that is NOT VALID is read as its base type, as in pgxc_type_of_copy().
 */
const QUERY_FOR = `
create or replace function pg_catalog.pgxc_query_for(request text) returns text
language plpgsql set search_path = pg_catalog, pg_temp set jit = off as $$
declare
  parts text[] := regexp_match(request, '${REQUEST}');
  relation regclass := parts[3];
  list text;
begin
  perform from pg_identify_object('pg_class'::regclass, relation, 0) where type = 'table' and not starts_with(schema, 'pg_');
  if not found then
    raise insufficient_privilege using message = 'only columns of a distributed table can be read for a view';
  end if;
  perform pgxc_check_planning(relation);
  select string_agg(concat(token[1], (
    with recursive types(id, modifier, is_lost) as (
      select atttypid, atttypmod, false from pg_attribute where attrelid = relation and attname = (parse_ident(token[1]))[1]::name
      union all
      select typbasetype, typtypmod, is_lost or exists (select from pg_constraint where contypid = id and not convalidated)
      from types join pg_type on oid = id and typtype = 'd')
    select '::' || format_type(id, modifier) from types join pg_type on oid = id
    where is_lost and typtype <> 'd' and typnamespace = 'pg_catalog'::regnamespace)), ', ' order by place)
  into list from regexp_matches(parts[1], '(${NAME})(::)?', 'g') with ordinality as tokens(token, place) where token[2] is not null;
  return format('select %s from %s%s', coalesce(list, 'null::text'), parts[2], relation);
end $$;
revoke all on function pg_catalog.pgxc_query_for from public;`;

/** For each database of a datanode. Being stable, it uses the snapshot of the calling statement. */
export const SET_UP_VIEWS = `${CHECK_PLANNING}
${QUERY_FOR}

create or replace function pg_catalog.pgxc_read_all(query text) returns setof record stable security definer
language plpgsql set search_path = pg_catalog, pg_temp set constraint_exclusion = off as $$
begin
  if not (starts_with(current_query(), '${READ_ALL}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can read the tables of a view';
  end if;
  return query execute '${READ_ALL} ' || pgxc_query_for(query);
end $$;`;
