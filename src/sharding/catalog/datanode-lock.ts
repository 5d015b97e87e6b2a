/**
 * Keeps datanodes from being added or removed (membership.ts) while a session of this coordinator
 * executes DDL. All sessions share one lock on the gtm's table pgxc_datanode.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ClientError } from '../../wire/server.ts';
import { areListed } from './servers.ts';

const TAKE = `begin isolation level read committed; set local idle_in_transaction_session_timeout = 0;
lock pg_catalog.pgxc_datanode in row share mode; select node_name from pg_catalog.pgxc_datanode`;
const WAIT_MS = 30_000;
const RETRY_MS = 100;

export class DatanodeLock {
  readonly #connect: () => Promise<Backend>;
  readonly #datanodes: () => readonly string[];
  readonly #holders = new Set<object>();
  #backend: Backend | null = null;
  #isHeld = false;
  #taking: Promise<void> | null = null;

  /** @param connect opens a connection to the gtm's primary, in the database `postgres` */
  constructor(connect: () => Promise<Backend>, datanodes: () => readonly string[]) {
    this.#connect = connect;
    this.#datanodes = datanodes;
  }

  /** Takes the lock, waiting until the coordinator's list of datanodes matches the gtm's. */
  async take(holder: object): Promise<void> {
    this.#holders.add(holder);
    if (this.#isHeld && !this.#backend!.closed) return;
    this.#isHeld = false;
    await (this.#taking ??= this.#take().finally(() => (this.#taking = null)));
  }

  release(holder: object): void {
    if (!this.#holders.delete(holder) || this.#holders.size > 0 || !this.#isHeld) return;
    this.#isHeld = false;
    const backend = this.#backend!;
    backend.run('rollback').catch(() => backend.close());
  }

  close(): void {
    this.#backend?.close();
  }

  async #take(): Promise<void> {
    for (const end = performance.now() + WAIT_MS; ; await sleep(RETRY_MS)) {
      if (this.#backend?.retired === true) this.close();
      if (this.#backend === null || this.#backend.closed) this.#backend = await this.#connect();
      const listed = await this.#backend.run(TAKE).catch((error: unknown) => {
        this.close();
        throw error;
      });
      this.#isHeld = areListed(this.#datanodes(), listed.flat());
      if (this.#isHeld) return;
      await this.#backend.run('rollback');
      if (performance.now() > end)
        throw new ClientError(
          '55000',
          'cannot change definitions while a datanode is being added or removed',
          {
            detail: `The datanodes are changing from ${this.#datanodes().join(', ')} to ${listed.join(', ')}.`,
            hint: 'See "pgorbit status". If the command was interrupted, run it again.',
          },
        );
    }
  }
}
