/**
 * A clock that only advances on request. Timers fire in order, and all resulting work is done
 * before the next one.
 */
import type { Clock } from '../../system/clock.ts';

interface Timer {
  at: number;
  order: number;
  work: () => void;
  owner: string;
}

export class FakeClock {
  #now = 0;
  #order = 0;
  readonly #timers = new Set<Timer>();
  readonly #frozen = new Set<string>();

  /** Called whenever a timer fires. */
  onTimer: () => void = () => undefined;

  now(): number {
    return this.#now;
  }

  /**
   * A clock for `owner`, whose timers can be frozen while time passes, like those of a stopped
   * process.
   */
  for(owner: string): Clock {
    return {
      now: () => this.#now,
      after: (ms, work) => {
        this.#order += 1;
        const timer = { at: this.#now + ms, order: this.#order, work, owner };
        this.#timers.add(timer);
        return () => this.#timers.delete(timer);
      },
    };
  }

  freeze(owner: string): void {
    this.#frozen.add(owner);
  }

  thaw(owner: string): void {
    this.#frozen.delete(owner);
  }

  /** Advances the clock by `ms`. `each` is called after each moment at which something happened. */
  async advance(ms: number, each: () => void = () => {}): Promise<void> {
    const end = this.#now + ms;
    for (;;) {
      await settled();
      each();
      const next = [...this.#timers]
        .filter(({ owner }) => !this.#frozen.has(owner))
        .sort((a, b) => a.at - b.at || a.order - b.order)[0];
      if (next === undefined || next.at > end) break;
      this.#timers.delete(next);
      this.#now = Math.max(this.#now, next.at);
      this.onTimer();
      next.work();
    }
    this.#now = end;
    await settled();
    each();
  }
}

/** Waits for all promises that do not depend on a timer. */
const settled = (): Promise<void> =>
  new Promise((resolve) => {
    setImmediate(resolve);
  });
