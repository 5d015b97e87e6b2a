/** Temporary routines with which a superuser's session runs a statement as another role. */

/**
 * Almost any DDL can run code of an object's owner: even parsing a constant checks its domain. That
 * code could undo a SET ROLE. From a security definer function it could still leave settings,
 * cursors and deferred triggers behind for the superuser. PostgreSQL prevents all this in a
 * "security-restricted operation", which is how ANALYZE evaluates the expressions of an index. So
 * the statement is run by such an expression, on a table of that role with a single row.
 *
 * Set `pgorbit.path` to its search path, and call pg_temp.confined(). A routine that the statement
 * left in pg_temp could be a better match for the session's later calls, so that is an error.
 */
export const CONFINED = `
create sequence pg_temp.runs; grant usage on pg_temp.runs to public;
create function pg_temp.on_path(statement text) returns void language plpgsql set search_path = pg_catalog, pg_temp as $$ begin
  perform set_config('search_path', current_setting('pgorbit.path'), true);
  execute statement;
end $$;
create function pg_temp.run_statement(who text) returns int language plpgsql as $$ begin
  if current_setting('pgorbit.statement') = '' then return 0; end if;
  if current_user <> who or who <> current_setting('pgorbit.role') then raise 'the role has changed'; end if;
  perform nextval('pg_temp.runs');
  perform pg_temp.on_path(current_setting('pgorbit.statement'));
  return 0;
end $$;
create function pg_temp.indexed(who text) returns int immutable language plpgsql as
  $$ begin return pg_temp.run_statement(who); end $$;
grant execute on function pg_temp.on_path, pg_temp.run_statement, pg_temp.indexed to public;

create procedure pg_temp.confined(who text, statement text) language plpgsql as $$
declare cell text := 'pg_temp.role_' || quote_ident(who)::regrole::oid; earlier int8 := nextval('pg_temp.runs');
begin
  if to_regclass(cell) is null then
    perform set_config('pgorbit.statement', '', true);
    execute format('create table %1$s as select %2$L::text as who;
      create index on %1$s (pg_temp.indexed(who)); alter table %1$s owner to %2$I', cell, who);
  end if;
  perform set_config('pgorbit.statement', statement, true), set_config('pgorbit.role', who, true);
  execute 'analyze ' || cell;
  if currval('pg_temp.runs') <> earlier + 1 then raise 'the statement has not run exactly once'; end if;
  perform from pg_depend where refclassid = 'pg_namespace'::regclass and refobjid = pg_my_temp_schema() and classid = 'pg_proc'::regclass
    and (select pg_get_userbyid(proowner) from pg_proc where oid = objid) <> current_user;
  if found then raise 'code of role % has created a temporary routine', who; end if;
end $$`;
