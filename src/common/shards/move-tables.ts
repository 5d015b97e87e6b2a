/**
 * Moves the rows of tables to other datanodes. A coordinator moves each table in a transaction of its
 * own (sharding/execute/redistribute.ts), so a repeated attempt continues with the tables that are left.
 */
import { quoteIdent } from '../../engine/quote.ts';
import { tablesOf, type PlacedTable } from '../../sharding/index.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import type { Move, Mover, ShardServers } from './servers.ts';

/** The SQLSTATEs after which a move is tried again: a deadlock, or a failover. */
const TRANSIENT = new Set(['40P01', '40001']);
const ATTEMPTS = 10;
const PROGRESS_MS = 1_000;
const COPYING = `
select tuples_processed::text as rows from pg_catalog.pg_stat_progress_copy
where command = 'COPY FROM' and datname = current_database()`;

export const movesOf = (
  tables: readonly PlacedTable[],
  target: (nodes: string[]) => string[],
): Move[] =>
  tables
    .filter(({ hasParent }) => !hasParent)
    .map(({ database, name, nodes }) => ({ database, table: name, from: nodes, to: target(nodes) }))
    .filter(({ from, to }) => from.join() !== to.join());

const statementOf = ({ table, to }: Move): string =>
  `alter table ${table} to node (${to.map(quoteIdent).join(', ')})`;

export async function moveTables(
  mover: Mover,
  servers: ShardServers,
  gtm: string,
  moves: readonly Move[],
): Promise<void> {
  const { progress, signal } = mover;
  // primary() throws if a datanode is down, so this fails before anything has been moved.
  for (const node of new Set(moves.flatMap(({ from, to }) => [...from, ...to])))
    servers.primary(node);
  for (const [i, move] of moves.entries()) {
    const { database, table, to } = move;
    progress.step(
      `move ${table} of database ${database} to ${to.join(', ')} (${i + 1} of ${moves.length})`,
    );
    const now = (await tablesOf(servers.primary(gtm), database)).find(({ name }) => name === table);
    // The table may have been dropped, or have moved together with another one.
    if (now === undefined || now.nodes.join() === to.join()) continue;
    for (let attempt = 1; ; attempt += 1)
      try {
        await moveTable(mover, servers, gtm, move);
        break;
      } catch (cause) {
        signal.throwIfAborted();
        if (attempt < ATTEMPTS && TRANSIENT.has(errnoOf(cause) ?? '')) continue;
        throw new PgorbitError(
          'operation-failed',
          `table ${table} of database ${database} could not be moved: ${(cause as Error).message}`,
          {
            hint: `no row is lost; repeat the command to continue with this table, or run this as its owner, or as a superuser who trusts the owner: ${statementOf(move)}`,
            cause,
          },
        );
      }
  }
}

async function moveTable(
  { progress, signal, timeoutMs }: Mover,
  servers: ShardServers,
  gtm: string,
  move: Move,
): Promise<void> {
  const { database, to } = move;
  signal.throwIfAborted();
  const sql = servers.coordinator(gtm)(database);
  const targets = to.map((node) => servers.primary(node)(database));
  const life = new Lifecycle((error) =>
    progress.detail(`the progress is not known: ${String(error)}`),
  );
  life.every(PROGRESS_MS, 'showing the progress', async () => {
    // The coordinator rolls the move back when its client is gone.
    if (signal.aborted) return sql.close();
    for (const [i, target] of targets.entries())
      for (const { rows } of await target.query<{ rows: string }>(COPYING))
        progress.detail(`copying to ${to[i]}: ${rows} rows`);
  });
  try {
    await sql.query(statementOf(move), [], { timeoutMs });
  } finally {
    await life.stop();
    await Promise.all([sql, ...targets].map((one) => one.close()));
  }
}
