/** Finds the faults of one table while clients write to it. */
import { quoteIdent } from '../../../engine/quote.ts';
import type { Sql } from '../../../engine/sql.ts';
import { placeExpression, onAll } from '../../../sharding/index.ts';
import { findDuplicates } from './duplicates.ts';
import type { Finding } from './faults.ts';
import type { Sessions } from './sessions.ts';
import { storedTables, type StoredTable } from './tables.ts';

/**
 * A commit reaches the datanodes at different moments, so a comparison between them can fail
 * without a fault. Only then is it repeated with equal snapshots, for which writers wait briefly.
 */
export async function inspect(sessions: Sessions, table: StoredTable): Promise<Finding[]> {
  const look = (isExact: boolean): Promise<Finding[]> =>
    sessions.attempt(table.name, () => findFaults(sessions, table.oid, isExact));
  const found = await look(false);
  return found.some(({ kind }) => kind === 'copy' || kind === 'duplicate') ? look(true) : found;
}

async function findFaults(sessions: Sessions, oid: number, isExact: boolean): Promise<Finding[]> {
  const table = await holdDefinition(sessions, oid);
  if (table === undefined) return [];
  const { method, column } = table.distribution;
  await takeSnapshots(sessions, table, isExact);
  return [
    ...(method === 'replication' ? await compareCopies(sessions, table) : []),
    ...(column === null ? [] : await findMisplaced(sessions, table)),
    ...(column === null ? [] : await findDuplicates(sessions, table)),
    // Citus leaves the original rows of a table on the gtm, on purpose.
    ...(sessions.gtm.usesCitus ? [] : await findStrays(sessions, table)),
  ];
}

/** Keeps the table from being altered or moved. Returns undefined if it has been dropped. */
async function holdDefinition(sessions: Sessions, oid: number): Promise<StoredTable | undefined> {
  const { catalog, gtm } = sessions;
  await sessions.begin(catalog, 'read committed');
  for (let locked = ''; ;) {
    const [table] = await storedTables(catalog, gtm, oid);
    if (table === undefined || table.name === locked) return table;
    await catalog.query(`lock table only ${(locked = table.name)} in access share mode`);
  }
}

/**
 * While the table is locked against writers on all nodes, no transaction has committed a change of
 * it on only some of them. The rollback releases these locks, but keeps the snapshots.
 */
async function takeSnapshots(
  sessions: Sessions,
  { relation, distribution }: StoredTable,
  isExact: boolean,
): Promise<void> {
  const all = distribution.nodes.map((node) => sessions.on(node));
  const onEach = (text: string): Promise<unknown> => onAll(all.map((sql) => sql.query(text)));
  await onAll(all.map((sql) => sessions.begin(sql, 'repeatable read')));
  await onEach(`lock table only ${relation} in access share mode`);
  if (!isExact) return;
  for (const sql of all)
    await sql.query(`savepoint unlocked; lock table only ${relation} in share mode`);
  await onEach('select');
  await onEach('rollback to unlocked');
}

async function compareCopies(sessions: Sessions, table: StoredTable): Promise<Finding[]> {
  const copies = await onAll(
    table.distribution.nodes.map(async (node) => {
      const sql = sessions.on(node);
      const [copy] = await sql.query<{ rows: number; sum: string | null }>(
        await sessions.asOwner(
          sql,
          table.relation,
          'rows float8, sum numeric',
          (rows) =>
            `select count(*)::float8 as rows, sum(hashtextextended(row(t.*)::text collate "C", 0::int8)) as sum from ${rows} t`,
        ),
      );
      return { node, ...copy! };
    }),
  );
  const first = copies[0]!;
  return copies
    .filter(({ rows, sum }) => rows !== first.rows || sum !== first.sum)
    .map(({ node, rows }) => ({
      kind: 'copy',
      node,
      rows,
      message: `the copy on ${node} (rows: ${rows}) differs from that on ${first.node} (rows: ${first.rows})`,
    }));
}

async function count(sessions: Sessions, sql: Sql, table: string, where: string): Promise<number> {
  const [row] = await sql.query<{ rows: number }>(
    await sessions.asOwner(
      sql,
      table,
      'rows float8',
      (rows) => `select count(*)::float8 as rows from ${rows} t where ${where}`,
    ),
  );
  return row!.rows;
}

async function findMisplaced(sessions: Sessions, table: StoredTable): Promise<Finding[]> {
  const { relation, distribution } = table;
  const place = placeExpression(distribution, `t.${quoteIdent(distribution.column!)}`);
  const found = await onAll(
    distribution.nodes.map(async (node, i): Promise<Finding> => {
      const rows = await count(
        sessions,
        sessions.on(node),
        relation,
        `${place} operator(pg_catalog.<>) ${i}`,
      );
      const message = `${node} has rows that belong on other datanodes (rows: ${rows})`;
      return { kind: 'misplaced', node, rows, message };
    }),
  );
  return found.filter(({ rows }) => rows > 0);
}

async function findStrays(sessions: Sessions, table: StoredTable): Promise<Finding[]> {
  const found: Finding[] = [];
  for (const [node, sql] of sessions.nodes) {
    if (table.distribution.nodes.includes(node)) continue;
    if (sql !== sessions.catalog) await sessions.begin(sql, 'read committed');
    const rows = await count(sessions, sql, table.relation, 'true');
    const message = `${node} has rows, although the table is not stored there (rows: ${rows})`;
    if (rows > 0) found.push({ kind: 'stray', node, rows, message });
  }
  return found;
}
