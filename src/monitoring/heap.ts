/**
 * Keeps the thread's heap small. V8 would let 8 MB of garbage accumulate, which is more than the
 * thread needs for everything else. A collection takes a few milliseconds.
 */
import { getHeapStatistics } from 'node:v8';

const GARBAGE_BYTES = 2 * 1024 ** 2;
const LOOK_EVERY = 20;

let requests = 0;
let kept = getHeapStatistics().used_heap_size;

/** To be called after each request. It needs Node's option --expose-gc, which agents have. */
export function tidyHeap(): void {
  requests += 1;
  if (requests % LOOK_EVERY > 0 || getHeapStatistics().used_heap_size < kept + GARBAGE_BYTES)
    return;
  globalThis.gc?.();
  kept = getHeapStatistics().used_heap_size;
}
