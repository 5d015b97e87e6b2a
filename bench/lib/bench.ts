/** The interface of a benchmark. */
import type { Machine } from './machine.ts';

export type Value = string | number | boolean | null;
export type Row = Record<string, Value>;

export interface BenchContext {
  /** The benchmark should finish within a minute. */
  quick: boolean;
  /**
   * Restricts the benchmark to some sizes, file systems, kinds of volumes, rounds, kinds of groups,
   * receivers of WAL or steps. An omitted option restricts nothing.
   */
  only: Partial<
    Record<
      'scales' | 'sizes' | 'fs' | 'volumes' | 'rounds' | 'groups' | 'receivers' | 'steps',
      string
    >
  >;
  /** Prints a line about the progress to standard error. */
  say: (text: string) => void;
}

export interface BenchResult {
  /**
   * The measurements. A column has the same meaning in all rows. Values are in seconds or bytes
   * unless the name says otherwise.
   */
  rows: Row[];
  /** The most important results. */
  ratios: Record<string, number | null>;
  /** Results with their goals and the results of other tools, if the benchmark has goals. */
  goals?: Row[];
}

export interface Bench {
  summary: string;
  run: (context: BenchContext) => Promise<BenchResult>;
}

/** The output of `npm run bench -- NAME --json`. */
export interface BenchDocument extends BenchResult {
  bench: string;
  machine: Machine;
}
