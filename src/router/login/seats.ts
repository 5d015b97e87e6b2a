/**
 * A worker's share of an endpoint's limit of clients, which the supervisor counts. A seat that has
 * become free is kept for a moment, so that short connections need no calls to the supervisor.
 */
const KEPT_MS = 50;

export class Seats {
  readonly #take: () => Promise<boolean>;
  readonly #giveBack: () => void;
  #free = 0;
  #isDue = false;

  constructor(take: () => Promise<boolean>, giveBack: () => void) {
    this.#take = take;
    this.#giveBack = giveBack;
  }

  /** Returns false if the limit is reached. */
  async enter(): Promise<boolean> {
    if (this.#free === 0) return this.#take();
    this.#free -= 1;
    return true;
  }

  leave(): void {
    this.#free += 1;
    if (this.#isDue) return;
    this.#isDue = true;
    setTimeout(() => {
      this.#isDue = false;
      for (; this.#free > 0; this.#free -= 1) this.#giveBack();
    }, KEPT_MS).unref();
  }
}
