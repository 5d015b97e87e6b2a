/**
 * What a datanode has only for coordinators of earlier releases. They read the secret from pgxc_secret,
 * and the tables of a view with pgxc_read_all(), which plans them as a superuser. Concurrent DDL can
 * escape its check, so these objects are dropped when the upgrade is over.
 */
import { untrustedPlanningCode } from '../../engine/privileged.ts';
import { OWN_STATEMENT, SECRETS, SERVES_EARLIER } from './proofs.ts';

/** The beginning of a statement that calls pgxc_read_all(). */
export const READ_ALL = `${OWN_STATEMENT}read */`;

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

/** Being stable, it uses the snapshot of the calling statement. */
const READER = `${CHECK_PLANNING}
${QUERY_FOR}

create or replace function pg_catalog.pgxc_read_all(query text) returns setof record stable security definer
language plpgsql set search_path = pg_catalog, pg_temp set constraint_exclusion = off as $$
begin
  if not (starts_with(current_query(), '${READ_ALL}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can read the tables of a view';
  end if;
  return query execute '${READ_ALL} ' || pgxc_query_for(query);
end $$;`;

/** Follows SET_UP_DATANODE in its transaction. Reading the view needs the privilege on its function. */
export const SERVE_EARLIER = `${READER}
do $$ begin
  if not ${SERVES_EARLIER} then
    create view pg_catalog.pgxc_secret as ${SECRETS};
  end if;
  if to_regrole('pgorbit_monitor') is not null then
    grant select on pg_catalog.pgxc_secret to pgorbit_monitor;
  end if;
end $$;`;

/** Replaces the objects that an earlier release has installed. */
export const MEND_EARLIER = `
do $mend$ begin
  if to_regproc('pgxc_read_all') is not null or exists (table pgxc_former_secret) then
    ${SERVE_EARLIER}
  end if;
end $mend$;`;

/** For a superuser, after guardOldTables(). */
export const DROP_EARLIER = `
set local client_min_messages = warning;
drop view if exists pg_catalog.pgxc_secret;
drop function if exists pg_catalog.pgxc_read_all, pg_catalog.pgxc_query_for, pg_catalog.pgxc_check_planning;
delete from pg_catalog.pgxc_former_secret;`;
