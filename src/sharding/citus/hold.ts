/**
 * Keeps Citus from committing in two phases, so that nobody sees such a commit on only some shards.
 * A READ COMMITTED transaction takes a new snapshot for each shard that it reads, and so needs that for
 * a whole statement.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ClientError } from '../../wire/server.ts';
import type { Interrupts } from '../session/interrupts.ts';
import { GTM, onAll } from '../nodes.ts';
import type { Gate, GateOptions } from './gate.ts';

/**
 * The timeouts keep a frozen coordinator or datanode from blocking commits for more than 2 s. Citus's
 * deadlock detector takes all transactions without a distributed ID for one, and would cancel a
 * commit that waits between those of two coordinators.
 */
export const HOLD_COMMITS = `
begin; set local lock_timeout = '2s'; set local idle_in_transaction_session_timeout = '2s';
select pg_catalog.assign_distributed_transaction_id(0, pg_catalog.pg_backend_pid(), pg_catalog.now());
select pg_catalog.pgxc_hold_commits()`;

const WAITING_COMMIT = `
select from pg_locks where not granted and mode <> 'ShareLock' and relation = 'pg_dist_transaction'::regclass
  and database = (select oid from pg_database where datname = current_database()) limit 1`;
/** Grows with each commit in two phases, before any datanode shows it. */
const COMMITS = `
select count(*) + (select coalesce(sum(records), 0) from pgxc_forgotten) from pg_dist_transaction`;
const POLL_MS = 10;
const RETRY_MS = 50;
/** How long statements may keep a commit waiting. */
const LONGEST_MS = 1_000;

/** A connection to the gtm that holds commits back, for one caller at a time. */
export class Hold {
  readonly #options: GateOptions;
  readonly #gate: Gate;
  #gtm: Backend | null = null;

  constructor(options: GateOptions, gate: Gate) {
    this.#options = options;
    this.#gate = gate;
  }

  /** @throws if commits can't be held back, or have not been until the end of `work` */
  async during<T>(nodes: readonly string[], work: (gtm: Backend) => Promise<T>): Promise<T> {
    if (this.#gtm?.retired === true) this.close();
    if (this.#gtm?.closed !== false)
      this.#gtm = await this.#options.connect(GTM, this.#options.database);
    try {
      await this.#gtm.run(HOLD_COMMITS);
      const present = this.#options.datanodes().filter((node) => nodes.includes(node));
      // No commit is under way, so a transaction that is prepared now has been left by a failure.
      const [inDoubt] = (await onAll(present.map((node) => this.#gate.preparedOn(node)))).flat();
      if (inDoubt !== undefined) throw new Error(`Transaction ${inDoubt} is in doubt.`);
      return await work(this.#gtm);
    } finally {
      // This fails if the lock has been lost meanwhile.
      await this.#gtm.run('rollback');
    }
  }

  close(): void {
    this.#gtm?.close();
  }
}

/** The statements that share one hold. */
class Round {
  running = 0;
  isOver = false;
  /** The result of COMMITS when the hold was given up, if statements were still running. */
  commits: string | null = null;
  /** Resolves to the connection that has the lock, or to the reason why it could not get it. */
  readonly begun = Promise.withResolvers<Backend | Error>();
  readonly finished = Promise.withResolvers<void>();
  readonly nodes: readonly string[];

  constructor(nodes: readonly string[]) {
    this.nodes = nodes;
  }
}

/** Runs the statements of any number of sessions between commits. */
export class Pauses {
  readonly #hold: Pick<Hold, 'during' | 'close'>;
  readonly #gate: Pick<Gate, 'ask'>;
  readonly #waitMs: number;
  /** The round that further statements join, until a commit waits for it. */
  #open: Round | null = null;
  #last: Promise<void> = Promise.resolve();

  constructor(hold: Pick<Hold, 'during' | 'close'>, gate: Pick<Gate, 'ask'>, waitMs: number) {
    this.#hold = hold;
    this.#gate = gate;
    this.#waitMs = waitMs;
  }

  /**
   * Waits until no commit is under way.
   * @throws ClientError 57P03 if that takes too long
   */
  async pass(nodes: readonly string[], interrupts: Pick<Interrupts, 'during'>): Promise<void> {
    const [round] = await this.#enter(nodes, interrupts);
    this.#leave(round);
  }

  /** @throws like pass(), and ClientError 72000 if a commit has gone on beside `work` */
  async run<T>(
    nodes: readonly string[],
    interrupts: Pick<Interrupts, 'during'>,
    work: () => Promise<T>,
  ): Promise<T> {
    const [round, gtm] = await this.#enter(nodes, interrupts);
    try {
      const result = await work();
      if (!round.isOver && (await gtm.run('select').catch(() => null)) !== null) return result;
      if (round.commits !== null) {
        const [[commits] = []] = await interrupts.during(this.#gate.ask(GTM, COMMITS));
        if (commits === round.commits) return result;
      }
      throw new ClientError(
        '72000',
        'the statement may have seen a transaction as committed on only some shards',
        {
          detail: 'Distributed commits could not be held back for as long as it ran.',
          hint: 'Use REPEATABLE READ, or run the statement outside a transaction block.',
        },
      );
    } finally {
      this.#leave(round);
    }
  }

  close(): void {
    this.#hold.close();
  }

  async #enter(
    nodes: readonly string[],
    interrupts: Pick<Interrupts, 'during'>,
  ): Promise<[Round, Backend]> {
    for (const end = performance.now() + this.#waitMs; ; await sleep(RETRY_MS)) {
      if (nodes.some((node) => this.#open?.nodes.includes(node) === false)) this.#open = null;
      const round = (this.#open ??= this.#next(nodes));
      round.running += 1;
      const begun = await interrupts.during(round.begun.promise).catch((error: unknown) => {
        this.#leave(round);
        throw error;
      });
      if (!(begun instanceof Error)) return [round, begun];
      this.#leave(round);
      if (performance.now() > end)
        throw new ClientError('57P03', 'a distributed commit has not ended in time', {
          detail: begun.message,
          hint: 'Try again. "pgorbit status" shows whether a node is down or lacks its quorum.',
        });
    }
  }

  #leave(round: Round): void {
    if ((round.running -= 1) === 0) this.#end(round);
  }

  #next(nodes: readonly string[]): Round {
    const round = new Round(nodes);
    this.#last = this.#last
      .then(() => this.#hold.during(nodes, (gtm) => this.#watch(round, gtm)))
      .catch((error: Error) => {
        round.begun.resolve(error);
        this.#end(round);
      });
    return round;
  }

  async #watch(round: Round, gtm: Backend): Promise<void> {
    round.begun.resolve(gtm);
    for (let end = Infinity; performance.now() < end;) {
      await Promise.race([round.finished.promise, sleep(POLL_MS)]);
      if (round.isOver) return;
      const isAwaited = (await gtm.run(WAITING_COMMIT)).length > 0;
      if (isAwaited && this.#open === round) this.#open = null;
      if (this.#open !== round) end = Math.min(end, performance.now() + LONGEST_MS);
    }
    round.commits = (await gtm.run(COMMITS))[0]![0]!;
    this.#end(round);
  }

  #end(round: Round): void {
    if (this.#open === round) this.#open = null;
    round.isOver = true;
    round.finished.resolve();
  }
}
