/** Distributes the tables of a sharded cluster over all its datanodes. */
import { moveShards, planShards } from '../../common/shards/move-shards.ts';
import { movesOf, moveTables } from '../../common/shards/move-tables.ts';
import type { Move } from '../../common/shards/servers.ts';
import { chooseGtm, superuserNotes } from '../../decide/cluster/shards.ts';
import {
  hasCitus,
  tablesOf,
  type PlacedTable,
  databasesOf,
  within,
  type Connect,
} from '../../sharding/index.ts';
import { PgorbitError } from '../../system/errors.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { reachShards } from '../../common/client/shards.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';

export interface RebalanceRequest {
  group: string | undefined;
  /** Default: all databases, or `postgres` if tables are named. */
  database: string | undefined;
  /** Table names in SQL syntax; empty for all tables. */
  tables: string[];
  dryRun: boolean;
}

export function rebalance(control: Control, request: RebalanceRequest): Promise<Move[]> {
  return withCluster(control, async (cluster) => {
    const group = chooseGtm((await cluster.document()).spec, request.group);
    const { name: gtm, sharding, usesCitus } = group;
    for (const note of superuserNotes(group)) control.progress.note(note);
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
    if (request.dryRun) return moves;
    const { progress, signal, timeoutMs = COPY_TIMEOUT_MS } = control;
    progress.background = `Each ${usesCitus ? 'shard' : 'table'} has moved completely or not at all. Repeat the command to continue.`;
    await (usesCitus ? moveShards : moveTables)(
      { progress, signal, timeoutMs },
      servers,
      gtm,
      moves,
    );
    progress.done();
    return moves;
  });
}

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
