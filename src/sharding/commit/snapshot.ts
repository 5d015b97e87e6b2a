/** Takes snapshots on several nodes that contain the same transactions. */
import type { Backend, Hear } from '../../router/servers/backend.ts';
import { ClientError } from '../../wire/server.ts';
import { Late, type Hold } from './barrier.ts';
import { preparedGids, UNFINISHED_MS, unfinishedCommit } from './commits.ts';
import type { Context, Snapshot } from '../session/context.ts';
import { bind, close, execute, parse, SYNC } from '../session/exchange.ts';
import type { Part } from '../plan/planner.ts';
import { SqlText } from '../plan/sql-text.ts';
import { GTM, onAll } from '../nodes.ts';

const RETRY_MS = 20;
/**
 * How long commits have to wait for a slow snapshot, in each attempt. After five seconds,
 * recovery.ts would roll them back.
 */
const LIMITS_MS = [250, 2_000, 2_000] as const;

const noSnapshot = (detail: string, hint: string): ClientError =>
  new ClientError('40001', 'could not take a consistent snapshot of the datanodes', {
    detail,
    hint,
  });

const ignore: Hear = () => undefined;

/** Holds commits back from the first take() until end(). */
class Attempt implements Snapshot {
  readonly #context: Context;
  readonly #limitMs: number;
  #hold: Hold | null = null;
  #hasEnded = false;
  readonly #prepared = new Set<string>();

  constructor(context: Context, limitMs: number) {
    this.#context = context;
    this.#limitMs = limitMs;
  }

