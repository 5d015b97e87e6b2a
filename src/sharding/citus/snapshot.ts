/**
 * Takes a snapshot on each datanode, so that a distributed transaction is visible in all or in
 * none. Citus does not offer this, so the coordinator blocks two-phase commits meanwhile.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM, onAll } from '../nodes.ts';
import { hasLostNode } from './errors.ts';
import type { Gate, GateOptions } from './gate.ts';
import { Hold } from './hold.ts';
import { lockingEverywhere, type TableLock } from './locks.ts';

/**
 * Makes Citus begin the transaction on every node, which takes the snapshots. Any further
 * connection to a node would have a later snapshot, so the transaction must not open one.
 */
const BEGIN_EVERYWHERE = `
set local citus.max_adaptive_executor_pool_size = 1; set local citus.multi_shard_modify_mode = sequential;
select pg_catalog.broadcast_intermediate_result('pgorbit_snapshot', 'select')`;
/** The placements in the transaction's snapshot that another transaction has tried to remove. */
const DOUBTFUL_PLACEMENTS = `
select placementid, groupid, logicalrelid::pg_catalog.oid from pg_catalog.pg_dist_placement as p
  join pg_catalog.pg_dist_shard as s on s.shardid operator(pg_catalog.=) p.shardid
where p.xmax operator(pg_catalog.<>) '0'::pg_catalog.xid`;
const RETRY_MS = 50;
const LOCK_NOT_AVAILABLE = '55P03';

/** Whether a retry is useless. Citus reports a failing datanode as an internal or I/O error. */
const isLasting = (error: unknown): boolean =>
  error instanceof UpstreamError && !/^(?:XX|58)/.test(error.state) && !hasLostNode(error.error);

/** What a transaction does on the gtm so that its snapshots are newer than its locks on tables. */
export interface Locking {
  /** The locks that it has on the gtm, and still needs on the datanodes. */
  held?: readonly TableLock[];
  /** Takes locks and the gtm's snapshot. It does not get to wait while commits are held back. */
  within?: (gtm: Backend) => Promise<unknown>;
}

export class Snapshots {
  readonly #options: GateOptions;
  readonly #gate: Gate;
  readonly #hold: Hold;
  /** The sessions that wait for the next round, in which they all take their snapshots together. */
  #waiting: (() => Promise<unknown>)[] = [];
  /** The latest round. It resolves to the outcome for each of its sessions. */
  #round: Promise<PromiseSettledResult<unknown>[]> = Promise.resolve([]);

  constructor(options: GateOptions, gate: Gate) {
    this.#options = options;
    this.#gate = gate;
    this.#hold = new Hold(options, gate);
  }

  /**
   * Raises a transaction that has no snapshot yet to REPEATABLE READ, and takes its snapshots.
   * @param nodes the datanodes that have shards
   * @throws ClientError 57P03, or 40001 if the transaction was isolated already
   */
  async take(
    transaction: Transaction,
    nodes: readonly string[],
    { held = [], within }: Locking,
  ): Promise<void> {
    const { isolated, isEmpty, state, connections } = transaction;
    // A deferrable transaction could wait for its snapshot while the commits are held back.
    await transaction.setModes(
      `${isolated ? '' : 'isolation level repeatable read '}not deferrable`,
    );
    for (let end = 0; ; await transaction.pause(RETRY_MS)) {
      await connections.interrupts.during(this.#gate.pass(nodes));
      const { backend } = await transaction.on(GTM);
      const limit = Number(state.settings['lock_timeout'] ?? 0);
      let hasBegun = false;
      const begin = (): Promise<unknown> => {
        hasBegun = true;
        if (within === undefined)
          return onAll(
            [...lockingEverywhere(held, limit), BEGIN_EVERYWHERE].map((sql) => backend.run(sql)),
          );
        return onAll([
          backend.run('set local lock_timeout = 1'),
          within(backend),
          backend.run(`set local lock_timeout = ${limit}; ${BEGIN_EVERYWHERE}`),
        ]);
      };
      const place = this.#waiting.push(begin) - 1;
      if (place === 0) {
        const run = () => this.#takeTogether(nodes);
        this.#round = this.#round.then(run, run);
      }
      const [round] = await Promise.allSettled([this.#round]);
      const outcome = round.status === 'fulfilled' ? round.value[place]! : round;
      if (outcome.status === 'fulfilled') return;
      const error = outcome.reason as Error;
      if (isEmpty) await transaction.restart();
      const isOvertaken = held.length > 0 && (error as UpstreamError).state === LOCK_NOT_AVAILABLE;
      if (outcome !== round && isLasting(error) && !isOvertaken) {
        // An error of the session itself, such as a role that cannot log in, would happen again.
        if (within === undefined || (error as UpstreamError).state !== LOCK_NOT_AVAILABLE)
          throw error;
        await within((await transaction.on(GTM)).backend);
        await transaction.restart();
        continue;
      }
      end ||= performance.now() + this.#options.waitMs;
      if (performance.now() > end || (hasBegun && !isEmpty))
        throw new ClientError(
          isolated ? '40001' : '57P03',
          'could not take a consistent snapshot of the datanodes',
          { detail: error.message },
        );
    }
  }

  /**
   * To be called after a statement. Citus reads a shard where it is now, but its copy there is newer than the
   * snapshots, and so seems to be empty.
   * @throws ClientError 40001 if a shard has moved since the transaction took its snapshots
   */
  async refuseIfMoved(transaction: Transaction): Promise<void> {
    const doubtful = await (await transaction.on(GTM)).backend.run(DOUBTFUL_PLACEMENTS);
    if (doubtful.length === 0) return;
    const moved = await this.#gate.ask(
      GTM,
      `select from (values ${doubtful.map((row) => `(${row.join()})`).join()}) as old (id, node, relation)
      join pg_dist_partition on logicalrelid::oid = relation::oid and repmodel <> 't'
      where (id, node) not in (select placementid, groupid from pg_dist_placement) limit 1`,
    );
    if (moved.length > 0)
      throw new ClientError('40001', 'could not serialize access because a shard has been moved');
  }

  close(): void {
    this.#hold.close();
  }

  #takeTogether(nodes: readonly string[]): Promise<PromiseSettledResult<unknown>[]> {
    const sessions = this.#waiting.splice(0);
    return this.#hold.during(nodes, () => Promise.allSettled(sessions.map((begin) => begin())));
  }
}
