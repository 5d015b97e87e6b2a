/** Finds out whether a user's table has rows. Its owner plans the query, since that runs its functions. */
import { CONFINED } from './confined.ts';
import { foreignAuthorOf } from './foreign-code.ts';
import { withoutTriggers } from './event-triggers.ts';
import { OWN_STATEMENT } from './own-statement.ts';
import type { Sql } from './sql.ts';

/** The view lets the owner see all rows, and says which table the name has meant. */
const lookInto = (table: string): string => `
  set local jit = off; set local pgorbit.path = 'pg_catalog, pg_temp';
  create extension if not exists plpgsql; ${CONFINED};
  create view pg_temp.first as select from only ${table} limit 1; grant select on pg_temp.first to public;
  create table pg_temp.found (); grant insert on pg_temp.found to public;
  do $$ declare owner text; begin
    select coalesce(${foreignAuthorOf('c.oid')}, pg_get_userbyid(relowner)) into strict owner from pg_rewrite r
      join pg_depend on (classid, objid) = (r.tableoid, r.oid) join pg_class c on (refclassid, refobjid) = (c.tableoid, c.oid)
      where ev_class = 'pg_temp.first'::regclass and c.oid <> ev_class;
    call pg_temp.confined(owner, '${OWN_STATEMENT}look */ insert into pg_temp.found select from pg_temp.first');
  end $$`;

/**
 * Changes nothing, but needs a superuser's session on a primary. After an error, close the session.
 * @param table the qualified name, quoted for SQL
 */
export async function hasRows(sql: Sql, table: string, timeoutMs: number): Promise<boolean> {
  await sql.query(`begin read write; ${withoutTriggers(lookInto(table))}`, [], { timeoutMs });
  const found = await sql.query('select from pg_temp.found');
  await sql.query('rollback');
  return found.length > 0;
}
