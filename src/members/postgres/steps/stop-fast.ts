/** A fast shutdown with time limits, so that it completes even if the server is blocked. */
import type { Member } from '../member.ts';

/** How long a shutdown waits for logical consumers. Their slots preserve their positions. */
const CONSUMERS_MS = 3_000;
/**
 * If a fast shutdown takes longer than this, an immediate shutdown follows. The next start then
 * needs crash recovery.
 */
export const FAST_STOP_MS = 60_000;

/** @param within signals the server, and returns whether it has stopped after `ms` */
export async function stopFast(
  member: Member,
  within: (ms: number, mode?: 'immediate') => Promise<boolean>,
  signal?: AbortSignal,
): Promise<boolean> {
  // PostgreSQL waits until logical consumers have confirmed everything, which some never do.
  const consumers = member.observation?.consumers ?? [];
  if (consumers.length > 0 && !(await within(CONSUMERS_MS))) await member.data.terminate(consumers);
  if (await within(FAST_STOP_MS)) return true;
  if (signal?.aborted) return false;
  member.tell({
    level: 'warning',
    kind: 'stop-immediate',
    message: `${member.place.member} did not stop within ${FAST_STOP_MS / 1000} s: it is stopped without a checkpoint`,
  });
  return within(FAST_STOP_MS, 'immediate');
}
