/**
 * Takes a snapshot on each datanode, so that a distributed transaction is visible in all or in
 * none. Citus does not offer this, so the coordinator blocks two-phase commits meanwhile.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM, onAll } from '../nodes.ts';
import { hasLostNode } from './errors.ts';
import type { Gate, GateOptions } from './gate.ts';

/**
 * Makes Citus begin the transaction on every node, which takes the snapshots. Any further
 * connection to a node would have a later snapshot, so the transaction must not open one.
 */
const BEGIN_EVERYWHERE = `
set local citus.max_adaptive_executor_pool_size = 1; set local citus.multi_shard_modify_mode = sequential;
select pg_catalog.broadcast_intermediate_result('pgorbit_snapshot', 'select')`;

/**
 * The timeouts keep a frozen coordinator or datanode from blocking commits for more than 2 s. Citus's
 * deadlock detector takes all transactions without a distributed ID for one, and would cancel a
 * commit that waits between those of two coordinators.
 */
export const HOLD_COMMITS = `
begin; set local lock_timeout = '2s'; set local idle_in_transaction_session_timeout = '2s';
select pg_catalog.assign_distributed_transaction_id(0, pg_catalog.pg_backend_pid(), pg_catalog.now());
select pg_catalog.pgxc_hold_commits()`;
const RETRY_MS = 50;

/** Whether a retry is useless. Citus reports a failing datanode as an internal or I/O error. */
const isLasting = (error: unknown): boolean =>
  error instanceof UpstreamError && !/^(?:XX|58)/.test(error.state) && !hasLostNode(error.error);

export class Snapshots {
  readonly #options: GateOptions;
  readonly #gate: Gate;
  #gtm: Backend | null = null;
  /** The sessions that wait for the next round, in which they all take their snapshots together. */
  #waiting: Backend[] = [];
  /** The latest round. It resolves to the outcome for each of its sessions. */
  #round: Promise<PromiseSettledResult<unknown>[]> = Promise.resolve([]);

  constructor(options: GateOptions, gate: Gate) {
    this.#options = options;
    this.#gate = gate;
  }

  /**
   * Raises a transaction that has not used the gtm yet to REPEATABLE READ, and takes its snapshots.
   * @param nodes the datanodes that have shards
   * @throws ClientError 40001 or 57P03
   */
  async take(transaction: Transaction, nodes: readonly string[]): Promise<void> {
    // A deferrable transaction could wait for its snapshot while the commits are held back.
    await transaction.setModes(
      `${transaction.isolated ? '' : 'isolation level repeatable read '}not deferrable`,
    );
    for (const end = performance.now() + this.#options.waitMs; ; await sleep(RETRY_MS)) {
      await this.#gate.pass(nodes);
      const { backend } = await transaction.on(GTM);
      const place = this.#waiting.push(backend) - 1;
      if (place === 0) {
        const run = () => this.#takeTogether(nodes);
        this.#round = this.#round.then(run, run);
      }
      const [round] = await Promise.allSettled([this.#round]);
      const outcome = round.status === 'fulfilled' ? round.value[place]! : round;
      if (outcome.status === 'fulfilled') return;
      await transaction.restart();
      const error = outcome.reason as Error;
      // An error of the session itself, such as a role that cannot log in, would happen again.
      if (outcome !== round && isLasting(error)) throw error;
      if (performance.now() > end)
        throw new ClientError('40001', 'could not take a consistent snapshot of the datanodes', {
          detail: error.message,
        });
    }
  }

  close(): void {
    this.#gtm?.close();
  }

  async #takeTogether(nodes: readonly string[]): Promise<PromiseSettledResult<unknown>[]> {
    const sessions = this.#waiting.splice(0);
    if (this.#gtm?.retired === true) this.close();
    if (this.#gtm?.closed !== false)
      this.#gtm = await this.#options.connect(GTM, this.#options.database);
    try {
      await this.#gtm.run(HOLD_COMMITS);
      const present = this.#options.datanodes().filter((node) => nodes.includes(node));
      // No commit is under way, so a transaction that is prepared now has been left by a failure.
      const [inDoubt] = (await onAll(present.map((node) => this.#gate.preparedOn(node)))).flat();
      if (inDoubt !== undefined) throw new Error(`Transaction ${inDoubt} is in doubt.`);
      return await Promise.allSettled(sessions.map((backend) => backend.run(BEGIN_EVERYWHERE)));
    } finally {
      // This fails if the lock has been lost meanwhile.
      await this.#gtm.run('rollback');
    }
  }
}
