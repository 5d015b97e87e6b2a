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
  /**
   * How long a request may make no progress, over all its attempts, in milliseconds.
   */
  silence: number;
}

/** The first attempt leaves time for a second one, because only its connection may be dead. */
const FIRST_SHARE = 0.4;
/** An attempt with less time than this share could not succeed. */
const LEAST_SHARE = 0.05;

export class Attempts {
  readonly #limits: AttemptLimits;
  #failed = 0;
  /** How long the failed attempts have waited without progress, with the pauses between them. */
  #waited = 0;
  #since = performance.now();

  constructor(limits: AttemptLimits) {
    this.#limits = limits;
  }

  /** How long the present attempt may make no progress. */
  get timeout(): number {
    const { silence, tries } = this.#limits;
    return this.#failed === 0 && tries > 1 ? silence * FIRST_SHARE : silence - this.#waited;
  }

  /** A piece was sent. That does not undo earlier waits, because each attempt sends it again. */
  sent(): void {
    this.#since = performance.now();
  }

  /** A piece of a download has arrived, which no later attempt repeats. */
  received(): void {
    this.#failed = this.#waited = 0;
    this.sent();
  }

  /** Counts a failure. Returns the pause before the next attempt, or null if there is none. */
  fail(error: unknown): number | null {
    const { tries, silence, firstWait, mostWait } = this.#limits;
    this.#waited += error instanceof Stalled ? this.timeout : performance.now() - this.#since;
    const pause = backOff(++this.#failed, firstWait, mostWait) * (0.5 + Math.random() / 2);
    this.#waited += pause;
    this.#since = performance.now() + pause;
    return this.#failed < tries && this.#waited < silence * (1 - LEAST_SHARE) ? pause : null;
  }
}
