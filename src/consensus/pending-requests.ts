/** Requests to other agents that wait for a reply. */
import type { Clock } from '../system/clock.ts';
import type { LeaderReply } from './wire.ts';

interface Open {
  to: string;
  done: (answer: LeaderReply | null) => void;
}

export class PendingRequests {
  readonly #clock: Clock;
  readonly #prefix: string;
  readonly #open = new Map<string, Open>();
  #count = 0;

  /**
   * @param prefix unique for each run of the agent, so that a reply to a request of an earlier run
   * is ignored
   */
  constructor(clock: Clock, prefix: string) {
    this.#clock = clock;
    this.#prefix = prefix;
  }

  /**
   * Sends a request and resolves with the reply, or with null if none arrives within `ms`. In that
   * case the request may have been carried out, or may be carried out later.
   */
  ask(to: string, ms: number, send: (id: string) => void): Promise<LeaderReply | null> {
    this.#count += 1;
    const id = `${this.#prefix}.${this.#count}`;
    return new Promise((resolve) => {
      const cancel = this.#clock.after(ms, () => this.#close(id, null));
      this.#open.set(id, {
        to,
        done: (answer) => {
          cancel();
          resolve(answer);
        },
      });
      send(id);
    });
  }

  answered(from: string, id: string, answer: LeaderReply): void {
    if (this.#open.get(id)?.to === from) this.#close(id, answer);
  }

  /** Stops waiting for replies from all hosts except `host`. Those requests resolve with null. */
  cancelExcept(host: string | null): void {
    for (const [id, { to }] of this.#open) if (to !== host) this.#close(id, null);
  }

  #close(id: string, answer: LeaderReply | null): void {
    const open = this.#open.get(id);
    this.#open.delete(id);
    open?.done(answer);
  }
}
