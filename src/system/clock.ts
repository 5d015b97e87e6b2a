import { uptime } from 'node:os';

/** A source of time and timers. The simulation (sim/) replaces it by virtual time. */
export interface Clock {
  /** A monotonic time in milliseconds. */
  now(): number;
  /** Calls `run` after `ms` (never for Infinity). Returns a function that cancels the timer. */
  after(ms: number, run: () => void): () => void;
}

const BOOT_STEP_MS = 10;

/**
 * CLOCK_BOOTTIME, rounded down to 10 ms. It is the same in all processes and threads, and includes
 * the time in which the machine has slept, which Node's monotonic clocks leave out (proc_uptime(5)).
 */
export const sinceBootMs = (): number => Math.round(uptime() * 1000);

/** Tests replace the global function. */
const hrtime = process.hrtime.bigint;
const awakeMs = (): number => Number(hrtime()) / 1e6;

/** An upper bound of the sleep since the boot. A delay between the two readings only raises it. */
const sleptAtMost = (): number => -awakeMs() + sinceBootMs() + BOOT_STEP_MS;

let sleptBefore: number | undefined;
let sleptSince = 0;

/** How long the machine has slept since the first call. It may be 20 ms too low, but never too high. */
function sleptMs(): number {
  sleptBefore ??= Math.min(sleptAtMost(), sleptAtMost(), sleptAtMost());
  sleptSince = Math.max(sleptSince, sinceBootMs() - awakeMs() - sleptBefore);
  return sleptSince;
}

/**
 * It keeps running while a process is stopped and while the machine sleeps, as a lease must. So its
 * times can't be compared with those of performance.now(). The timers leave a sleep out.
 */
export const CLOCK: Clock = {
  now: () => sleptMs() + performance.now(),
  after(ms, run) {
    // setTimeout ignores fractions of a millisecond, and warns of Infinity and of negative times.
    const timer = ms === Infinity ? undefined : setTimeout(run, Math.max(0, Math.ceil(ms)));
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
