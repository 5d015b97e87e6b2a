/** A part of the benchmark `size`, which measures one kind of thing at two sizes. */
import type { BenchContext, Value } from '../lib/bench.ts';

/** One figure at the size N and at the larger size, which is usually 10 N. */
export interface Comparison {
  /** What was measured, with its unit, such as "status: processor time (s)". */
  measure: string;
  sizes: readonly [number, number];
  values: readonly [Value, Value];
  /** What is expected at the larger size, and whether this run has met it. */
  goal?: { text: string; met: boolean };
}

export type SizePart = (context: BenchContext) => Promise<Comparison[]>;
