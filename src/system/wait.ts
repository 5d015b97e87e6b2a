/** Waiting for a condition, and between attempts. */
import { PgorbitError } from './errors.ts';
import { sleep } from './lifecycle.ts';

/**
 * Asks `holds` at once, and then after each pause.
 * @returns false if it still does not hold after `withinMs`, or after the signal has aborted
 */
export async function until(
  holds: () => boolean | Promise<boolean>,
  withinMs: number,
  pauseMs: number,
  signal?: AbortSignal,
): Promise<boolean> {
  for (const end = performance.now() + withinMs; !(await holds()); await sleep(pauseMs, signal))
    if (performance.now() > end || signal?.aborted) return false;
  return true;
}

/** Throws `timed-out` with `message` if `work` takes longer than `ms`. The work is not stopped. */
export function withTimeout<T>(work: Promise<T>, ms: number, message: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new PgorbitError('timed-out', message)), ms);
    work.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}

/** The pause after a number of failures in a row. Each failure doubles it, up to the limit. */
export const backOff = (failures: number, firstMs = 200, limitMs = 10_000): number =>
  Math.min(limitMs, firstMs * 2 ** (failures - 1));
