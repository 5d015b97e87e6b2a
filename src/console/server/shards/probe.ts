/** Asks one server on behalf of all browsers, and only when one of them wants to know. */
import { messageOf } from '../../../system/errors.ts';

/** A server is asked at most this often. */
export const EVERY_MS = 5_000;
/** How long an answer waits for a server. A slower one is heard by the next request. */
export const PATIENCE_MS = 1_500;
/** A reading that is older than this is not shown. */
const STALE_MS = 3 * EVERY_MS;
/** Rates are averages over at most this time, because servers publish their counters with delays. */
const RATE_MS = 30_000;

export type Heard<T> =
  | { value: T; ageMs: number; rate: number | null; error: null }
  | { value: null; ageMs: 0; rate: null; error: string };

export const unheard = (error: string): Heard<never> => ({
  value: null,
  ageMs: 0,
  rate: null,
  error,
});

export class Probe<T> {
  readonly #counterOf: (value: T) => number;
  #last: { at: number; heard: Heard<T> } | null = null;
  #askedAt = -Infinity;
  /** Resolves when the server has answered, or has had its time. */
  #waiting: Promise<unknown> = Promise.resolve();
  #isBusy = false;
  #counts: { at: number; count: number }[] = [];

  /** @param counterOf the counter whose rate is wanted */
  constructor(counterOf: (value: T) => number = () => 0) {
    this.#counterOf = counterOf;
  }

  /** Whether nobody has asked for so long that it remembers nothing of use. */
  get isIdle(): boolean {
    return !this.#isBusy && performance.now() - this.#askedAt > RATE_MS;
  }

  async hear(read: () => Promise<T>): Promise<Heard<T>> {
    if (!this.#isBusy && performance.now() - this.#askedAt >= EVERY_MS) {
      this.#waiting = new Promise((resolve) => {
        const timer = setTimeout(resolve, PATIENCE_MS);
        void this.#ask(read).then(() => resolve(clearTimeout(timer)));
      });
    }
    await this.#waiting;
    const ageMs = performance.now() - (this.#last?.at ?? -Infinity);
    if (this.#last === null || ageMs > STALE_MS) return unheard('it has not answered yet');
    const { heard } = this.#last;
    return heard.error === null ? { ...heard, ageMs: Math.round(ageMs) } : heard;
  }

  async #ask(read: () => Promise<T>): Promise<void> {
    this.#isBusy = true;
    this.#askedAt = performance.now();
    const heard = await read().then(
      (value): Heard<T> => ({ value, ageMs: 0, rate: this.#rateOf(value), error: null }),
      (error: unknown) => unheard(messageOf(error)),
    );
    this.#last = { at: performance.now(), heard };
    this.#isBusy = false;
  }

  #rateOf(value: T): number | null {
    const now = { at: performance.now(), count: this.#counterOf(value) };
    // A counter goes back when its server restarts, or a table is dropped.
    if (now.count < (this.#counts.at(-1)?.count ?? 0)) this.#counts = [];
    this.#counts = [...this.#counts.filter(({ at }) => now.at - at <= RATE_MS), now];
    const first = this.#counts[0]!;
    return first === now ? null : (1000 * (now.count - first.count)) / (now.at - first.at);
  }
}
