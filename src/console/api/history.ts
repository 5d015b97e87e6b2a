/**
 * The measurements of the last day: `GET /api/history?group=G&from=MS&to=MS&stepMs=MS`. Times are
 * milliseconds since 1970. `to` is now by default, and `spanMs` may be given in place of `from`.
 * `member=NAME` leaves out the other members, and `member=` all of them.
 */
import type { Measure } from '../../model/history.ts';

/** The most steps that one answer has. */
export const STEPS_AT_MOST = 1_000;

/** For each step the mean, and the lowest and highest second. Null is time that was not measured. */
export interface Curve {
  mean: (number | null)[];
  low: (number | null)[];
  high: (number | null)[];
}

/** A measure is absent if it has no value in the whole range. */
export type Curves = Partial<Record<Measure, Curve>>;

export interface History {
  /** The start of the first step, which is a multiple of `stepMs`. */
  from: number;
  /** A multiple of 10 s, which is also the default. */
  stepMs: number;
  steps: number;
  /** The end of the newest measurement in the range; null if there is none. */
  until: number | null;
  /** The time on the host that has answered. */
  now: number;
  /** The writes and WAL of whichever member was the primary, the highest lag, and other sums. */
  group: Curves;
  members: Record<string, Curves>;
}
