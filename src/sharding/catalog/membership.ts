/**
 * Keeps the definitions of all datanodes equal while datanodes are added and removed. The table
 * pgxc_datanode, in the gtm's database `postgres`, lists the datanodes; it is empty until they change
 * for the first time. A coordinator changes definitions only while it has a lock on this table, and
 * only if it knows exactly the listed datanodes. A new datanode is listed before it is copied from
 * the gtm, but coordinators learn of it only afterwards. DDL therefore waits during the copy.
 */
import type { Sql } from '../../engine/sql.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { confirmLocks, databasesOf, within, type Connect } from './servers.ts';

export interface PlacedTable {
  database: string;
  /** The qualified name, quoted for SQL. */
  name: string;
  nodes: string[];
  isReplicated: boolean;
  /** Whether it is a partition or a child table, which moves with its parent. */
  hasParent: boolean;
}

const PLACED = `
select current_database()::text as database, pcrelid::regclass::text as name, pcnodes::text[] as nodes,
  pclocatortype = 'R' as "isReplicated", exists (select from pg_catalog.pg_inherits where inhrelid = pcrelid) as "hasParent"
from pg_catalog.pgxc_class join pg_catalog.pg_class on oid = pcrelid order by 2`;
const LOCK_NOT_AVAILABLE = '55P03';

/**
 * Returns the distributed tables of a database. Throws `unsafe` if they cannot be read.
 * @param isSharded whether the session's database can have such tables
 */
export function tablesOf(
  gtm: Connect,
  database: string,
  isSharded: (sql: Sql) => Promise<boolean> = async () => true,
): Promise<PlacedTable[]> {
  return within(gtm(database), async (sql) =>
    (await isSharded(sql)) ? sql.query<PlacedTable>(PLACED) : [],
  ).catch((cause: Error) => {
    throw new PgorbitError(
      'unsafe',
      `could not determine the datanodes of the tables in database ${database}: ${cause.message}`,
      {
        hint: 'make sure that the database accepts connections, and try again',
        cause,
      },
    );
  });
}

/**
 * Begins a transaction during which no definition changes. Throws `locked`.
 * @param gtm a session in the database `postgres`
 * @returns the listed datanodes
 */
export async function holdDefinitions(gtm: Sql): Promise<string[]> {
  try {
    await gtm.query(`begin isolation level read committed; set local lock_timeout = '4s'; set local synchronous_commit = on;
      lock table pg_catalog.pgxc_datanode in exclusive mode`);
  } catch (cause) {
    if (errnoOf(cause) !== LOCK_NOT_AVAILABLE) throw cause;
    throw new PgorbitError('locked', 'a transaction is executing DDL', {
      hint: 'try again when it has ended',
      cause,
    });
  }
  const rows = await gtm.query<{ name: string }>(
    'select node_name::text as name from pg_catalog.pgxc_datanode',
  );
  return rows.map(({ name }) => name);
}

/** Makes sure that a database needs none of these datanodes. Throws `unsafe` otherwise. */
export type Release = (gtm: Connect, database: string, removed: readonly string[]) => Promise<void>;

export const requireUnused: Release = async (gtm, database, removed) =>
  refuseUsed(await tablesOf(gtm, database), removed);

export function refuseUsed(tables: readonly PlacedTable[], removed: readonly string[]): void {
  for (const { database, name, nodes } of tables) {
    const used = nodes.find((node) => removed.includes(node));
    if (used !== undefined)
      throw new PgorbitError(
        'unsafe',
        `table ${name} of database ${database} still uses datanode ${used}`,
        {
          hint: `\`pgorbit remove ${used}\` moves the rows away, and then removes the datanode`,
        },
      );
  }
}

/**
 * Replaces the list of datanodes. Afterwards, no table is or can be stored on one of `removed`.
 * @throws `unsafe` if a table uses one of them, and `locked`
 */
export function listDatanodes(
  gtm: Connect,
  datanodes: readonly string[],
  removed: readonly string[],
  release: Release,
): Promise<void> {
  return within(gtm('postgres'), async (sql) => {
    await holdDefinitions(sql);
    for (const database of removed.length === 0 ? [] : await databasesOf(gtm, true))
      await release(gtm, database, removed);
    await confirmLocks(sql);
    await sql.query('delete from pg_catalog.pgxc_datanode');
    await sql.query('insert into pg_catalog.pgxc_datanode select unnest($1::name[])', [datanodes]);
    await sql.query('release still_open; commit');
  });
}
