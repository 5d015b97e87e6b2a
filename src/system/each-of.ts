/**
 * Calls `work` for all items, with up to `atOnce` calls at the same time. After the first error, no
 * more calls are started, and the signal `failed` is aborted. The error is thrown when the calls in
 * progress have finished.
 */
export async function eachOf<T>(
  items: Iterable<T>,
  atOnce: number,
  work: (item: T, failed: AbortSignal) => Promise<void>,
): Promise<void> {
  const queue = (function* () {
    yield* items;
  })();
  const stop = new AbortController();
  const worker = async (): Promise<void> => {
    for (const item of queue) {
      if (stop.signal.aborted) return;
      try {
        await work(item, stop.signal);
      } catch (error) {
        stop.abort(error);
      }
    }
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
  stop.signal.throwIfAborted();
}
