/**
 * What a scrape asks of routers, servers and file systems. Each of them may hang, so each gets
 * little time, and its figures are left out if it has not answered by then.
 */
import { isOfClients } from '../../members/pgbouncer/files.ts';
import { statfs } from '../../system/paths/fs.ts';
import { SqlSession, type SqlTarget } from '../../engine/sql.ts';
import type { RouterRunner } from '../../members/router/runner.ts';
import type { Prepared, RouterRow, RouterTables, Space } from '../../monitoring/metrics/facts.ts';
import { ADMIN_DATABASE } from '../../router/index.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { ClientConnection } from '../../wire/client.ts';
import { queryRows } from '../../wire/rows.ts';

const PATIENCE_MS = 900;

/** @param work gets a signal that aborts when its result is no longer wanted */
async function inTime<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T | null> {
  const ended = new AbortController();
  try {
    return await Promise.race([
      // The series that are missing tell of the failure, and the status has its reason.
      work(ended.signal).catch(() => null),
      sleep(PATIENCE_MS, ended.signal).then(() => null),
    ]);
  } finally {
    ended.abort();
  }
}

/** The connection is not kept, because a router waits for its clients when it replaces a worker. */
const askRouter = <T>(
  router: Pick<RouterRunner, 'connect'>,
  ask: (connection: ClientConnection) => Promise<T>,
): Promise<T | null> =>
  inTime(async (signal) => {
    const connection = await router.connect(ADMIN_DATABASE, signal);
    if (connection === null) return null;
    signal.addEventListener('abort', () => connection.end());
    if (signal.aborted) connection.destroy();
    return ask(connection);
  });

/** PgBouncer also lists the pools that have been used before, which can be thousands. */
const isInUse = (pool: RouterRow): boolean =>
  Object.entries(pool).some(([name, count]) => /^(?:cl|sv)_/.test(name) && Number(count) > 0);

export const tablesOf = (router: Pick<RouterRunner, 'connect'>): Promise<RouterTables | null> =>
  askRouter(router, async (connection) => ({
    pools: (await show(connection, 'POOLS')).filter(isOfClients).filter(isInUse),
    stats: (await show(connection, 'STATS_TOTALS')).filter(isOfClients),
  }));

/** The number of clients by endpoint; empty if the router has not answered. */
export async function clientsOf(
  router: Pick<RouterRunner, 'connect'>,
): Promise<Record<string, number>> {
  const rows = await askRouter(router, (connection) => show(connection, 'ENDPOINTS'));
  return Object.fromEntries((rows ?? []).map((row) => [row['endpoint'], Number(row['clients'])]));
}

export const show = (connection: ClientConnection, table: string): Promise<RouterRow[]> =>
  queryRows(connection, `SHOW ${table}`);

const PREPARED = `
select count(*)::int as count, coalesce(extract(epoch from now() - min(prepared)), 0)::float8 as "oldestSeconds"
from pg_catalog.pg_prepared_xacts`;

export const preparedOn = (server: SqlTarget): Promise<Prepared | null> =>
  inTime(async (signal) => {
    const sql = new SqlSession({ ...server, connectTimeoutMs: PATIENCE_MS });
    signal.addEventListener('abort', () => void sql.close());
    return (await sql.query<Prepared>(PREPARED, [], { timeoutMs: PATIENCE_MS }))[0] ?? null;
  });

type Statfs = (path: string) => Promise<{ blocks: number; bavail: number; bsize: number }>;

/**
 * Reads the space of file systems. A call for a file system that hangs keeps one of Node's four
 * threads for files, which the consensus needs too. So there is never more than one call at a time.
 */
export class Spaces {
  readonly #statfs: Statfs;
  #isBusy = false;

  constructor(read: Statfs = statfs) {
    this.#statfs = read;
  }

  /** @returns the space of those paths that have answered */
  async of(paths: readonly string[]): Promise<Map<string, Space>> {
    const found = new Map<string, Space>();
    if (this.#isBusy) return found;
    this.#isBusy = true;
    await inTime(async (signal) => {
      for (const path of paths) {
        const fs = await this.#statfs(path).catch(() => null);
        if (signal.aborted) break;
        if (fs !== null)
          found.set(path, { total: fs.blocks * fs.bsize, free: fs.bavail * fs.bsize });
      }
      this.#isBusy = false;
    });
    return found;
  }
}
