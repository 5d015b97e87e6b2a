/** Takes snapshots on several datanodes that contain the same transactions. */
import type { Backend, Hear } from '../router/backend.ts';
import { sleep } from '../system/lifecycle.ts';
import { ClientError } from '../wire/server.ts';
import { LAST_SLOW_ATTEMPT, Late } from './barrier.ts';
import type { Context } from './context.ts';
import { bind, close, execute, parse, SYNC } from './exchange.ts';
import { GID_PREFIX, GTM, onAll } from './transaction.ts';

/** Returns the transactions that are prepared on a datanode. */
const PREPARED = 'select gid from pg_catalog.pg_prepared_xact()';
const RETRY_MS = 20;
/** Enough attempts to outlast the time that recovery.ts needs to finish a transaction. */
const ATTEMPTS = 1_500;

const noSnapshot = (detail: string): ClientError =>
  new ClientError('40001', 'could not take a consistent snapshot of the datanodes', { detail });

const ignore: Hear = () => undefined;

/** A query that has its snapshot, and has not returned rows yet. */
export interface Reading {
  backend: Backend;
  /** Executes the query. `hear` receives all messages of the answer. */
  fetch(hear: Hear): Promise<void>;
}

/**
 * Begins queries in the open transaction, so that all of them see the same transactions. PostgreSQL
 * locks the tables of a query at Parse, and takes its snapshot at Bind (exec_bind_message() in
 * tcop/postgres.c). Only Bind therefore has to pass the barrier.
 * @returns the readings of each query, one for each of its nodes
 */
export async function readTogether(
  context: Context,
  queries: readonly { query: string; nodes: readonly string[] }[],
): Promise<Reading[][]> {
  const { transaction } = context;
  if (queries.length > 0) await beginIsolated(context);
  const backends = new Map<string, Backend>();
  for (const node of new Set(queries.flatMap(({ nodes }) => nodes)))
    backends.set(node, (await transaction.on(node)).backend);
  const nameOf = (index: number): string => `pgorbit_part_${index}`;
  const sendAll = (messages: (name: string, query: string) => Buffer[]): Promise<unknown> =>
    onAll(
      [...backends].map(([node, backend]) => {
        const all = queries.flatMap(({ query, nodes }, i) =>
          nodes.includes(node) ? messages(nameOf(i), query) : [],
        );
        return backend.exchange(Buffer.concat([...all, SYNC]), ignore);
      }),
    );
  await sendAll((name, query) => [close('S', name), parse(name, query)]);
  const bindAll = (): Promise<unknown> => sendAll((name) => [close('P', name), bind(name, name)]);
  if (transaction.isolated || queries.flatMap(({ nodes }) => nodes).length < 2) await bindAll();
  else {
    const datanodes = [...backends].flatMap(([node, backend]) => (node === GTM ? [] : [backend]));
    for (let attempt = 1; !(await inBarrier(context, datanodes, bindAll, attempt)); attempt += 1);
  }
  return queries.map(({ nodes }, i) =>
    nodes.map((node) => {
      const backend = backends.get(node)!;
      const messages = Buffer.concat([execute(nameOf(i)), close('P', nameOf(i)), SYNC]);
      return { backend, fetch: (hear) => backend.exchange(messages, hear) };
    }),
  );
}

/**
 * Takes the snapshots of a REPEATABLE READ or SERIALIZABLE transaction, unless it has them already.
 * @param nodes all datanodes that the transaction may use
 */
export async function beginIsolated(
  context: Context,
  nodes = context.database.datanodes,
): Promise<void> {
  const { transaction } = context;
  if (!transaction.isolated || nodes.some((node) => transaction.has(node))) return;
  const begin = (): Promise<unknown> =>
    onAll(nodes.map(async (node) => (await transaction.on(node)).backend.run('select')));
  for (let attempt = 1; ; attempt += 1) {
    // Connecting before the barrier means that only this session waits for a datanode that is down.
    const lines = await onAll(nodes.map((node) => transaction.reach(node)));
    const backends = lines.map(({ backend }) => backend);
    if (await inBarrier(context, backends, begin, attempt)) return;
    await transaction.restart(lines);
  }
}

/**
 * Runs `takeSnapshots` in the barrier.
 * @returns false if the snapshots may contain only a part of a transaction: a coordinator or a
 * datanode has stopped during its commit, and recovery.ts has not finished it yet
 */
async function inBarrier(
  { barrier, database }: Context,
  datanodes: readonly Backend[],
  takeSnapshots: () => Promise<unknown>,
  attempt: number,
): Promise<boolean> {
  if (barrier.isOff) return takeSnapshots().then(() => true);
  if (attempt > ATTEMPTS)
    throw noSnapshot('A distributed transaction is not finished on all datanodes.');
  if (attempt > 1) await sleep(RETRY_MS);
  const work = async (): Promise<boolean> => {
    // Each datanode lists its prepared transactions before it takes the snapshot, and the gtm is
    // asked last. If a transaction is visible in only some of the snapshots, it therefore appears
    // in at least one list, and the gtm reports it as committed.
    for (const backend of datanodes) backend.cork();
    const [lists] = await onAll([
      onAll(datanodes.map((backend) => backend.run(PREPARED))),
      takeSnapshots(),
    ]);
    const gids = lists.flat(2).filter((gid): gid is string => gid!.startsWith(GID_PREFIX));
    return gids.length === 0 || !(await database.hasCommitted(gids));
  };
  return barrier.run('snapshot', work, attempt).catch((error: unknown) => {
    if (!(error instanceof Late)) throw error;
    if (attempt < LAST_SLOW_ATTEMPT) return false;
    throw noSnapshot('A datanode takes too long to plan the query.');
  });
}
