/**
 * Makes the barrier work across all coordinators of a cluster, by a lock on a table of the gtm. The
 * mode for commits and the mode for snapshots conflict with each other, but not with themselves
 * ("Table-Level Locks" in PostgreSQL's manual).
 */
import type { Backend } from '../router/backend.ts';

export type Phase = 'commit' | 'snapshot';

const MODES: Record<Phase, string> = { commit: 'row exclusive', snapshot: 'share' };

/** The gtm takes the lock from a coordinator that is frozen or cut off for this time. */
const FROZEN = '3s';

export class SharedLock {
  readonly #connect: () => Promise<Backend>;
  #backend: Backend | null = null;
  #last: Promise<void> = Promise.resolve();

  /** @param connect opens a connection to the gtm's primary, in the database `postgres` */
  constructor(connect: () => Promise<Backend>) {
    this.#connect = connect;
  }

  /**
   * Releases the lock if it is held, waits for it behind other coordinators, and takes it. If the connection is lost later, so is the lock. The next
   * snapshot then finds a commit in progress, because a datanode still lists the prepared
   * transaction.
   * @throws PgorbitError if the gtm can't be reached
   */
  take(phase: Phase): Promise<void> {
    this.#last = this.#last.then(async () => {
      if (this.isLost) {
        this.#backend = await this.#connect();
        await this.#backend.run(`set idle_in_transaction_session_timeout = '${FROZEN}'`);
      }
      const begin = this.#backend!.status === 'I' ? 'begin' : 'rollback and chain';
      await this.#backend!.run(`${begin}; lock pg_catalog.pgxc_barrier in ${MODES[phase]} mode`);
    });
    const taken = this.#last;
    this.#last = taken.catch(() => undefined);
    return taken;
  }

  get isLost(): boolean {
    return this.#backend === null || this.#backend.closed;
  }

  /** Releases the lock. The next take() waits until this is done. */
  release(): void {
    this.#last = this.#last.then(async () => {
      await this.#backend?.run('rollback').catch(() => this.#backend?.close());
    });
  }

  close(): void {
    this.#backend?.close();
  }
}
