/** Measures for how long the agent's event loop, which runs the consensus, has not come round. */

const TICK_MS = 100;
const WINDOW_MS = 300_000;

/** A stall shows as the delay of a timer, so it may have been up to TICK_MS longer. */
export class LoopStalls {
  /** Those that no later one has surpassed: the longest, and oldest, comes first. */
  #stalls: { at: number; ms: number }[] = [];
  #ticked = performance.now();
  readonly #timer = setInterval(() => this.#tick(), TICK_MS).unref();

  /** The longest stall of the last five minutes. */
  get longestMs(): number {
    return this.#stalls[0]?.ms ?? 0;
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
    const at = performance.now();
    const ms = Math.max(0, Math.round(at - this.#ticked - TICK_MS));
    this.#ticked = at;
    this.#stalls = this.#stalls.filter((one) => one.ms > ms && at - one.at < WINDOW_MS);
    this.#stalls.push({ at, ms });
  }
}
