/** Finds out how far the replicas are behind the primary. */
import { sleep } from '../../system/lifecycle.ts';
import type { Lsn } from '../../system/lsn.ts';
import { disconnect, keepsUp, positionOf, SILENT_MS, type Server } from './server.ts';

/** How far the history reaches back, unless maxLagMs is longer. */
const HISTORY_MS = 60_000;
/** How long a session waits for its new replica to replay what it may have seen elsewhere. */
const CATCH_UP_MS = 250;
const POLL_MS = 20;

/** Asks the server for its position. */
export async function update(server: Server): Promise<void> {
  const { isPrimary, probe } = server;
  const wasInRecovery = probe.isInRecovery;
  try {
    server.position = await positionOf(server);
    server.answers = true;
    if (!isPrimary && wasInRecovery === true && !probe.isInRecovery) server.pool.vacate();
  } catch {
    server.answers = false;
    if (!isPrimary && probe.silentMs >= SILENT_MS.replica) disconnect(server);
  }
}

/** Gives the replica a moment to reach the primary, so that a move does not turn time back. */
export async function catchUp(replica: Server, primary: Server | null): Promise<void> {
  if (primary?.answers !== true) return;
  const until = performance.now() + CATCH_UP_MS;
  const wanted = await positionOf(primary).catch(() => 0n);
  while (replica.position < wanted && keepsUp(replica) && performance.now() < until) {
    await update(replica);
    if (replica.position < wanted) await sleep(POLL_MS);
  }
}

export class Lags {
  /** The primary's WAL positions over time, the newest last. */
  readonly #history: { at: number; position: Lsn }[] = [];

  /** Sets `lagMs` of each replica, and takes the sessions off those that are too far behind. */
  async measure(
    primary: Server | null,
    replicas: readonly Server[],
    maxLagMs: number,
  ): Promise<void> {
    const history = this.#history;
    await Promise.all([primary ?? [], replicas].flat().map(update));
    const now = performance.now();
    if (primary !== null && primary.position !== history.at(-1)?.position)
      history.push({ at: now, position: primary.position });
    while (now - (history[1]?.at ?? now) > Math.max(maxLagMs, HISTORY_MS)) history.shift();
    for (const server of replicas) {
      const missing = history.find(({ position }) => position > server.position);
      server.lagMs = missing === undefined ? 0 : now - missing.at;
      if (server.lagMs > maxLagMs) server.pool.vacate();
    }
  }
}
