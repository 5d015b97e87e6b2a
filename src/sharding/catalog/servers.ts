/** A superuser's sessions on the servers of a sharded cluster, for agents and commands. */
import type { Sql } from '../../engine/sql.ts';

/** Opens a session in a database. The caller closes it. */
export type Connect = (database: string) => Sql;

/** The primary of the gtm or of a datanode. */
export interface Primary {
  /** The name of its group. */
  name: string;
  /** Changes with each failover. */
  term: number;
  address: string;
  port: number;
  connect: Connect;
}

export interface Shards {
  gtm: Primary;
  /** The datanodes that have a primary at present. */
  datanodes: readonly Primary[];
  /** The names of all datanodes. */
  listed: readonly string[];
}

/** Like inSession(), whose module would load the package pg into every coordinator. */
export async function within<T>(sql: Sql, work: (sql: Sql) => Promise<T>): Promise<T> {
  try {
    return await work(sql);
  } finally {
    await sql.close();
  }
}

/** A connection limit of -2 means that DROP DATABASE was interrupted. */
const DATABASES = `
select datname::text as name from pg_catalog.pg_database
where datconnlimit <> -2 and (datallowconn or ($1 and datname <> 'template0')) order by 1`;

/** @param alsoClosed whether to include databases that may have tables but allow no connections */
export async function databasesOf(server: Connect, alsoClosed = false): Promise<string[]> {
  const rows = await within(server('postgres'), (sql) =>
    sql.query<{ name: string }>(DATABASES, [alsoClosed]),
  );
  return rows.map(({ name }) => name);
}

/** Throws if the session has lost its connection, and with it its transaction and its locks. */
export async function confirmLocks(sql: Sql): Promise<void> {
  await sql.query('savepoint still_open');
}

/** Whether `known` matches pgxc_datanode, which is empty until the datanodes first change. */
export const areListed = (known: readonly string[], listed: readonly unknown[]): boolean =>
  listed.length === 0 ||
  (listed.length === known.length && known.every((name) => listed.includes(name)));
