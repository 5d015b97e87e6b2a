/**
 * Gives an isolated transaction that begins with LOCK its snapshots after its locks. Citus would take the
 * snapshots as soon as it sends LOCK to the datanodes, so LOCK runs on the gtm alone. But a statement for
 * one key bypasses the gtm, so each datanode gets the locks later, between its BEGIN and its snapshot.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM, onAll } from '../nodes.ts';
import type { Gate } from './gate.ts';
import { PROPAGATE } from './settings.ts';

const PROPAGATE_LOCKS = 'set local citus.enable_ddl_propagation';
const POLL_MS = 20;
const STOPS_WRITERS = /^(?:share|share row exclusive|exclusive|access exclusive)$/;

/** A partition is left to its parent, whose privileges suffice. */
const locksOf = (pid: number): string => `
with held as (select relation, mode from pg_locks where pid = ${pid})
select (pg_identify_object('pg_class'::regclass, relation, 0)).identity,
  lower(regexp_replace(left(mode, -4), '(?<=.)[A-Z]', ' \\&', 'g'))
from held as one join pg_dist_partition on logicalrelid = relation
where not exists (select from pg_inherits join held on relation = inhparent where inhrelid = one.relation and mode = one.mode)`;

const writersOf = (tables: readonly string[]): string => `
select virtualtransaction from pg_locks
where mode = 'RowExclusiveLock' and granted and database = (select oid from pg_database where datname = current_database())
  and (pg_identify_object('pg_class'::regclass, relation, 0)).identity in (${tables.map((one) => quoteLiteral(one)).join()})`;

/** A lock on a table that the datanodes have, too. */
export interface TableLock {
  table: string;
  mode: string;
}

/**
 * Has `lock` execute LOCK on the gtm alone, without a query that would take its snapshot.
 * @returns the result of `lock`, and all locks of the transaction that the datanodes still need
 */
export async function lockOnGtm<T>(
  transaction: Transaction,
  gate: Gate,
  lock: () => Promise<T>,
): Promise<[T, TableLock[]]> {
  const { backend } = await transaction.on(GTM);
  await backend.run(`${PROPAGATE_LOCKS} = off`);
  const result = await lock();
  await backend.run(`${PROPAGATE_LOCKS} to default`);
  const rows = await gate.ask(GTM, locksOf(backend.connection.pid));
  return [result, rows.map(([table, mode]) => ({ table: table!, mode: mode! }))];
}

/**
 * Waits for the statements that are changing these tables on the datanodes. It gives up after `waitMs`,
 * because no server would notice if one of them waited for this transaction.
 */
export async function awaitWriters(
  transaction: Transaction,
  gate: Gate,
  nodes: readonly string[],
  locks: readonly TableLock[],
  waitMs: number,
): Promise<void> {
  const tables = locks.filter(({ mode }) => STOPS_WRITERS.test(mode)).map(({ table }) => table);
  if (tables.length === 0) return;
  const find = async (node: string): Promise<string[]> =>
    (await gate.ask(node, writersOf(tables))).map(([id]) => `${node} ${id}`);
  const findAll = async (): Promise<string[]> =>
    (await transaction.connections.interrupts.during(onAll(nodes.map(find)))).flat();
  const end = performance.now() + waitMs;
  for (let left = await findAll(); left.length > 0 && performance.now() < end;) {
    await transaction.pause(POLL_MS);
    left = [...new Set(left).intersection(new Set(await findAll()))];
  }
}

/**
 * Returns the requests after which Citus takes these locks whenever it begins the transaction on a
 * datanode. It sends the whole text of a request that has SET LOCAL there, before its first query
 * (StartRemoteTransactionBegin() in remote_transaction.c). Commits are held back then, hence the timeout.
 * @param lockTimeout the session's
 */
export const lockingEverywhere = (locks: readonly TableLock[], lockTimeout: number): string[] =>
  locks.length === 0
    ? []
    : [
        `${PROPAGATE} = local`,
        `set local lock_timeout = '1s'; ${PROPAGATE} = none; ${PROPAGATE_LOCKS} = off;
        ${locks.map(({ table, mode }) => `lock ${table} in ${mode} mode;`).join(' ')}
        ${PROPAGATE_LOCKS} to default; set local lock_timeout = ${lockTimeout};`,
        `${PROPAGATE} to default`,
      ];
