/** Finds the unlogged tables and sequences whose contents a promotion would lose. */
import { NO_SUCH_DATABASE } from './each-database.ts';
import { hasRows } from './has-rows.ts';
import { errnoOf, toReport } from '../system/errors.ts';
import { inSession, type Sql } from './sql.ts';

/** The search ends when it has found more than this. */
export const NAMED = 10;
/** No more relations than this are examined in a database. */
const EXAMINED = 100;

/** Stands for the result if findUnlogged() has failed. */
export const NOT_EXAMINED = '*.* (could not be examined)';

/** Only unlogged relations have an initialization fork, so the other databases need no session. */
const DATABASES = String.raw`
with folders(path) as (select 'base' union all
  select concat_ws('/', 'pg_tblspc', oid, version) from pg_tablespace, pg_ls_dir('pg_tblspc/' || oid, true, false) version
  where starts_with(version, 'PG_'))
select datname::text as name from pg_database d where datconnlimit <> -2
  and exists (select from folders, pg_ls_dir(path || '/' || d.oid, true, false) file where file like '%\_init')
order by 1`;

/** Citus would hide its shards, and send the temporary objects of hasRows() to other nodes. */
const WITHOUT_CITUS =
  "set citus.show_shards_for_app_name_prefixes = '*'; set citus.enable_ddl_propagation = off";

/**
 * With $1, tables without pages are left out. Unlike pg_relation_size(), this waits for no lock.
 * pgorbit's own tables are in the two schemas of the system.
 */
const RELATIONS = `
select c.oid, format('%I.%I', nspname, relname) as name, relkind = 'S' as "isSequence"
from pg_class c join pg_namespace n on n.oid = relnamespace
where relpersistence = 'u' and relkind in ('r', 'S') and nspname not in ('pg_catalog', 'information_schema')
  and case when $1 and relpersistence = 'u' then (pg_stat_file(pg_relation_filepath(c.oid), true)).size > 0 else true end
order by 1 limit ${EXAMINED + 1}`;

/** Indexes and TOAST tables have no contents but those of their tables. */
const FILES = `
select pg_relation_filepath(c.oid) as file, case when relkind in ('r', 'S')
  and nspname not in ('pg_catalog', 'information_schema') then format('%I.%I', nspname, relname) end as name
from pg_class c join pg_namespace n on n.oid = relnamespace where relpersistence = 'u'`;

const HORIZON = 'select pg_snapshot_xmin(pg_current_snapshot())::xid::text as horizon';

/** What a search has seen, for the look at the files after the shutdown (left-in-files.ts). */
export interface Known {
  /**
   * The names of the unlogged relations by their files, with null for those that don't count.
   * Null if the search has not seen them all.
   */
  files: Record<string, string | null> | null;
  /** All transactions before this ID had ended when the search began. */
  horizon?: number;
  /** All replication slots. */
  slots: string[];
}

export interface Search extends Known {
  found: string[];
}

interface Options {
  timeoutMs: number;
  /** Which tables are named. Only `with-rows` writes, and only `all` works on a standby. */
  tables: 'all' | 'with-pages' | 'with-rows' | 'none';
}

interface Relation {
  oid: number;
  name: string;
  isSequence: boolean;
}

async function hasContents(
  sql: Sql,
  { oid, name, isSequence }: Relation,
  { timeoutMs, tables }: Options,
): Promise<boolean> {
  if (tables === 'all') return true;
  if (!isSequence) return tables === 'with-pages' || hasRows(sql, name, timeoutMs);
  const called = 'select where pg_sequence_last_value($1::oid) is not null';
  return (await sql.query(called, [oid], { timeoutMs })).length > 0;
}

/**
 * Names the first of them as DATABASE.SCHEMA.NAME. What could not be examined, for a lock, an error or
 * lack of time, may have contents, and is named as such.
 * @param server a superuser's session with pgorbit's search_path
 * @param open returns another such session, which this function closes
 * @throws if the databases can't be listed
 */
export async function searchLosses(
  server: Sql,
  open: (database: string) => Sql,
  { timeoutMs, tables }: Options,
): Promise<Search> {
  const end = performance.now() + timeoutMs;
  const left = (): number => {
    const ms = Math.ceil(end - performance.now());
    if (ms <= 0) throw new Error('the time has run out');
    return ms;
  };
  const listed = 'select slot_name::text as name from pg_replication_slots where not temporary';
  const slots = (await server.query<{ name: string }>(listed, [], { timeoutMs })).map(
    ({ name }) => name,
  );
  if (tables === 'none') return { found: [], files: null, slots };
  const [snapshot] = await server.query<{ horizon: string }>(HORIZON, [], { timeoutMs });
  const files: Known['files'] = {};
  let isComplete = true;
  const databases = await server.query<{ name: string }>(DATABASES, [], { timeoutMs });
  const found: string[] = [];
  for (const { name: database } of databases) {
    let subject = '*';
    try {
      left();
      await inSession(open(database), async (sql) => {
        await sql.query(WITHOUT_CITUS, [], { timeoutMs: left() });
        const stored = await sql.query<{ file: string; name: string | null }>(FILES, [], {
          timeoutMs: left(),
        });
        for (const { file, name } of stored) files[file] = name && `${database}.${name}`;
        const relations = await sql.query<Relation>(RELATIONS, [tables !== 'all'], {
          timeoutMs: left(),
        });
        for (const one of relations.slice(0, EXAMINED)) {
          if (found.length > NAMED) return;
          subject = one.name;
          if (await hasContents(sql, one, { timeoutMs: left(), tables }))
            found.push(`${database}.${one.name}`);
        }
        if (relations.length > EXAMINED) found.push(`${database}.* (too many to examine)`);
      });
    } catch (error) {
      if (errnoOf(error) === NO_SUCH_DATABASE) continue;
      isComplete = false;
      found.push(`${database}.${subject} (could not be examined: ${toReport(error).message})`);
    }
    if (found.length > NAMED)
      return { found: [...found.slice(0, NAMED), 'and more'], files: null, slots };
  }
  return { found, files: isComplete ? files : null, slots, horizon: Number(snapshot!.horizon) };
}

/**
 * Only the names that searchLosses() finds.
 * @param options.all also names the empty ones
 */
export const findUnlogged = async (
  server: Sql,
  open: (database: string) => Sql,
  { timeoutMs, all = false }: { timeoutMs: number; all?: boolean },
): Promise<string[]> =>
  (await searchLosses(server, open, { timeoutMs, tables: all ? 'all' : 'with-rows' })).found;
