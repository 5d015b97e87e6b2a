/**
 * Gives memory back after a burst of work. V8 collects garbage only when it needs room, so a process
 * that has become idle would keep its buffers and its enlarged young generation.
 */
import { residentBytes } from './resident-memory.ts';

export const LOOK_MS = 5_000;
const GROWTH_BYTES = 4 * 1024 ** 2;
/** The share of the time in which the process may have worked. */
const IDLE = 0.03;

/** It needs Node's option --expose-gc. */
export function collectWhenIdle(): void {
  let least = residentBytes();
  let before = performance.eventLoopUtilization();
  setInterval(() => {
    const { utilization } = performance.eventLoopUtilization(before);
    if (utilization < IDLE && residentBytes() > least + GROWTH_BYTES) {
      // The second collection frees the buffers that the first one has found.
      globalThis.gc?.();
      globalThis.gc?.();
      least = residentBytes();
    }
    least = Math.min(least, residentBytes());
    before = performance.eventLoopUtilization();
  }, LOOK_MS).unref();
}
