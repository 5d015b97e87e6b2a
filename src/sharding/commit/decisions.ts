/**
 * Records the decisions of concurrent transactions on the gtm with one commit, like the GTM proxy of
 * Postgres-XC. An instance serves one role in one database, and uses a connection of that role.
 *
 * A transaction waits for those that began to prepare before any of them had finished. They have all
 * their locks already, so neither a lone client nor the holder of a busy row waits in vain. A pause
 * after each batch makes the batches grow as the gtm gets slower.
 */
import { hash } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import type { Backend } from '../../router/servers/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { GID_PREFIX } from './commits.ts';

/** Returns the identifier of the transaction whose outcome pgxc_commit(secret) records. */
export const gidOf = (secret: string): string => GID_PREFIX + hash('sha256', secret);

/** A session's own limits must not end a commit, which may have to wait for a mark. */
const SETTINGS =
  'set local statement_timeout = 0; set local lock_timeout = 0; set local client_min_messages = warning';

/**
 * Runs a statement that records decisions, and commits.
 * @param begin empty within a transaction
 * @returns null if the replicas may lack the commit: a wait for them that is canceled ends with a warning
 */
export async function commitDecision(
  gtm: Backend,
  begin: string,
  statement: string,
): Promise<(string | null)[][] | null> {
  const warnings = { count: 0 };
  const sql = `${begin}${SETTINGS}; ${statement}; commit`;
  const rows = await gtm.runTraceless(sql, () => (warnings.count += 1));
  return warnings.count === 0 ? rows : null;
}

/** The longest wait for the others, whose datanode may be slow, and for an earlier batch. */
const GATHER_TIMEOUT_MS = 20;
const UNDEFINED_FUNCTION = '42883';
/** How long no batch is tried on a gtm that lacks the function, as during an upgrade of pgorbit. */
const OLD_CATALOG_MS = 60_000;

/** `alone`: nothing was recorded, and the transaction has to do that by itself. */
export type Decision = 'commit' | 'rollback' | 'unknown' | 'alone';

class Gathering {
  readonly complete: Promise<void>;
  #preparing = 0;
  #finish!: () => void;
  #timer: NodeJS.Timeout | undefined;

  constructor() {
    this.complete = new Promise((resolve) => (this.#finish = resolve));
  }

  join(): void {
    this.#preparing += 1;
  }

  arrive(): void {
    if ((this.#preparing -= 1) > 0) this.#timer ??= setTimeout(this.#finish, GATHER_TIMEOUT_MS);
    else {
      clearTimeout(this.#timer);
      this.#finish();
    }
  }
}

/** Resolves when twice the time of a batch has passed since its start, or after GATHER_TIMEOUT_MS. */
function pauseAfter(sent: Promise<unknown>): Promise<void> {
  const began = performance.now();
  return new Promise((resolve) => {
    setTimeout(resolve, GATHER_TIMEOUT_MS);
    // A timer can't wait for less than a millisecond.
    const rest = (ms: number): unknown => (ms < 1 ? resolve() : setTimeout(resolve, ms));
    sent.then(
      () => rest(performance.now() - began),
      () => resolve(),
    );
  });
}

export class Decisions {
  #gathering: Gathering | null = null;
  #batch: { secrets: string[]; decide: Promise<(secret: string) => Decision> } | null = null;
  #suspendedUntil = 0;
  /** Pending while the next batch is held back, so that it can grow. */
  #pause: Promise<void> | null = null;

  /** Resolves when `preparing` has, and the transactions that are prepared beside it are ready too. */
  async gather(preparing: Promise<void>): Promise<void> {
    const gathering = (this.#gathering ??= new Gathering());
    gathering.join();
    try {
      await preparing;
    } finally {
      if (this.#gathering === gathering) this.#gathering = null;
      gathering.arrive();
    }
    await gathering.complete;
    await this.#pause;
  }

  /**
   * The calls of one turn of the event loop form a batch. It never fails.
   * @param gtm the session's connection, outside a transaction
   */
  async record(secret: string, gtm: Backend): Promise<Decision> {
    if (this.#batch === null) {
      const secrets: string[] = [];
      this.#batch = { secrets, decide: setImmediate().then(() => this.#send(secrets, gtm)) };
    }
    this.#batch.secrets.push(secret);
    return (await this.#batch.decide)(secret);
  }

  async #send(secrets: readonly string[], gtm: Backend): Promise<(secret: string) => Decision> {
    this.#batch = null;
    if (secrets.length === 1 || performance.now() < this.#suspendedUntil) return () => 'alone';
    try {
      const sent = commitDecision(
        gtm,
        'begin isolation level read committed read write; ',
        `select * from pg_catalog.pgxc_commit_all('{${secrets.join()}}')`,
      );
      this.#pause = pauseAfter(sent);
      const rows = await sent;
      const outcomes = new Map(rows?.map(([gid, commits]) => [gid, commits]));
      return (secret) => {
        const commits = outcomes.get(gidOf(secret));
        return commits === 't' ? 'commit' : commits === 'f' ? 'rollback' : 'unknown';
      };
    } catch (error) {
      const isOpen = await gtm.run('rollback').then(
        () => true,
        () => void gtm.close(),
      );
      if (!(error instanceof UpstreamError) || isOpen !== true) return () => 'unknown';
      if (error.state === UNDEFINED_FUNCTION)
        this.#suspendedUntil = performance.now() + OLD_CATALOG_MS;
      return () => 'alone';
    }
  }
}
