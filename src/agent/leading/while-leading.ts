/** Ties long work to this agent's leadership, so that it does not go on beside a successor's. */
import { leaderless } from '../../common/rpc/silence.ts';
import type { StateStore } from '../../consensus/store.ts';

/**
 * Runs `work` with a controller that aborts with `signal`, or with the error `agent-unreachable` when
 * this agent no longer leads.
 */
export async function whileLeading<T>(
  store: Pick<StateStore, 'leadership' | 'onLeadership'>,
  signal: AbortSignal,
  work: (ending: AbortController) => Promise<T>,
): Promise<T> {
  const ending = new AbortController();
  const look = (): void => {
    if (signal.aborted) ending.abort(signal.reason);
    else if (!store.leadership().self) ending.abort(leaderless());
  };
  const unwatch = store.onLeadership(look);
  signal.addEventListener('abort', look);
  try {
    look();
    ending.signal.throwIfAborted();
    return await work(ending);
  } finally {
    unwatch();
    signal.removeEventListener('abort', look);
  }
}
