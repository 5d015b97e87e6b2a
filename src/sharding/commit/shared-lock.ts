/**
 * Extends the barrier, which keeps commits and snapshots apart, to all coordinators by a lock on a
 * table of the gtm. The lock modes for commits and for snapshots conflict with each other, but not
 * with themselves ("Table-Level Locks" in PostgreSQL's manual).
 *
 * While no other coordinator commits, a busy one keeps the mode for snapshots between its phases.
 * This is its lease: it then knows of all commits without asking (commits.ts).
 */
import type { Backend } from '../../router/servers/backend.ts';
import { UpstreamError } from '../../wire/client.ts';

export type Phase = 'commit' | 'snapshot';

const MODES: Record<Phase, string> = { commit: 'row exclusive', snapshot: 'share' };
const lockFor = (phase: Phase): string => `lock pg_catalog.pgxc_barrier in ${MODES[phase]} mode`;
const BEGIN = 'begin isolation level read committed';

/** Returns the modes in which other coordinators hold or await the lock, and whether they hold it. */
const OTHERS = `
select mode, granted from pg_catalog.pg_lock_status()
where relation operator(pg_catalog.=) 'pg_catalog.pgxc_barrier'::pg_catalog.regclass::pg_catalog.oid
  and pid operator(pg_catalog.<>) pg_catalog.pg_backend_pid()`;

/** A coordinator that is frozen or cut off for this long loses its connection and its lock. */
const FROZEN = '3s';
/** A lease is renewed this often, unless another coordinator waits for the lock by then. */
const RENEW_MS = 20;
/** A lease that the gtm has not confirmed for this long is not relied on. Far less than FROZEN. */
const TRUST_MS = 500;
/** After another coordinator has needed the lock, no lease is taken for this long. */
const YIELD_MS = 1_000;
/** A lease is worth its queries from this number of statements within this time on. */
const BUSY = { statements: 10, ms: 100 };

interface Lease {
  /** performance.now() before the gtm was last asked. */
  confirmed: number;
  /** The number of renewals since a statement has used it. */
  unused: number;
}

export class SharedLock {
  readonly #connect: () => Promise<Backend>;
  #backend: Backend | null = null;
  #last: Promise<unknown> = Promise.resolve();
  readonly #held = new Set<Phase>();
  #isInPhase = false;
  #lease: Lease | null = null;
  /** The statements that have found no lease. The time is in the future while none may be taken. */
  #demand = { since: 0, statements: 0 };
  #isClosed = false;

  /** @param connect opens a connection to the gtm's primary, in the database `postgres` */
  constructor(connect: () => Promise<Backend>) {
    this.#connect = connect;
  }

