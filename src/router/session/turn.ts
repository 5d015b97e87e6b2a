/**
 * Lets a busy client run several transactions before others get its connection, because a hand-over
 * costs more than a short transaction. A client that pauses gives its connection up as any other does.
 */

/** A client is busy if its next request follows an answer within this time. */
const PAUSE_MS = 2;
const TURN_MS = 10;

export class Turn {
  readonly #onPause: () => void;
  #answeredAt = -Infinity;
  #isBusy = false;
  #endsAt = 0;
  #timer: NodeJS.Timeout | undefined;

  /** @param onPause is called if a turn has ended without a call of goesOn() */
  constructor(onPause: () => void) {
    this.#onPause = onPause;
  }

  /** A request has arrived for which the session has no connection. */
  awaits(): void {
    this.#isBusy = performance.now() - this.#answeredAt < PAUSE_MS;
  }

  /** The session has got a connection. */
  begin(): void {
    this.#endsAt = this.#isBusy ? performance.now() + TURN_MS : 0;
    this.#isBusy = false;
  }

  /** To be called when a transaction of the client has ended. */
  answered(): void {
    this.#answeredAt = performance.now();
  }

  /** Whether the session, which rests, still keeps its connection. */
  goesOn(): boolean {
    if (this.#answeredAt >= this.#endsAt) return false;
    this.#timer?.refresh();
    this.#timer ??= setTimeout(() => {
      this.#endsAt = 0;
      this.#onPause();
    }, PAUSE_MS).unref();
    return true;
  }
}
