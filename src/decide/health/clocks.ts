/** Finds the hosts whose clocks disagree with those of the others. Pure. */
import { reason, type Reason } from '../../model/health.ts';
import { CLOCK_TOLERANCE_MS } from '../../system/event.ts';

/**
 * Compares a host's clock with the median. Between two, it takes the one nearer to the leading agent's.
 * @param heard by host, how far its clock is ahead of the leading agent's, if it has said so
 */
export function wrongClock(
  host: string,
  heard: ReadonlyMap<string, { clockAheadMs?: number }>,
): Reason[] {
  const own = heard.get(host)?.clockAheadMs;
  if (own === undefined) return [];
  const all = [...heard].flatMap(([name, { clockAheadMs: ms }]) =>
    ms === undefined ? [] : { name, ms },
  );
  const sorted = all.map(({ ms }) => ms).sort((a, b) => a - b);
  const [low, high] = [sorted[(all.length - 1) >> 1]!, sorted[all.length >> 1]!];
  const median = Math.abs(low) <= Math.abs(high) ? low : high;
  const agrees = (ms: number): boolean => Math.abs(ms - median) <= CLOCK_TOLERANCE_MS;
  if (agrees(own)) return [];
  const others = all.flatMap(({ name, ms }) => (agrees(ms) ? name : []));
  const seconds = String(Math.round((own - median) / 1000));
  return [reason('clock-differs', host, { seconds, others: others.sort().join(', ') })];
}
