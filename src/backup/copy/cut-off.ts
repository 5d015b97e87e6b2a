/**
 * Removes from a copy's catalogs what would let a statement reach other servers. The catalogs are
 * changed directly, because ALTER SUBSCRIPTION and ALTER SERVER run validators and triggers.
 */
import { DatabaseError } from 'pg';
import { FORMER_LINKS } from '../../engine/isolation.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import type { Copy } from './copy.ts';
import { withoutTriggers } from '../../engine/event-triggers.ts';
import type { Links } from '../../model/report.ts';
import { quoteLiteral } from '../../engine/quote.ts';
import { dropUndoRoles } from '../../engine/undo/rights/clean-up.ts';

/** For statements on a copy, which may share a busy machine. */
export const PATIENT = { timeoutMs: 600_000 };

/** libpq takes this host for the folder of a Unix socket, and names it in its error. */
export const NOWHERE = 'host=/cut-off-by-pgorbit';
/** Matches the options by which libpq finds a server. */
export const ADDRESS = '^(host|hostaddr|service)=';
/** Of a row of pg_foreign_data_wrapper. A function's owner chooses its name, but not a symbol in C. */
export const IS_LIBPQ = `fdwvalidator in (select oid from pg_proc
  where prolang in (select oid from pg_language where lanname in ('c', 'internal'))
    and prosrc in ('postgres_fdw_validator', 'dblink_fdw_validator', 'postgresql_fdw_validator'))`;
export const THIS_DATABASE = '(select oid from pg_database where datname = current_database())';
/** SQLSTATE dependent_objects_still_exist. */
const HAS_DEPENDENTS = '2BP01';

export interface Database {
  /** Unlike the name, its owner can't change it. */
  oid: number;
  /** Whether it allows connections. */
  open: boolean;
}

/** Runs `work` in each database but template0, including those that refuse connections. */
export async function inEachDatabase(
  copy: { connect(database: string): Sql },
  work: (sql: Sql, name: string, database: Database) => Promise<void>,
): Promise<void> {
  const own = copy.connect('postgres');
  const allow = (oid: number, allowed: boolean): Promise<unknown> =>
    own.query('update pg_database set datallowconn = $2 where oid = $1', [oid, allowed], PATIENT);
  try {
    // The limit -2 marks a database whose DROP was interrupted.
    const databases = await own.query<Database & { name: string }>(
      "select oid, datname as name, datallowconn as open from pg_database where datname <> 'template0' and datconnlimit <> -2 order by name",
      [],
      PATIENT,
    );
    for (const { name, oid, open } of databases) {
      if (!open) await allow(oid, true);
      const sql = name === 'postgres' ? own : copy.connect(name);
      try {
        await work(sql, name, { oid, open });
      } finally {
        if (sql !== own) await sql.close();
        if (!open) await allow(oid, false);
      }
    }
  } finally {
    await own.close();
  }
}

async function cutWith(sql: Sql, database: string, statement: string): Promise<string[]> {
  const rows = await sql.query<{ name: string }>(statement, [], PATIENT);
  return rows.map(({ name }) => `${database}.${name}`);
}

/**
 * From PostgreSQL 19 on, a disabled subscription with retain_dead_tuples keeps VACUUM from removing
 * any row. This gives it the state that follows max_retention_duration: the option stays, the slot
 * pg_conflict_detection loses its xmin, and the worker resumes the retention once it runs again.
 * @returns more assignments for an UPDATE that disables subscriptions
 */
export async function andEndRetention(sql: Sql): Promise<string> {
  const found = await sql.query(
    "select from pg_attribute where attrelid = 'pg_subscription'::regclass and attname = 'subretentionactive'",
    [],
    PATIENT,
  );
  return found.length > 0 ? ', subretentionactive = false' : '';
}

/**
 * With the name of its slot, DROP SUBSCRIPTION would drop the slot that the source uses. The catalog
 * is shared, so `sql` may be in another database. A subscription by SERVER ignores `subconninfo`, which
 * then only marks it, and loses its publisher with that foreign server.
 */
export const cutSubscriptions = async (
  sql: Sql,
  database: string,
  oid: number,
): Promise<string[]> =>
  cutWith(
    sql,
    database,
    `update pg_subscription set subenabled = false, subslotname = null, subconninfo = '${NOWHERE}'${await andEndRetention(sql)}
     where subdbid = ${oid} returning subname as name`,
  );

/** Cuts the subscriptions and foreign servers of one database off, and adds their names to `cut`. */
export async function cutLinks(sql: Sql, database: string, oid: number, cut: Links): Promise<void> {
  const subscriptions = await cutSubscriptions(sql, database, oid);
  // The options of other wrappers than those of libpq are unknown, so all are removed.
  const servers = await cutWith(
    sql,
    database,
    `with logins as (update pg_user_mapping set umoptions = null)
     update pg_foreign_server set srvoptions = case when ${IS_LIBPQ}
       then array(select one from unnest(srvoptions) one where one !~ '${ADDRESS}') || '${NOWHERE}'::text end
     from pg_foreign_data_wrapper w where w.oid = srvfdw and fdwname <> 'file_fdw'
     returning srvname as name`,
  );
  cut.subscriptions.push(...subscriptions);
  cut.servers.push(...servers);
}

export const hasFormerLinks = async (sql: Sql): Promise<boolean> =>
  (await sql.query(`select where to_regclass('${FORMER_LINKS}') is not null`, [], PATIENT)).length >
  0;

export async function dropFormerLinks(sql: Sql): Promise<void> {
  if (!(await hasFormerLinks(sql))) return;
  try {
    await sql.query(withoutTriggers(`drop table ${FORMER_LINKS}`), [], PATIENT);
  } catch (error) {
    // A view of the table, or a column of its type, needs no privilege on it.
    if (!(error instanceof DatabaseError && error.code === HAS_DEPENDENTS)) throw error;
    await sql.query(`truncate ${FORMER_LINKS}`, [], PATIENT);
  }
}

const sentence = (text: string, names: string[]): string[] =>
  names.length === 0 ? [] : [`${text}: ${names.join(', ')}`];

export const describeLinks = ({ subscriptions, servers, unreached = [] }: Links): string[] => [
  ...sentence('subscriptions are disabled, and have no publisher', subscriptions),
  ...sentence('foreign servers have no address and no passwords', servers),
  ...sentence(
    "databases that can't be opened keep their foreign servers, and so allow no connections",
    unreached,
  ),
];

/** Cuts a copy off for good. @returns sentences for the user about what was changed */
export async function cutOff(copy: Copy): Promise<string[]> {
  const cut: Links = { subscriptions: [], servers: [] };
  const prepared: string[] = [];
  await inEachDatabase(copy, async (sql, database, { oid }) => {
    // No coordinator will ever finish them, and they would hold their locks for good.
    for (const { gid } of await sql.query<{ gid: string }>(
      'select gid from pg_prepared_xacts where database = current_database()',
      [],
      PATIENT,
    )) {
      await sql.query(`rollback prepared ${quoteLiteral(gid)}`, [], PATIENT);
      prepared.push(gid);
    }
    await cutLinks(sql, database, oid, cut);
  });
  await inSession(copy.connect(), async (sql) => {
    // Its source may be a copy, too.
    await dropFormerLinks(sql);
    await dropUndoRoles(sql, (name) => copy.connect(name));
  });
  return [...describeLinks(cut), ...sentence('prepared transactions were rolled back', prepared)];
}
