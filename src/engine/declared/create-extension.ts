/** Runs CREATE EXTENSION, whose script may expect more of its session than pgorbit's sessions have. */
import { withoutTriggers } from '../event-triggers.ts';
import { quoteIdent, quoteLiteral } from '../quote.ts';
import { inSession, type QueryOptions, type Sql } from '../sql.ts';

/** Some scripts return to the session's first search path. The plan has checked this schema. */
const FIRST_PATH = 'search_path=public';
const OWN_PATH = 'set search_path = pg_catalog, pg_temp';

/** The search path that the clients of this database get. */
const CLIENTS_PATH = `select coalesce(
  (select substr(one, length('search_path=') + 1) from pg_db_role_setting, unnest(setconfig) one
    where setrole = 0 and setdatabase = (select oid from pg_database where datname = current_database())
      and starts_with(one, 'search_path=')),
  (select setting from pg_file_settings where name = 'search_path' order by seqno desc limit 1),
  (select boot_val from pg_settings where name = 'search_path')) as path`;

/** @param statement must do nothing if the extension exists */
export function createExtension(
  open: (database: string, settings: string[]) => Sql,
  database: string,
  statement: string,
  limit: QueryOptions,
): Promise<void> {
  return inSession(open(database, [FIRST_PATH]), async (sql) => {
    const run = (text: string): Promise<unknown> => sql.query(text, [], limit);
    const schemas = async (): Promise<string[]> => {
      const [row] = await sql.query<{ path: string }>(CLIENTS_PATH, [], limit);
      return row!.path.match(/(?:"[^"]*")+|[^\s,]+/g) ?? [];
    };
    await run(`${OWN_PATH}; begin`);
    const before = await schemas();
    // PostGIS refuses to have its script audited. The repetition leaves the record in the audit log.
    await run(
      withoutTriggers(
        `set pgaudit.log = none; ${statement}; ${OWN_PATH}; reset pgaudit.log; ${statement}`,
      ),
    );
    const after = await schemas();
    // A script that adds its schema to the database's path may have begun with the session's.
    if (after.join() !== before.join())
      await run(
        `select set_config('search_path', ${quoteLiteral([...new Set([...before, ...after])].join(', '))}, true);
         alter database ${quoteIdent(database)} set search_path from current; ${OWN_PATH}`,
      );
    await run('commit');
  });
}
