/** The form in which series are defined: a table of names for each kind of subject. */
import { parseLsn } from '../../system/lsn.ts';
import type { MetricFacts } from './facts.ts';

/** A value that is not known gives no sample. */
type Value = number | boolean | null | undefined;

export interface Sample {
  labels: Record<string, string>;
  value: number;
}

export interface Series {
  /** A counter if it ends with `_total`, and otherwise a gauge. */
  name: string;
  help: string;
  labels: string[];
  samples(facts: MetricFacts): Sample[];
}

/**
 * Defines series that have one sample for each subject, such as each member.
 * @param labels one without a value is left out
 * @param rows the help text of each series, and how to read its value
 */
export function family<Subject>(
  subjectsOf: (facts: MetricFacts) => readonly Subject[],
  labels: Record<string, (subject: Subject, facts: MetricFacts) => string | undefined>,
  rows: Record<string, [help: string, read: (subject: Subject, facts: MetricFacts) => Value]>,
): Series[] {
  const labelled = new WeakMap<MetricFacts, [Subject, Sample['labels']][]>();
  const label = (subject: Subject, facts: MetricFacts): [Subject, Sample['labels']] => [
    subject,
    Object.fromEntries(
      Object.entries(labels).flatMap(([name, of]) => {
        const value = of(subject, facts);
        return value === undefined ? [] : [[name, value]];
      }),
    ),
  ];
  return Object.entries(rows).map(([name, [help, read]]) => ({
    name,
    help,
    labels: Object.keys(labels),
    samples(facts) {
      // All series of a family share this work, which takes longer than reading their values.
      if (!labelled.has(facts))
        labelled.set(
          facts,
          subjectsOf(facts).map((subject) => label(subject, facts)),
        );
      return labelled
        .get(facts)!
        .map(([subject, named]) => ({ labels: named, value: Number(read(subject, facts) ?? NaN) }))
        .filter(({ value }) => Number.isFinite(value));
    },
  }));
}

/** The label of the series that every host repeats. */
export const OF_CLUSTER = { cluster: (_: unknown, { cluster }: MetricFacts): string => cluster };

/** The labels of the series that only this host has. */
export const OF_HOST = { ...OF_CLUSTER, host: (_: unknown, { host }: MetricFacts): string => host };

export const seconds = (ms: number | null | undefined): number | null =>
  ms == null ? null : ms / 1_000;

/** @param time in ISO 8601 format */
export const timestamp = (time: string | null | undefined): number | null =>
  time == null ? null : Date.parse(time) / 1_000;

export const position = (lsn: string | null | undefined): number | null =>
  lsn == null ? null : Number(parseLsn(lsn));
