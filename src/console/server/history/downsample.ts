/** Combines points into the steps of a plot, and keeps the lowest and highest second. Pure. */
import { MEASURES, POINT_MS, WHOLE_GROUP, type Point } from '../../../model/history.ts';
import type { Curve, Curves, History } from '../../api/history.ts';

export interface Wanted extends Pick<History, 'from' | 'stepMs' | 'steps' | 'now'> {
  group: string;
  /** Default: all. */
  member?: string | undefined;
}

/** Until the end, `mean` is a sum. */
interface Sums extends Curve {
  count: number[];
}

export async function downsample(
  points: AsyncIterable<Point> | Iterable<Point>,
  { group, member, ...axis }: Wanted,
): Promise<History> {
  const filled = <T>(value: T): T[] => Array.from({ length: axis.steps }, () => value);
  /** By member, in the order of MEASURES. */
  const all = new Map<string, (Sums | undefined)[]>();
  let until: number | null = null;
  for await (const { time, groups } of points) {
    const step = Math.floor((time - axis.from) / axis.stepMs);
    if (step < 0 || step >= axis.steps || !Object.hasOwn(groups, group)) continue;
    until = Math.max(until ?? 0, time + POINT_MS);
    for (const [name, row] of Object.entries(groups[group]!)) {
      if (name !== WHOLE_GROUP && name !== (member ?? name)) continue;
      const measures = all.get(name) ?? [];
      all.set(name, measures);
      for (const [i, spread] of row.slice(0, MEASURES.length).entries()) {
        const [mean, low = mean!, high = mean!] = [spread ?? []].flat();
        if (mean === undefined) continue;
        const sums = (measures[i] ??= {
          mean: filled(null),
          low: filled(null),
          high: filled(null),
          count: filled(0),
        });
        sums.count[step]! += 1;
        sums.mean[step] = (sums.mean[step] ?? 0) + mean;
        sums.low[step] = Math.min(sums.low[step] ?? low, low);
        sums.high[step] = Math.max(sums.high[step] ?? high, high);
      }
    }
  }
  const { [WHOLE_GROUP]: whole = {}, ...members } = Object.fromEntries(
    [...all].map(([name, measures]) => [name, curvesOf(measures)]),
  );
  return { ...axis, until, group: whole, members };
}

function curvesOf(measures: readonly (Sums | undefined)[]): Curves {
  const curves: Curves = {};
  for (const [i, sums] of measures.entries()) {
    if (sums === undefined) continue;
    const { low, high, count } = sums;
    const mean = sums.mean.map((sum, step) =>
      sum === null ? null : Math.round((sum / count[step]!) * 100) / 100,
    );
    curves[MEASURES[i]!] = { mean, low, high };
  }
  return curves;
}
