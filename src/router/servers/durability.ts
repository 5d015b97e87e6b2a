/**
 * Makes sure that no crash or failover loses the WAL that a primary has written so far. A server
 * promises that only for a commit that has written something, and whose wait was not canceled.
 *
 * The server itself says whom its commits wait for, so this follows any change of the group's `commit`.
 * It has a connection of its own, because it may wait for as long as the quorum is missing.
 */
import { PgorbitError } from '../../system/errors.ts';
import { parseLsn, type Lsn } from '../../system/lsn.ts';
import { withTimeout } from '../../system/wait.ts';
import type { Backend } from './backend.ts';

/** The end of the WAL that exists. A query can return it together with what it has written. */
export const WRITTEN = 'pg_catalog.pg_current_wal_insert_lsn()';

/**
 * Also returns the position up to which commits are released, like SyncRepGetSyncRecPtr() in
 * syncrep.c. That position is null unless the names have pgorbit's form.
 */
const PREPARE = `set synchronous_commit = on; set client_min_messages = warning; set jit = off;
prepare positions as select ${WRITTEN},
  case when names = '' then pg_current_wal_flush_lsn() else (
    select (array_agg(flush_lsn order by flush_lsn desc))[substring(names from '^ANY ([0-9]+) ')::int]
    from pg_stat_get_wal_senders() where sync_state = 'quorum' and flush_lsn is not null) end
  from current_setting('synchronous_standby_names') as names`;
const POSITIONS = 'execute positions';
const PROCESSES = 'select pid from pg_stat_get_activity(null)';
/** A commit waits only if its transaction has written WAL. */
const COMMIT = "begin read write; select from pg_logical_emit_message(true, 'pgorbit', ''); commit";
const CONNECT_MS = 5_000;
const CANCELED_MS = 2_000;

/** One connection, and so one run of the server. */
interface Witness {
  backend: Backend;
  /** Everything before this position is safe. */
  safe: Lsn;
  /** The connections that are known to belong to the same run of the server. */
  peers: WeakSet<Backend>;
}

const stopped = (): PgorbitError => new PgorbitError('host-unreachable', 'the server has stopped');

/** Whether a confirmation succeeds soon. The client has asked for the end of its statement. */
export const afterCancel = (confirming: Promise<void> | undefined): Promise<boolean> =>
  withTimeout(Promise.resolve(confirming), CANCELED_MS, 'the quorum does not answer').then(
    () => true,
    () => false,
  );

export class Durability {
  readonly #connect: (signal: AbortSignal) => Promise<Backend>;
  #witness: Witness | null = null;
  /** The callers that wait for the round after the running one. */
  #next: { asking: Set<Backend>; round: Promise<Witness> } | null = null;
  #last: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(connect: (signal: AbortSignal) => Promise<Backend>) {
    this.#connect = connect;
  }

  /**
   * Waits until all is safe that the server had written before this call. Calls share their queries.
   * @param backend the connection whose work matters. A server that has restarted may have lost it.
   * @param written a value of WRITTEN that was read after that work, which mostly saves all queries
   * @returns undefined if there is nothing to wait for
   * @throws PgorbitError or UpstreamError if the work may be lost
   */
  confirm(backend: Backend, written: Lsn | null): Promise<void> | undefined {
    const known = this.#witness;
    if (written !== null && known?.peers.has(backend) === true && written <= known.safe)
      return undefined;
    if (this.#next === null) {
      const asking = new Set<Backend>();
      const round = this.#last.then(() => {
        this.#next = null;
        return this.#round(asking);
      });
      this.#next = { asking, round };
      this.#last = round.catch(() => undefined);
    }
    this.#next.asking.add(backend);
    return this.#next.round.then(({ peers }) => {
      if (!peers.has(backend)) throw stopped();
    });
  }

  /** Fails the calls that wait. */
  disconnect(): void {
    this.#witness?.backend.close();
  }

  close(): void {
    this.#isClosed = true;
    this.disconnect();
  }

  async #round(asking: ReadonlySet<Backend>): Promise<Witness> {
    const old = this.#witness;
    if (old?.backend.closed === false)
      try {
        return await secure(old, asking);
      } catch (error) {
        // Somebody may have terminated only this process.
        if (!old.backend.closed || [...asking].every(({ closed }) => closed)) throw error;
      }
    return secure(await this.#open(), asking);
  }

  async #open(): Promise<Witness> {
    this.#witness = null;
    if (this.#isClosed) throw stopped();
    const backend = await this.#connect(AbortSignal.timeout(CONNECT_MS));
    const witness = (this.#witness = { backend, safe: 0n, peers: new WeakSet<Backend>() });
    if (this.#isClosed) backend.close();
    backend.keepAlive();
    await backend.run(PREPARE).catch((error: unknown) => {
      backend.close();
      throw error;
    });
    return witness;
  }
}

async function secure(witness: Witness, asking: ReadonlySet<Backend>): Promise<Witness> {
  const { backend, peers } = witness;
  const strangers = [...asking].filter((one) => !peers.has(one));
  if (strangers.length > 0) {
    const pids = new Set((await backend.run(PROCESSES)).map(([pid]) => Number(pid)));
    for (const one of strangers) if (!one.closed && pids.has(one.connection.pid)) peers.add(one);
  }
  const positions = async (before = ''): Promise<Lsn> => {
    const [[written, safe] = []] = (await backend.run(before + POSITIONS)).slice(-1);
    if (safe != null) witness.safe = parseLsn(safe);
    return parseLsn(written!);
  };
  const written = await positions();
  if (written <= witness.safe) return witness;
  do {
    backend.mayLackQuorum = false;
    await positions(`${COMMIT}; `).catch(async (error: unknown) => {
      await backend.run('rollback').catch(() => backend.close());
      throw error;
    });
  } while (backend.mayLackQuorum);
  return witness;
}
