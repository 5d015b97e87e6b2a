/**
 * Extends the barrier, which keeps commits and snapshots apart, to all coordinators by a lock on a
 * table of the gtm. The lock modes for commits and for snapshots conflict with each other, but not
 * with themselves ("Table-Level Locks" in PostgreSQL's manual).
 */
import type { Backend } from '../router/backend.ts';

export type Phase = 'commit' | 'snapshot';

const MODES: Record<Phase, string> = { commit: 'row exclusive', snapshot: 'share' };

/** A coordinator that is frozen or cut off for this long loses its connection and its lock. */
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
   * Releases the lock if it is held, and queues for it again behind other coordinators. Losing the
   * connection loses the lock, but a snapshot still detects a commit in progress, because a
   * datanode lists the prepared transaction.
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
