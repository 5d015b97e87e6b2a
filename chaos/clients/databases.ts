/**
 * Clients of every database through every PgBouncer. They run on the switch, so that no blocked path
 * is in their way.
 */
import type { Prng } from '../../sim/kernel/prng.ts';
import { sleep, type Lifecycle } from '../../src/system/lifecycle.ts';
import { until } from '../../src/system/wait.ts';
import { connectTo, drop } from '../../test/support/connect.ts';
import { DATABASES } from '../topologies.ts';
import type { Place } from './protocol.ts';

const TIMEOUT_MS = 30_000;
const STATEMENT_MS = 1_000;
const STATEMENT = `select pg_sleep(${STATEMENT_MS / 1_000})`;
/** A PgBouncer that is stuck may only show it in a database to which no client returns at once. */
const RECONNECT_MS = [100, 2_000, 8_000, 600_000];

const inEachDatabase = (pgbouncers: readonly Place[]): Place[] =>
  pgbouncers.flatMap((place) => DATABASES.map((database) => ({ ...place, database })));

/**
 * Keeps a statement running in each database, and returns when all have answered one.
 * @throws Error if that takes too long
 */
export async function startStatements(
  life: Lifecycle,
  pgbouncers: readonly Place[],
  random: Prng,
): Promise<void> {
  const silent = new Set(inEachDatabase(pgbouncers));
  for (const place of silent) {
    const reconnectMs = random.pick(RECONNECT_MS);
    life.run('running statements', async (signal) => {
      while (!signal.aborted) {
        const client = await connectTo(place, { connectMs: 3_000 }).catch(() => null);
        const end = (): void => void (client && drop(client));
        signal.addEventListener('abort', end);
        // Faults end the session.
        while (!signal.aborted && (await client?.query(STATEMENT).catch(() => null)))
          silent.delete(place);
        signal.removeEventListener('abort', end);
        end();
        await sleep(silent.has(place) ? 100 : reconnectMs, signal);
      }
    });
  }
  if (!(await until(() => silent.size === 0, TIMEOUT_MS, 50)))
    throw new Error(`${silent.size} clients of PgBouncer had no answer before any fault`);
}

/** Describes each PgBouncer through which a new client does not reach every database of the primary. */
export async function silentDatabases(
  pgbouncers: readonly Place[],
  primary: string,
): Promise<string[]> {
  // The statements of the clients that have left keep their backends until they end. Together with a
  // new one for each database and host, those would be more than `max_connections`.
  await sleep(STATEMENT_MS);
  const ask = async (place: Place): Promise<string[]> => {
    try {
      const client = await connectTo(place, { connectMs: TIMEOUT_MS, queryMs: TIMEOUT_MS });
      const { rows } = await client
        .query<{ member: string }>("select current_setting('cluster_name') as member")
        .finally(() => drop(client));
      return rows[0]?.member === primary ? [] : [`${place.database} (${rows[0]?.member} answers)`];
    } catch (error) {
      return [`${place.database} (${(error as Error).message})`];
    }
  };
  const failures = pgbouncers.map(async (place) => {
    const silent = (await Promise.all(inEachDatabase([place]).map(ask))).flat();
    return silent.length === 0 ? [] : `${place.name} does not lead to ${silent.join(', ')}`;
  });
  return (await Promise.all(failures)).flat();
}
