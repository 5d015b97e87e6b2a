import type { Clock } from '../system/clock.ts';

export type { Clock };

/**
 * CLOCK_MONOTONIC. It keeps running while a process is stopped, but not while the machine sleeps.
 */
export const systemClock: Clock = {
  now: () => Number(process.hrtime.bigint()) / 1e6,
  after: (ms, work) => {
    // setTimeout truncates fractions, so it would fire too early.
    const timer = setTimeout(work, Math.ceil(ms));
    return () => clearTimeout(timer);
  },
};
