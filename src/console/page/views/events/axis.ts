/** The time axis of the phases of a change. 0 is the moment at which writes began to wait. Pure. */
import type { Phase } from '../../../../model/live.ts';

export interface Axis {
  /** `Phase.startMs` of that moment, and of the one at which writes went on. */
  zero: number;
  resumed: number;
  /** Where a `Phase.startMs` is, from 0 to 1 if it is on the axis. */
  at: (ms: number) => number;
  /** Counted from `zero`. */
  ticks: number[];
}

/** The axis ends this long after the wait at the earliest, if later phases are cut off. */
const AFTER_MS = 8_000;

/** A long checkpoint, or an old primary that returns next day, must leave the wait visible. */
export function axisOf(phases: readonly Phase[]): Axis {
  const endOf = ({ startMs, ms }: Phase): number => startMs + ms;
  const held = phases.filter(({ holdsWrites }) => holdsWrites);
  const zero = held[0]?.startMs ?? 0;
  const resumed = Math.max(zero, ...held.map(endOf));
  const wait = Math.max(1, resumed - zero);
  const limit = resumed + Math.max(4 * wait, AFTER_MS);
  const shown = phases.filter(({ startMs }) => startMs < limit);
  const from = Math.max(0, zero - 2 * wait);
  const to = Math.min(limit, Math.max(resumed + wait / 2, ...shown.map(endOf)));
  const rough = (to - from) / 5;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 5, 10].map((one) => one * power).find((one) => one >= rough)!;
  const at = (ms: number): number => (ms - from) / (to - from);
  const ticks = Array.from({ length: 6 }, (_, index) => index * step);
  return { zero, resumed, at, ticks: ticks.filter((tick) => at(zero + tick) < 0.9) };
}