  async take(datanodes: readonly Backend[], work: () => Promise<unknown>): Promise<void> {
    if (this.#hasEnded) throw new Error('the statement has taken its last snapshot already');
    const { barrier, waitsForLock } = this.#context;
    this.#hold ??= await barrier.hold(this.#limitMs, waitsForLock);
    this.#hold.check();
    // The barrier does not hold back a commit whose coordinator has stopped, or that takes too
    // long. Each datanode therefore lists its prepared transactions before it takes the snapshot,
    // and the gtm is asked last. If a transaction is visible in only some of the snapshots, it
    // appears in at least one list, and the gtm reports it as committed.
    for (const backend of datanodes) backend.cork();
    const [lists] = await onAll([onAll(datanodes.map(preparedGids)), work()]);
    for (const gid of lists.flat()) this.#prepared.add(gid);
  }

  async end(): Promise<void> {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    try {
      this.#hold?.check();
      const gids = [...this.#prepared];
      if (gids.length > 0 && (await this.#context.database.hasCommitted(gids)))
        throw new Late('unfinished');
    } finally {
      this.leave();
    }
  }

  leave(): void {
    this.#hold?.leave();
  }
}

/**
 * Runs `work` until the snapshots that it takes contain the same transactions.
 * @param work `wasSlow` says that an earlier attempt has held commits back for too long
 * @param undo is called before each further attempt
 * @throws ClientError 40001 if no attempt succeeds
 */
export async function untilConsistent<T>(
  context: Context,
  work: (snapshot: Snapshot, wasSlow: boolean) => Promise<T>,
  undo: () => Promise<void> = async () => undefined,
): Promise<T> {
  let slow = 0;
  let unfinished = 0;
  for (;;) {
    const attempt = new Attempt(context, LIMITS_MS[slow]!);
    try {
      const result = await work(attempt, slow > 0);
      await attempt.end();
      return result;
    } catch (error) {
      if (!(error instanceof Late)) throw error;
      // Attempts that have waited for a lock do not count: PostgreSQL would wait as well.
      if (error.reason === 'slow') slow += 1;
      if (error.reason === 'unfinished') unfinished += 1;
    } finally {
      attempt.leave();
    }
    if (unfinished * RETRY_MS > UNFINISHED_MS) throw unfinishedCommit();
    if (slow === LIMITS_MS.length)
      throw noSnapshot(
        'Other transactions would have to wait too long before they can commit.',
        'Run the statement in a REPEATABLE READ transaction.',
      );
    await undo();
    await context.transaction.pause(RETRY_MS);
  }
}

/** A query that has its snapshot, and has not returned rows yet. */
export interface Reading {
  backend: Backend;
  /** Executes the query. `hear` receives all messages of the answer. */
  fetch(hear: Hear): Promise<void>;
  /** Ends the query without executing it. */
  discard(): Promise<void>;
}

/**
 * Begins queries in the open transaction, so that all of them see the same transactions. PostgreSQL
 * locks the tables of a query at Parse, and takes its snapshot at Bind (exec_bind_message() in
 * tcop/postgres.c). Only Bind therefore has to pass the barrier.
 * @returns the readings of each query, one for each of its nodes
 */
export async function readTogether(
  context: Context,
  queries: readonly Pick<Part, 'query' | 'nodes' | 'withRights'>[],
): Promise<Reading[][]> {
  const { transaction, barrier, snapshot } = context;
  if (queries.length === 0) return [];
  await beginIsolated(context);
  const used = queries.flatMap(({ nodes }) => nodes);
  const lines = await onAll([...new Set(used)].map((node) => transaction.on(node)));
  const backends = new Map(lines.map(({ node, backend }) => [node, backend]));
  const nameOf = (index: number): string => `pgorbit_part_${index}`;
  const sendAll = (messages: (name: string, query: string) => Buffer[]): Promise<unknown> =>
    onAll(
      [...backends].map(([node, backend]) => {
        const all = queries.flatMap(({ query, nodes, withRights }, i) =>
          nodes.includes(node) ? messages(nameOf(i), withRights?.get(node) ?? query) : [],
        );
        return backend.exchange(Buffer.concat([...all, SYNC]), ignore);
      }),
    );
  await sendAll((name, query) => [close('S', name), parse(name, query)]);
  const bindAll = (): Promise<unknown> => sendAll((name) => [close('P', name), bind(name, name)]);
  const datanodes = lines.flatMap(({ node, backend }) => (node === GTM ? [] : [backend]));
  if (snapshot !== undefined) {
    await snapshot.take(datanodes, bindAll);
    await snapshot.end();
  } else if (transaction.isolated || barrier.isOff || used.length < 2) await bindAll();
  else await untilConsistent(context, (attempt) => attempt.take(datanodes, bindAll));
  return queries.map(({ nodes }, i) =>
    nodes.map((node) => {
      const backend = backends.get(node)!;
      const end = Buffer.concat([close('P', nameOf(i)), SYNC]);
      return {
        backend,
        fetch: (hear) => backend.exchange(Buffer.concat([execute(nameOf(i)), end]), hear),
        discard: () => backend.exchange(end, ignore),
      };
    }),
  );
}

/** The first words of the statements that PlannedStmtRequiresSnapshot() in tcop/pquery.c lists. */
const WITHOUT_SNAPSHOT =
  /^(?:|begin|start|commit|end|rollback|abort|savepoint|release|lock|set|reset|show|fetch|move|listen|notify|unlisten|checkpoint)$/;

/** Whether PostgreSQL takes the snapshot of a transaction before it executes this statement. */
export const takesSnapshot = (text: string): boolean =>
  !WITHOUT_SNAPSHOT.test(new SqlText(text).word(0));

/**
 * Takes the snapshots of a REPEATABLE READ or SERIALIZABLE transaction, unless it has them already.
 * @param nodes all nodes whose rows the transaction may use
 */
export async function beginIsolated(
  context: Context,
  nodes: readonly string[] = [GTM, ...context.database.datanodes],
): Promise<void> {
  const { transaction, database } = context;
  if (!transaction.awaitsSnapshot) return;
  const { map } = database.tables;
  try {
    await transaction.uncounted(() => takeIsolated(context, nodes));
  } catch (error) {
    // Some nodes may have a snapshot now, and ROLLBACK TO would keep it.
    transaction.dropSavepoints();
    throw error;
  }
  transaction.snapshotMap = map;
}

async function takeIsolated(context: Context, nodes: readonly string[]): Promise<void> {
  const { transaction, barrier } = context;
  // A node has joined already after statements such as LOCK and SET, which a restart would undo.
  const joined = [...transaction.lines].filter(({ node }) => transaction.has(node));
  const others = nodes.filter((node) => !transaction.has(node));
  // Any query there takes the snapshot, so other connections have to list prepared transactions.
  const locked = joined.map(({ node }) => node).filter((node) => node !== GTM);
  await transaction.withSpares(locked, async (spares) => {
    const begin = async (snapshot: Snapshot | null): Promise<void> => {
      // Waiting before the barrier means that only this session waits for a datanode that is down.
      const lines = await onAll(others.map((node) => transaction.reach(node)));
      const datanodes = [...lines.filter(({ node }) => node !== GTM), ...spares];
      await onAll(datanodes.map(({ node, backend }) => transaction.catchUp(node, backend)));
      const select = (): Promise<unknown> =>
        onAll([
          ...joined.map(({ backend }) => backend.run('select')),
          ...others.map(async (node) => (await transaction.on(node)).backend.run('select')),
        ]);
      const backends = datanodes.map(({ backend }) => backend);
      await (snapshot?.take(backends, select) ?? select());
    };
    if (barrier.isOff) return begin(null);
    if (joined.length === 0) return untilConsistent(context, begin, () => transaction.restart());
    const only = new Attempt(context, LIMITS_MS.at(-1)!);
    try {
      await begin(only);
      await only.end();
    } catch (error) {
      if (!(error instanceof Late)) throw error;
      throw noSnapshot('A node has answered too late.', 'Run the transaction again.');
    } finally {
      only.leave();
    }
  });
}
