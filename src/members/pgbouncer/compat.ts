/** What a supervisor does for a PgBouncer that it has taken over from an earlier release. */
import type { TextRow } from '../../wire/rows.ts';

/**
 * Needed for supervisors of 0.5.0, which may have left databases paused after KILL: their names.
 * PgBouncer lists a database only while it has clients.
 */
export async function pausedDatabases(
  ask: (command: string) => Promise<TextRow[]>,
): Promise<Set<string>> {
  const databases = await ask('SHOW DATABASES');
  // One that was idle stays unlisted if its client has taken a moment to log in.
  const unlisted = (await ask('SHOW POOLS')).flatMap(({ database, cl_waiting: waiting }) =>
    waiting === '0' || databases.some(({ name }) => name === database) ? [] : database!,
  );
  const listed = databases.flatMap(({ name, paused }) => (paused === '1' ? name! : []));
  return new Set([...listed, ...unlisted]);
}
