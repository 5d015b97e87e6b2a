/** Limits what callers with a session or a token can make the console ask of the agents. */
import { Refusal } from './refusal.ts';

export interface Rates {
  /** A caller may make `burst` requests at once, and `perSecond` in the long run. */
  burst: number;
  perSecond: number;
  /** The requests of one caller that are being answered, including its streams. */
  atOnce: number;
}

/** All callers together get this many times as much. */
const ALL_FACTOR = 3;

interface Use {
  spent: number;
  at: number;
  running: number;
}

export class Throttle {
  readonly #rates: Rates;
  /** By caller; all of them together have the empty name. */
  readonly #uses = new Map<string, Use>();

  constructor(rates: Rates) {
    this.#rates = rates;
  }

  /**
   * @param now a monotonic time, in milliseconds
   * @returns a function to call when the request has been answered
   * @throws Refusal 429
   */
  admit(caller: string, now: number): () => void {
    const { burst, perSecond, atOnce } = this.#rates;
    const factorOf = (name: string): number => (name === '' ? ALL_FACTOR : 1);
    for (const [name, use] of this.#uses) {
      use.spent = Math.max(0, use.spent - ((now - use.at) / 1000) * perSecond * factorOf(name));
      use.at = now;
      if (use.spent === 0 && use.running === 0) this.#uses.delete(name);
    }
    const uses = [caller, ''].map((name) => {
      const use = this.#uses.get(name) ?? { spent: 0, at: now, running: 0 };
      if (use.spent + 1 > burst * factorOf(name) || use.running >= atOnce * factorOf(name))
        throw new Refusal(429, 'there are too many requests', 'wait a second, and try again');
      this.#uses.set(name, use);
      return use;
    });
    for (const use of uses) Object.assign(use, { spent: use.spent + 1, running: use.running + 1 });
    return () => uses.forEach((use) => (use.running -= 1));
  }
}
