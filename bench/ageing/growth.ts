/** Judges the figures of a year's quarters. Pure. */
import type { Row } from '../lib/bench.ts';
import { ratio } from '../lib/stats.ts';

const TOLERATED = 1.2;

/** What fills up by design, with the limits of docs/architecture/files.md. */
const LIMITS: Readonly<Record<string, number>> = {
  'archiver, MB': 256,
  "an agent's log, MB": 16,
  "an agent's other logs, MB": 256,
  "an agent's events, MB": 2,
  "an agent's history, MB": 100,
  "an agent's raft, MB": 16,
};

/** A figure that is missing at the beginning or the end counts as grown: a process has come or gone. */
export function growthOf(quarters: readonly Record<string, number>[]): Row[] {
  return [...new Set(quarters.flatMap(Object.keys))].sort().map((figure) => {
    const [first = null, last = null] = [quarters[0]![figure], quarters.at(-1)![figure]];
    const limit = LIMITS[figure] ?? null;
    const grown = first === null || last === null || last > Math.max(first * TOLERATED, limit ?? 0);
    return { figure, first, last, ratio: ratio(last, first), limit, grown };
  });
}