  /**
   * Unless there is a lease, releases the lock if it is held, and queues for it again behind other
   * coordinators. Losing the connection loses the lock, but a snapshot still detects a commit in
   * progress, because a datanode lists the prepared transaction.
   * @throws PgorbitError if the gtm can't be reached
   */
  take(phase: Phase): Promise<void> {
    return this.#next(async () => {
      this.#isInPhase = true;
      if (this.#validLease !== null && (await this.#add(phase).catch(() => false))) return;
      this.#lease = null;
      const backend = await this.#open();
      this.#held.clear();
      await backend.run(
        `${backend.status === 'I' ? BEGIN : 'rollback and chain'}; ${lockFor(phase)}`,
      );
      this.#held.add(phase);
    });
  }

  get isLost(): boolean {
    return this.#backend === null || this.#backend.closed;
  }

  /** Ends the phase. The next take() waits until this is done. */
  release(): void {
    void this.#next(() => {
      this.#isInPhase = false;
      return this.#unlockIfUnused();
    });
  }

  /** Whether another coordinator waits for the lock. Also true if the gtm does not say. */
  isWanted(): Promise<boolean> {
    return this.#next(() => this.#isWanted());
  }

  /**
   * Returns the same object for as long as no other coordinator can begin to commit, and null
   * while one can. It does not wait, but frequent calls make it take a lease.
   */
  lease(): object | null {
    if (this.#lease !== null) {
      this.#lease.unused = 0;
      return this.#validLease;
    }
    const now = performance.now();
    if (now < this.#demand.since) return null;
    if (now > this.#demand.since + BUSY.ms) this.#demand = { since: now, statements: 0 };
    this.#demand.statements += 1;
    if (this.#demand.statements < BUSY.statements) return null;
    this.#demand.since = Infinity;
    void this.#next(() => this.#takeLease());
    return null;
  }

  close(): void {
    this.#isClosed = true;
    this.#backend?.close();
  }

  get #validLease(): Lease | null {
    const lease = this.#lease;
    return lease !== null && !this.isLost && performance.now() < lease.confirmed + TRUST_MS
      ? lease
      : null;
  }

  /** Runs `step` after all earlier ones. */
  #next<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#last.then(step);
    this.#last = result.catch(() => undefined);
    return result;
  }

  async #open(): Promise<Backend> {
    if (!this.isLost) return this.#backend!;
    this.#held.clear();
    const backend = await this.#connect();
    this.#backend = backend;
    if (this.#isClosed) backend.close();
    await backend.run(`set idle_in_transaction_session_timeout = '${FROZEN}'`);
    return backend;
  }

  async #unlockIfUnused(): Promise<void> {
    if (this.#isInPhase || this.#lease !== null) return;
    this.#held.clear();
    if (this.isLost || this.#backend!.status === 'I') return;
    await this.#backend!.run('rollback').catch(() => this.#backend!.close());
  }

  async #isWanted(): Promise<boolean> {
    const others = await this.#backend?.run(OTHERS).catch(() => this.#backend!.close());
    return others?.some(([, granted]) => granted === 'f') ?? true;
  }

  /** Takes a further mode if that needs no waiting. Waiting with a mode held could deadlock. */
  async #add(phase: Phase): Promise<boolean> {
    if (this.#held.has(phase)) return true;
    const backend = this.#backend!;
    // Look first, because a failure of NOWAIT goes into the server's log.
    const own = phase === 'commit' ? 'RowExclusiveLock' : 'ShareLock';
    const others = await backend.run(OTHERS);
    if (others.every(([mode, granted]) => mode === own && granted === 't'))
      try {
        const begin = backend.status === 'I' ? `${BEGIN}; ` : '';
        await backend.run(`${begin}savepoint further; ${lockFor(phase)} nowait`);
        this.#held.add(phase);
        return true;
      } catch (error) {
        if (!(error instanceof UpstreamError)) throw error;
        await backend.run('rollback to further');
      }
    this.#yield();
    return false;
  }

  #yield(): void {
    this.#demand = { since: performance.now() + YIELD_MS, statements: 0 };
  }

  async #takeLease(): Promise<void> {
    try {
      // A new connection would hide that the current phase has lost its lock.
      if (this.#isInPhase && this.isLost) return this.#yield();
      await this.#open();
      const confirmed = performance.now();
      if (await this.#add('snapshot')) {
        this.#demand = { since: confirmed, statements: 0 };
        this.#lease = { confirmed, unused: 0 };
        this.#keep(this.#lease);
      }
    } catch {
      this.#backend?.close();
      this.#yield();
    }
    await this.#unlockIfUnused();
  }

  #keep(lease: Lease): void {
    const renew = async (): Promise<void> => {
      if (this.#lease !== lease) return;
      const now = performance.now();
      // Statements come in bursts, and after each new lease all datanodes have to be asked.
      if (lease.unused * RENEW_MS < BUSY.ms && !this.#backend!.retired) {
        lease.unused += 1;
        if (!(await this.#isWanted())) {
          lease.confirmed = now;
          return this.#keep(lease);
        }
        this.#yield();
      }
      this.#lease = null;
      await this.#unlockIfUnused();
    };
    setTimeout(() => void this.#next(renew), RENEW_MS).unref();
  }
}
