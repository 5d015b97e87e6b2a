/**
 * Finds *stale* composite values, which carry a version (catalogs.ts) that their type has lost.
 * pgorbit 0.2.0 has left them when it upgraded from PostgreSQL 15.20 to 18.6. That release of
 * PostgreSQL reads them, and 18.7 refuses to.
 */
import { errnoOf } from '../../system/errors.ts';
import { firstOf } from '../../system/first-of.ts';
import { CONFINED } from '../confined.ts';
import { foreignAuthorOf } from '../foreign-code.ts';
import { inEachDatabase } from '../each-database.ts';
import type { Sql } from '../sql.ts';
import { CONTAINED_TYPES } from './survey.ts';

/** Needed after major upgrades by 0.2.0: the code of the problem, and the kind of its event. */
export const STALE_VALUES = 'composite-values-stale';

interface StaleColumn {
  database: string;
  /** The qualified name, quoted for SQL. */
  name: string;
  /** The statements that store its values anew. */
  repair: string;
}

/** All values from before the upgrade are stale, so the first ones of a column tell. */
const SAMPLE = 10_000;
const LIMIT = { timeoutMs: 600_000 };
/** SQLSTATEs of a table that is dropped or locked, and of a materialized view without data. */
const NOT_NOW = /^(42P01|42703|55P03|55000)$/;

const COLUMNS = `with recursive ${CONTAINED_TYPES},
  holds (type, composite) as (
    select reltype, reltype from pg_class c where oid >= 16384 and reltype <> 0 and not exists (
      select from pg_attribute where attrelid = c.oid and strpos(attoptions::text, 'pg_attver=') > 0)
    union select outside, composite from contains join holds on inside = type where outside <> 0)
  select attrelid::regclass::text as table, quote_ident(attname) as column, relkind = 'm' as "isView",
    format_type(atttypid, atttypmod) as type, array_agg(composite::int8::text) as composites
  from pg_attribute join pg_class c on c.oid = attrelid join holds on type = atttypid
  where attrelid >= 16384 and relkind in ('r', 'm') and relpersistence <> 't'
  group by 1, 2, 3, 4 order by 1, 2`;

interface Column {
  table: string;
  column: string;
  isView: boolean;
  type: string;
  composites: string[];
}

/**
 * The header of a composite value in hexadecimal: half of the version, the type, the other half, and
 * VersionedDatumOffsetNumber. The version 0 is that of a type without one.
 */
function versioned(type: string): string {
  const oid = Buffer.alloc(4);
  oid.writeUInt32LE(Number(type));
  const hex = oid.toString('hex');
  return `(?!0{8}${hex}0{8}).{8}${hex}.{8}fcff`;
}

/**
 * Puts a row into pg_temp.found if the column has stale values. Planning a query runs the functions in
 * the table's indexes, so its owner does that. The view, whose creation plans nothing, lets the owner
 * see all rows. byteasend() returns its argument as it is stored, without looking into it.
 */
const sampleOf = ({ table, column, composites }: Column): string => `
  set local lock_timeout = '2s'; set local session_replication_role = replica; set local constraint_exclusion = off;
  set local jit = off; set local pgorbit.path = 'pg_catalog, pg_temp';
  create extension if not exists plpgsql; ${CONFINED};
  create view pg_temp.stored as select ${column} as value from only ${table};
  create table pg_temp.found ();
  do $$ declare owner text; begin
    -- The names may mean something else by now, and byteasend() would take a number for an address.
    select coalesce(${foreignAuthorOf('c.oid')}, pg_get_userbyid(relowner)) into owner from pg_rewrite r
      join pg_depend on (classid, objid) = (r.tableoid, r.oid) join pg_class c on (refclassid, refobjid) = (c.tableoid, c.oid)
      join pg_attribute on (attrelid, attnum) = (c.oid, refobjsubid)
      where ev_class = 'pg_temp.stored'::regclass and relkind in ('r', 'm') and attlen = -1;
    if not found then return; end if;
    create function pg_temp.bytes_of(pg_temp.stored.value%type) returns bytea language internal strict as 'byteasend';
    create view pg_temp.stale as
      select from (select pg_temp.bytes_of(value) as bytes from pg_temp.stored
        where pg_temp.bytes_of(value) is not null limit ${SAMPLE}) sample
      where encode(substr(bytes, 1, 4096), 'hex') ~ '${composites.map(versioned).join('|')}' limit 1;
    grant execute on function pg_temp.bytes_of to public;
    grant select on pg_temp.stale to public;
    grant insert on pg_temp.found to public;
    call pg_temp.confined(owner, 'insert into pg_temp.found select from pg_temp.stale');
  end $$`;

/** Needed after major upgrades by 0.2.0. It changes nothing, but needs a primary. */
export const findStaleValues = (open: (database: string) => Sql): Promise<StaleColumn[]> =>
  inEachDatabase(open, staleIn);

async function staleIn(sql: Sql, database: string): Promise<StaleColumn[]> {
  const found: StaleColumn[] = [];
  for (const one of await sql.query<Column>(COLUMNS, [], LIMIT)) {
    const { table, column, type } = one;
    const stale = await sql
      .query(`begin; ${sampleOf(one)}`, [], LIMIT)
      .then(() => sql.query('select from pg_temp.found'))
      .catch((error: unknown) => {
        if (!NOT_NOW.test(errnoOf(error) ?? '')) throw error;
        return [];
      });
    await sql.query('rollback');
    const repair = one.isView
      ? `refresh materialized view ${table}`
      : `update only ${table} set ${column} = ${column}::text::${type}; reindex table ${table}`;
    if (stale.length > 0) found.push({ database, name: `${table}.${column}`, repair });
  }
  return found;
}

/** Needed after major upgrades by 0.2.0. `columns` must not be empty. Pure. */
export function describeStale(columns: readonly StaleColumn[]): { message: string; hint: string } {
  const { database } = columns[0]!;
  const first = columns.filter((one) => one.database === database).slice(0, 3);
  const names = columns.map((one) => `${one.name} in ${one.database}`);
  return {
    message: `a major upgrade has left composite values that PostgreSQL 18.7 and later can't read: ${firstOf(names, 10)}`,
    hint: `store them anew before a minor update. In database ${database}, run: ${first.map(({ repair }) => repair).join('; ')}${columns.length > first.length ? ', and likewise for the others' : ''}. If reading them fails already, begin with: set composite_type_mismatch = disabled`,
  };
}
