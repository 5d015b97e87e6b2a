/**
 * Keeps the ports that pgorbit has chosen for a test's clusters from the tests that run beside it.
 * They would take such a port while its server is stopped or killed.
 */
import { reservePort } from '../../src/common/checks/ports.ts';

const RETRY_MS = 50;

export class ChosenPorts {
  readonly #pending = new Set<number>();
  readonly #timer = setInterval(() => void this.keep([]), RETRY_MS).unref();

  /** The agent that has chosen a port holds its reservation, which is taken over when it exits. */
  async keep(ports: readonly number[]): Promise<void> {
    for (const port of ports) this.#pending.add(port);
    for (const port of this.#pending)
      if (await reservePort('127.0.0.1', port)) this.#pending.delete(port);
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
