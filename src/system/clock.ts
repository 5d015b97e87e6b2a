/** A source of time and timers. The simulation (sim/) replaces it by virtual time. */
export interface Clock {
  /** A monotonic time in milliseconds. */
  now(): number;
  /** Calls `run` after `ms` (never for Infinity). Returns a function that cancels the timer. */
  after(ms: number, run: () => void): () => void;
}

/** CLOCK_MONOTONIC. It keeps running while a process is stopped, but not while the machine sleeps. */
export const CLOCK: Clock = {
  now: () => performance.now(),
  after(ms, run) {
    // setTimeout ignores fractions of a millisecond and does not support Infinity.
    const timer = ms === Infinity ? undefined : setTimeout(run, Math.ceil(ms));
    return () => clearTimeout(timer);
  },
};
