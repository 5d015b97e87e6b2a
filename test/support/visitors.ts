/** Clients that open a new connection for each commit, and so notice every refused connection. */
import { Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import { connectTo, drop, type Target } from './connect.ts';

const PATIENCE_MS = 60_000;
const PAUSE_MS = 50;

export class Visitors {
  readonly acknowledged: number[] = [];
  /** The errors of connections and of statements. */
  readonly errors: string[] = [];
  readonly #life = new Lifecycle((error) => this.errors.push(String(error)));
  #next = Date.now() * 1000;

  /** @param targets one client is started for each. They need the table `visits (id bigint)`. */
  constructor(targets: readonly Target[]) {
    for (const target of targets)
      this.#life.run('visiting', async (signal) => {
        for (; !signal.aborted; await sleep(PAUSE_MS, signal))
          await this.#visit(target).catch((error: unknown) => this.errors.push(String(error)));
      });
  }

  /** Waits until the clients have had another few commits or errors. */
  async progress(): Promise<void> {
    const count = (): number => this.acknowledged.length + this.errors.length;
    for (const enough = count() + 4; count() < enough;) await sleep(PAUSE_MS);
  }

  stop(): Promise<void> {
    return this.#life.stop();
  }

  async #visit(target: Target): Promise<void> {
    const id = (this.#next += 1);
    const idleErrors: Error[] = [];
    const client = await connectTo(target, {
      connectMs: PATIENCE_MS,
      queryMs: PATIENCE_MS,
      onError: (error) => idleErrors.push(error),
    });
    try {
      // The end of a session can arrive in one packet with the end of its login.
      if (idleErrors[0] !== undefined) throw idleErrors[0];
      await client.query(`insert into visits values (${id})`);
      this.acknowledged.push(id);
      await client.end();
    } catch (error) {
      drop(client);
      // A replaced worker may end a session before its statement. The client then connects again.
      if ((error as { code?: string }).code !== '57P01') throw error;
    }
  }
}
