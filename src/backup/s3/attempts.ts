/** Decides how long each attempt at a request waits, and whether another one follows. */
import { backOff } from '../../system/wait.ts';
import { Stalled } from './explain.ts';

export interface AttemptLimits {
  /** How many times a request is sent at most. */
  tries: number;
  /**
   * The delay before the second attempt, in milliseconds. The delay doubles with each further
   * attempt, up to `mostWait`, and is shortened by a random amount.
   */
  firstWait: number;
  mostWait: number;
  /** How long an attempt may make no progress, in milliseconds. No other begins after this time. */
  silence: number;
}

/** A used connection is replaced after this share of the time limit, because it alone may be dead. */
const USED_SHARE = 0.2;

export class Attempts {
  readonly #limits: AttemptLimits;
  #failed = 0;
  /** How long the failed attempts have waited without progress, with the pauses between them. */
  #waited = 0;
  #since = performance.now();
  #hasStalled = false;

  constructor(limits: AttemptLimits) {
    this.#limits = limits;
  }

  get #mayReplace(): boolean {
    return !this.#hasStalled && this.#limits.tries > 1;
  }

  /** How long the present attempt may make no progress on a connection that has been used. */
  get timeoutIfUsed(): number {
    return this.#limits.silence * (this.#mayReplace ? USED_SHARE : 1);
  }

  /** A piece was sent. That does not undo earlier waits, because each attempt sends it again. */
  sent(): void {
    this.#since = performance.now();
  }

  /** A piece of a download has arrived, which no later attempt repeats. */
  received(): void {
    this.#failed = this.#waited = 0;
    this.#hasStalled = false;
    this.sent();
  }

  /** Counts a failure. Returns the pause before the next attempt, or null if there is none. */
  fail(error: unknown): number | null {
    const { tries, silence, firstWait, mostWait } = this.#limits;
    if (error instanceof Stalled) {
      if (!error.isEarly || !this.#mayReplace) return null;
      this.#hasStalled = true;
      this.#since = performance.now();
      return 0;
    }
    this.#waited += performance.now() - this.#since;
    const pause = backOff(++this.#failed, firstWait, mostWait) * (0.5 + Math.random() / 2);
    this.#waited += pause;
    this.#since = performance.now() + pause;
    return this.#failed < tries && this.#waited < silence ? pause : null;
  }
}
