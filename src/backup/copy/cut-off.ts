/**
 * Removes from a copy's catalogs what would let a statement reach other servers. The catalogs are
 * changed directly, because ALTER SUBSCRIPTION and ALTER SERVER run validators and triggers.
 */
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
/** Of a row of pg_foreign_data_wrapper. */
export const IS_LIBPQ = `fdwvalidator in (select oid from pg_proc
  where proname in ('postgres_fdw_validator', 'dblink_fdw_validator', 'postgresql_fdw_validator'))`;
export const THIS_DATABASE = '(select oid from pg_database where datname = current_database())';
/** The table of reconnect.ts. */
export const FORMER_LINKS = 'pg_catalog.pgorbit_former_links';

/** Runs `work` in each database but template0, including those that refuse connections. */
export async function inEachDatabase(
  copy: { connect(database: string): Sql },
  work: (sql: Sql, database: string) => Promise<void>,
): Promise<void> {
  const own = copy.connect('postgres');
  const allow = (database: string, allowed: boolean): Promise<unknown> =>
    own.query(
      'update pg_database set datallowconn = $2 where datname = $1',
      [database, allowed],
      PATIENT,
    );
  try {
    // The limit -2 marks a database whose DROP was interrupted.
    const databases = await own.query<{ name: string; open: boolean }>(
      "select datname as name, datallowconn as open from pg_database where datname <> 'template0' and datconnlimit <> -2 order by 1",
      [],
      PATIENT,
    );
    for (const { name, open } of databases) {
      if (!open) await allow(name, true);
      const sql = name === 'postgres' ? own : copy.connect(name);
      try {
        await work(sql, name);
      } finally {
        if (sql !== own) await sql.close();
        if (!open) await allow(name, false);
      }
    }
  } finally {
    await own.close();
  }
}

/** Cuts the subscriptions and foreign servers of one database off, and adds their names to `cut`. */
export async function cutLinks(sql: Sql, database: string, cut: Links): Promise<void> {
  const names = async (statement: string): Promise<string[]> =>
    (await sql.query<{ name: string }>(statement, [], PATIENT)).map(
      ({ name }) => `${database}.${name}`,
    );
  // With the name of its slot, DROP SUBSCRIPTION would drop the slot that the source uses.
  const subscriptions = await names(
    `update pg_subscription set subenabled = false, subslotname = null, subconninfo = '${NOWHERE}'
     where subdbid = ${THIS_DATABASE} returning subname as name`,
  );
  // The options of other wrappers than those of libpq are unknown, so all are removed.
  const servers = await names(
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
  if (await hasFormerLinks(sql))
    await sql.query(withoutTriggers(`drop table ${FORMER_LINKS}`), [], PATIENT);
}

const sentence = (text: string, names: string[]): string[] =>
  names.length === 0 ? [] : [`${text}: ${names.join(', ')}`];

export const describeLinks = ({ subscriptions, servers, unreached = [] }: Links): string[] => [
  ...sentence('subscriptions are disabled, and have no publisher', subscriptions),
  ...sentence('foreign servers have no address and no passwords', servers),
  ...sentence("databases can't be opened, and would not be cut off after a repair", unreached),
];

/** Cuts a copy off for good. @returns sentences for the user about what was changed */
export async function cutOff(copy: Copy): Promise<string[]> {
  const cut: Links = { subscriptions: [], servers: [] };
  const prepared: string[] = [];
  await inEachDatabase(copy, async (sql, database) => {
    // No coordinator will ever finish them, and they would hold their locks for good.
    for (const { gid } of await sql.query<{ gid: string }>(
      'select gid from pg_prepared_xacts where database = current_database()',
      [],
      PATIENT,
    )) {
      await sql.query(`rollback prepared ${quoteLiteral(gid)}`, [], PATIENT);
      prepared.push(gid);
    }
    await cutLinks(sql, database, cut);
  });
  await inSession(copy.connect(), async (sql) => {
    // Its source may be a copy, too.
    await dropFormerLinks(sql);
    await dropUndoRoles(sql, (name) => copy.connect(name));
  });
  return [...describeLinks(cut), ...sentence('prepared transactions were rolled back', prepared)];
}
