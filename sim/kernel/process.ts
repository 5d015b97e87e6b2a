/**
 * Simulated processes. They can be killed (like kill -9, without any cleanup) or frozen (like
 * SIGSTOP) between any two events. The asynchronous functions of a process are resumed only by its
 * events, so those of a dead process never continue.
 */
import type { Clock as SystemClock } from '../../src/system/clock.ts';
import type { Clock } from './clock.ts';

type Freezer = 'fault' | 'agent';

export class SimProcess implements SystemClock {
  readonly name: string;
  readonly startedAt: number;
  alive = true;
  #frozenAt: number | null = null;
  #frozenForGood = false;
  /** Who keeps the process frozen. The end of a fault does not undo what an agent has done. */
  readonly #frozenBy = new Set<Freezer>();
  readonly #clock: Clock;
  readonly #isAsync: boolean;
  #attentiveSince: number;
  /** The events that have arrived while the process was frozen. */
  #held: (() => void)[] = [];

  /** @param isAsync whether the process has asynchronous functions */
  constructor(clock: Clock, name: string, isAsync = false) {
    this.#clock = clock;
    this.name = name;
    this.#isAsync = isAsync;
    this.startedAt = clock.now;
    this.#attentiveSince = clock.now;
  }

  kill(): void {
    this.alive = false;
    this.#held = [];
  }

  freeze({ forGood = false, by = 'fault' }: { forGood?: boolean; by?: Freezer } = {}): void {
    this.#frozenBy.add(by);
    this.#frozenForGood ||= forGood;
    this.#frozenAt ??= this.#clock.now;
  }

  get frozen(): boolean {
    return this.#frozenAt !== null;
  }

  /** How long the process has been frozen, in ms. 0 while it runs. */
  frozenFor(): number {
    return this.#frozenAt === null ? 0 : this.#clock.now - this.#frozenAt;
  }

  /** How long the process has been running without a pause, in ms. 0 if it is dead or frozen. */
  attentiveFor(): number {
    return this.alive && !this.frozen ? this.#clock.now - this.#attentiveSince : 0;
  }

  thaw(by: Freezer = 'fault'): void {
    this.#frozenBy.delete(by);
    if (!this.frozen || this.#frozenForGood || this.#frozenBy.size > 0) return;
    this.#frozenAt = null;
    this.#attentiveSince = this.#clock.now;
    for (let left = this.#held.length; left > 0; left -= 1) this.#clock.after(0, this.#runHeld);
  }

  readonly #runHeld = (): void => {
    if (!this.frozen) this.#held.shift()?.();
  };

  /**
   * Delivers an event from outside. It is lost if the process is dead, and kept while the process
   * is frozen.
   */
  deliver(run: () => void): void {
    if (!this.alive) return;
    if (this.#frozenAt === null && this.#held.length === 0) return run();
    // Just after a pause, the event must not overtake those that were kept.
    this.#held.push(run);
    if (this.#frozenAt === null) this.#clock.after(0, this.#runHeld);
  }

  now(): number {
    return this.#clock.now;
  }

  /**
   * Calls `run` after `ms`, as a timer of this process. Every wait of an asynchronous function has
   * a timer, and ends when the timer expires or is cancelled.
   */
  after(ms: number, run: () => void): () => void {
    let cancelled = false;
    const clock = this.#clock;
    if (ms !== Infinity)
      clock.after(
        ms,
        () => {
          if (cancelled) return;
          clock.resumed ||= this.#isAsync;
          run();
        },
        this,
      );
    return () => {
      cancelled = true;
      clock.resumed ||= this.#isAsync;
    };
  }
}
