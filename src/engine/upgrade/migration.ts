/**
 * The incompatibilities that the section "Migration" of the release notes names, and that neither
 * pg_upgrade nor the other checks refuse. Pure.
 */
import { MIGRATION_NOTE, type UpgradeNote } from '../../model/upgrade.ts';
import { firstOf } from '../../system/first-of.ts';

interface Item {
  /** The version that has changed it. */
  since: number;
  /** Selects the names of the objects that are affected. */
  affected: string;
  /** Whether they are shared by all databases. */
  shared?: true;
  text: string;
}

const OWN_FUNCTIONS = `pg_proc p join pg_language l on l.oid = prolang where p.oid >= 16384
  and not exists (select from pg_depend where (classid, objid, deptype) = ('pg_proc'::regclass, p.oid, 'e'))`;
const mentioning = (pattern: string): string =>
  `select p.oid::regproc::text from ${OWN_FUNCTIONS} and prosrc ~* '${pattern}'`;

/**
 * The functions that indexes, materialized views and statistics reach, also through views, operators,
 * aggregates, domains and parsed functions. One that sets the search path passes it on to the others.
 */
const MAINTAINED = `with recursive reached(catalog, id) as (
    select tableoid, oid from pg_class where relkind in ('i', 'I', 'm') and oid >= 16384
    union select tableoid, oid from pg_statistic_ext
    union select used.* from reached, lateral (
      select refclassid, refobjid from pg_depend where (classid, objid) = (catalog, id)
        and not exists (select from pg_class c where (c.tableoid, c.oid) = (refclassid, refobjid) and relkind <> 'v')
        and not exists (select from pg_proc f where (f.tableoid, f.oid) = (refclassid, refobjid) and concat(proconfig) ~ 'search_path=')
      union all select tableoid, oid from pg_rewrite where catalog = 'pg_class'::regclass and ev_class = id and ev_type = '1'
      union all select tableoid, oid from pg_constraint where catalog = 'pg_type'::regclass and contypid = id) used)
  select id from reached where catalog = 'pg_proc'::regclass`;

const ITEMS: readonly Item[] = [
  {
    since: 16,
    affected: `${mentioning('\\mcursor\\s*(for|is|\\()')}
      and (prorettype = 'refcursor'::regtype or prosrc ~* '\\mopen\\M')`,
    text: "a bound cursor of PL/pgSQL no longer has its variable's name unless the function assigns it",
  },
  {
    since: 16,
    affected: mentioning('pg_get_wal_(records_info|stats)_till_end_of_wal'),
    text: 'pg_walinspect lacks the functions that end in _till_end_of_wal, which these functions use',
  },
  {
    since: 16,
    shared: true,
    affected: 'select rolname::text from pg_roles where rolcreaterole and not rolsuper',
    text: 'a role with CREATEROLE manages only the roles on which it has ADMIN OPTION',
  },
  {
    since: 17,
    affected: `select p.oid::regproc::text from ${OWN_FUNCTIONS}
      and lanname in ('sql', 'plpgsql') and prosqlbody is null and p.oid in (${MAINTAINED})`,
    text: 'REINDEX, ANALYZE and REFRESH ignore the search path, so functions of indexes, statistics and materialized views need qualified names or SET search_path',
  },
  {
    since: 17,
    affected: mentioning(
      'pg_stat_(bgwriter|progress_vacuum|statements|slru)|(coll|dat)iculocale|element_types',
    ),
    text: 'columns of statistics views and catalogs were renamed or removed, which these functions may use',
  },
  {
    since: 17,
    affected: mentioning('pg_walfile_name|(att|stx)stattarget|pgrowlocks'),
    text: 'pg_walfile_name(), pgrowlocks() and the statistics targets in the catalogs can have other values, which these functions may use',
  },
  {
    since: 18,
    shared: true,
    affected: "select rolname::text from pg_authid where rolpassword like 'md5%'",
    text: 'MD5 passwords are deprecated; set these again',
  },
  {
    since: 18,
    affected: `select format('%I on %s', tgname, tgrelid::regclass) from pg_trigger
      where tgdeferrable and not tgisinternal`,
    text: 'a deferred trigger runs as the role that has caused it, not as the one that commits',
  },
  {
    since: 18,
    affected: "select oid::regclass::text from pg_class where relkind = 'r' and relhassubclass",
    text: 'VACUUM and ANALYZE also process the children of a table, unless they say ONLY',
  },
  {
    since: 19,
    shared: true,
    affected: `select name || ' = ' || setting from pg_settings
      where name = 'max_locks_per_transaction' and setting::int > 64`,
    text: 'the lock table holds half as many locks for the same setting; double it',
  },
  {
    since: 19,
    affected: `select srvname::text from pg_foreign_server join pg_foreign_data_wrapper w on w.oid = srvfdw
      where fdwname = 'postgres_fdw'`,
    text: 'a read-only transaction is read-only on the servers of postgres_fdw, too',
  },
];

/** What only the applications can tell. */
const UNSEEN: Record<number, string> = {
  16: 'REINDEX DATABASE leaves out the catalogs; a membership keeps the INHERIT with which it was granted; SHOW lc_collate and lc_ctype fail; a rule ON SELECT no longer turns a table into a view; pg_walinspect lacks the functions that end in _till_end_of_wal',
  17: 'creating and maintaining indexes and materialized views ignores the search path in their functions; monitoring finds other columns in pg_stat_bgwriter, pg_stat_statements and pg_stat_progress_vacuum; an interval has "ago" only at its end; at the boundary of two segments, pg_walfile_name() names the later one; SET SESSION AUTHORIZATION needs a user who is still a superuser; the default of attstattarget and stxstattarget is null; pgrowlocks has other names for lock modes',
  18: "COPY of a CSV file no longer ends at \\., which older psql expects; the abbreviations of the session's time zone take precedence",
  19: 'JIT is off by default; standard_conforming_strings is always on; json_array() of no rows is [], not null; logins with MD5, or with a password that expires soon, get a warning',
};

const passed = (from: number, to: number): Item[] =>
  ITEMS.filter(({ since }) => from < since && since <= to);

/** An expression for one database: a JSON array with the affected names for each item. */
export const migrationQuery = (from: number, to: number): string =>
  `json_build_array(${passed(from, to)
    .map(({ affected }) => `array(${affected} order by 1)`)
    .join(', ')})`;

/** @param databases the result of migrationQuery() in each */
export function migrationNotes(
  databases: readonly { name: string; migration: string[][] }[],
  from: number,
  to: number,
): UpgradeNote[] {
  const found = passed(from, to).flatMap(({ since, shared, text }, i) => {
    const names = databases.flatMap(({ name, migration }) =>
      (migration[i] ?? []).map((one) => (shared ? one : `${one} in ${name}`)),
    );
    return names.length === 0
      ? []
      : `from PostgreSQL ${since} on, ${text}: ${firstOf([...new Set(names)], 10)}`;
  });
  const unseen = Object.entries(UNSEEN)
    .filter(([version]) => from < Number(version) && Number(version) <= to)
    .map(
      ([version, text]) =>
        `check your applications for these changes of PostgreSQL ${version}: ${text}`,
    );
  return [
    ...found.map((message) => ({ code: MIGRATION_NOTE, message })),
    ...unseen.map((message) => ({ code: 'release-notes', message })),
  ];
}
