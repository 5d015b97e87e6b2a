/**
 * Moves the rows of tables to other datanodes. A coordinator moves each table in a transaction of its
 * own (sharding/redistribute.ts), so a repeated command continues with the tables that are left.
 */
import { chooseGtm, datanodeChanges } from '../../decide/cluster/shards.ts';
import { quoteIdent } from '../../engine/quote.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { hasCitus } from '../../sharding/citus/membership.ts';
import { tablesOf, type PlacedTable } from '../../sharding/membership.ts';
import { databasesOf, within, type Connect } from '../../sharding/servers.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { withCluster, type Cluster } from '../cluster.ts';
import { Interrupted, type Control } from '../control.ts';
import { COPY_TIMEOUT_MS } from '../operate/operate.ts';
import { moveShards, planShards } from './citus.ts';
import { reachShards, type Move, type ShardServers } from './servers.ts';

export interface RebalanceRequest {
  group: string | undefined;
  /** Default: all databases, or `postgres` if tables are named. */
  database: string | undefined;
  /** Table names in SQL syntax; empty for all tables. */
  tables: string[];
  dryRun: boolean;
}

/** The SQLSTATEs after which a move is tried again: a deadlock, or a failover. */
const TRANSIENT = new Set(['40P01', '40001']);
const ATTEMPTS = 10;
const PROGRESS_MS = 1_000;
const COPYING = `
select relid::regclass::text as name, tuples_processed::text as rows from pg_catalog.pg_stat_progress_copy
where command = 'COPY FROM' and datname = current_database()`;

/** Distributes tables over all datanodes. */
export function rebalance(control: Control, request: RebalanceRequest): Promise<Move[]> {
  return withCluster(control, async (cluster) => {
    const {
      name: gtm,
      sharding,
      usesCitus,
    } = chooseGtm((await cluster.document()).spec, request.group);
    const servers = await reachShards(control, cluster);
    const primary = servers.primary(gtm);
    const only = request.database ?? (request.tables.length === 0 ? null : 'postgres');
    const moves: Move[] = [];
    for (const database of only === null ? await databasesOf(primary) : [only]) {
      const tables = await tablesOf(primary, database, usesCitus && hasCitus);
      const chosen = await Promise.all(
        request.tables.map((name) => findTable(primary, database, tables, name)),
      );
      if (usesCitus)
        moves.push(
          ...(await planShards(
            primary,
            database,
            chosen.map(({ name }) => name),
            [],
          )),
        );
      else moves.push(...movesOf(chosen.length === 0 ? tables : chosen, () => sharding.datanodes));
    }
    if (!request.dryRun) await (usesCitus ? moveShards : moveTables)(control, servers, gtm, moves);
    return moves;
  });
}

/** Moves all rows away from the datanodes that `after` no longer has. */
export async function drainDatanodes(
  control: Control,
  cluster: Cluster,
  before: ClusterSpec,
  after: ClusterSpec,
): Promise<void> {
  for (const { gtm, added, removed } of datanodeChanges(before, after)) {
    if (removed.length === 0) continue;
    const servers = await reachShards(control, cluster);
    const primary = servers.primary(gtm.name);
    const staying = gtm.sharding.datanodes.filter((name) => !added.includes(name));
    const databases = await databasesOf(primary, true);
    if (gtm.usesCitus) {
      const moves: Move[] = [];
      for (const database of databases) {
        const used = (await tablesOf(primary, database, hasCitus)).flatMap(({ nodes }) => nodes);
        // Citus needs all of these datanodes for a move. This throws if one of them is down.
        for (const node of new Set(used)) servers.primary(node);
        if (used.length > 0) moves.push(...(await planShards(primary, database, [], removed)));
      }
      await moveShards(control, servers, gtm.name, moves);
      continue;
    }
    // Replicated tables go last: moving a table can add datanodes to those that it references.
    for (const replicated of [false, true]) {
      const tables: PlacedTable[] = [];
      for (const database of databases) tables.push(...(await tablesOf(primary, database)));
      const moves = movesOf(
        tables.filter(({ isReplicated }) => isReplicated === replicated),
        (nodes) => {
          const rest = nodes.filter((name) => !removed.includes(name));
          return rest.length === 0 ? staying : rest;
        },
      );
      await moveTables(control, servers, gtm.name, moves);
    }
    for (const database of databases)
      await within(primary(database), async (sql) => {
        for (const name of removed)
          await sql.query(
            'update pg_catalog.pgxc_group set group_members = array_remove(group_members, $1::name)',
            [name],
          );
      });
  }
}

const movesOf = (tables: readonly PlacedTable[], target: (nodes: string[]) => string[]): Move[] =>
  tables
    .filter(({ hasParent }) => !hasParent)
    .map(({ database, name, nodes }) => ({ database, table: name, from: nodes, to: target(nodes) }))
    .filter(({ from, to }) => from.join() !== to.join());

async function findTable(
  gtm: Connect,
  database: string,
  tables: readonly PlacedTable[],
  written: string,
): Promise<PlacedTable> {
  const [row] = await within(gtm(database), (sql) =>
    sql.query<{ name: string | null }>(
      "select to_regclass(case cardinality(parse_ident($1)) when 1 then 'public.' else '' end || $1)::text as name",
      [written],
    ),
  );
  const table = tables.find(({ name, hasParent }) => name === row?.name && !hasParent);
  if (table !== undefined) return table;
  throw new PgorbitError('usage', `database ${database} has no distributed table ${written}`, {
    hint: '--db names another database; a partition or a child table moves with its parent',
  });
}

async function moveTables(
  control: Control,
  servers: ShardServers,
  gtm: string,
  moves: readonly Move[],
): Promise<void> {
  const { progress, signal } = control;
  // primary() throws if a datanode is down, so this fails before anything has been moved.
  for (const node of new Set(moves.flatMap(({ from, to }) => [...from, ...to])))
    servers.primary(node);
  for (const [i, move] of moves.entries()) {
    const { database, table, to } = move;
    progress.background =
      'Each table has moved completely or not at all. Repeat the command to continue.';
    progress.step(
      `move ${table} of database ${database} to ${to.join(', ')} (${i + 1} of ${moves.length})`,
    );
    const now = (await tablesOf(servers.primary(gtm), database)).find(({ name }) => name === table);
    // The table may have been dropped, or have moved together with another one.
    if (now === undefined || now.nodes.join() === to.join()) continue;
    for (let attempt = 1; ; attempt += 1)
      try {
        await moveTable(control, servers, gtm, move);
        break;
      } catch (cause) {
        if (signal.aborted) throw new Interrupted();
        if (attempt < ATTEMPTS && TRANSIENT.has(errnoOf(cause) ?? '')) continue;
        throw new PgorbitError(
          'operation-failed',
          `table ${table} of database ${database} could not be moved: ${(cause as Error).message}`,
          {
            hint: 'no row is lost; repeat the command to continue with this table',
            cause,
          },
        );
      }
  }
  progress.done();
}

async function moveTable(
  { progress, signal, timeoutMs = COPY_TIMEOUT_MS }: Control,
  servers: ShardServers,
  gtm: string,
  { database, table, to }: Move,
): Promise<void> {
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
      for (const { name, rows } of await target.query<{ name: string; rows: string }>(COPYING))
        progress.detail(`copying ${name} to ${to[i]}: ${rows} rows`);
  });
  try {
    await sql.query(`alter table ${table} to node (${to.map(quoteIdent).join(', ')})`, [], {
      timeoutMs,
    });
  } finally {
    await life.stop();
    await Promise.all([sql, ...targets].map((one) => one.close()));
  }
}
