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

const STEP_MS = 1_000;

/**
 * Like CLOCK.after(), but a suspension of this process counts for a second at most. It is for the
 * timeout of an answer, which may have arrived meanwhile. It must not be used for a lease.
 */
export function afterRunningFor(ms: number, run: () => void): () => void {
  let cancel: () => void;
  const wait = (left: number): void => {
    cancel = CLOCK.after(Math.min(left, STEP_MS), () =>
      left > STEP_MS ? wait(left - STEP_MS) : run(),
    );
  };
  wait(ms);
  return () => cancel();
}
