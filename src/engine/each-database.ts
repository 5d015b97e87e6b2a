/** Asks all databases of a server the same question. */
import { errnoOf } from '../system/errors.ts';
import { inSession, type Sql } from './sql.ts';
import { DATABASE_NAMES } from './upgrade/survey.ts';

export const NO_SUCH_DATABASE = '3D000';

/**
 * Leaves out a database that is dropped meanwhile.
 * @param open returns a superuser's session with pgorbit's search_path, which this function closes
 */
export async function inEachDatabase<T>(
  open: (database: string) => Sql,
  ask: (sql: Sql, database: string) => Promise<T[]>,
): Promise<T[]> {
  const found: T[] = [];
  const names = await inSession(open('postgres'), (sql) =>
    sql.query<{ name: string }>(DATABASE_NAMES),
  );
  for (const { name } of names)
    found.push(
      ...(await inSession(open(name), (sql) => ask(sql, name)).catch((error: unknown) => {
        if (errnoOf(error) !== NO_SUCH_DATABASE) throw error;
        return [];
      })),
    );
  return found;
}
