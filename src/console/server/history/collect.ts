/** Reads the points of a range from the control hosts. What one host has missed, another has. */
import { decodeIfSound } from '../../../contract/format.ts';
import { HISTORY_POINT } from '../../../contract/history.ts';
import { HOUR_MS, POINT_MS, type Point } from '../../../model/history.ts';

/** Gives the lines of a host from that time to the end of its hour. */
export type Source = (from: number) => Promise<string[]>;

/**
 * Yields the points hour by hour. The other sources are asked only if the first has a gap, and one
 * that has failed is not asked again.
 * @param range.from a multiple of POINT_MS
 * @throws the error of a source, if all have failed
 */
export async function* collect(
  sources: readonly Source[],
  range: { from: number; to: number; now: number },
): AsyncGenerator<Point> {
  const left = new Set(sources);
  for (let from = range.from; from < range.to; from += HOUR_MS - (from % HOUR_MS)) {
    const to = Math.min(range.to, from + HOUR_MS - (from % HOUR_MS));
    // The point that has just ended may still be on its way.
    const expected = Math.floor((Math.min(to, range.now - POINT_MS) - from) / POINT_MS);
    // Two leading agents may each have made a point for the same time. Both count.
    const points = new Map<string, Point>();
    const ask = async (source: Source): Promise<void> => {
      const lines = await source(from).catch((error: unknown) => {
        left.delete(source);
        if (left.size === 0) throw error;
        return [];
      });
      for (const line of lines) {
        const point = points.has(line) ? null : decodeIfSound(HISTORY_POINT, line, 'a measurement');
        if (point !== null && point.time >= from && point.time < to) points.set(line, point);
      }
    };
    const [first, ...others] = left;
    if (first === undefined) return;
    await ask(first);
    const times = new Set([...points.values()].map(({ time }) => time));
    if (times.size < expected || !left.has(first)) await Promise.all(others.map(ask));
    yield* points.values();
  }
}
