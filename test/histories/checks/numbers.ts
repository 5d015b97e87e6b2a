/** Checks rows whose numbers come from one sequence. */
import { findingIf, nameOf, type Finding, type History } from '../history.ts';
import { checkEffects } from './general.ts';

export interface NumberFacts {
  /** The number of the row that it inserts under its own id; null if it has not learned that. */
  stores?: number | null;
}

export function checkNumbers(
  history: History<NumberFacts>,
  rows: readonly (readonly [id: number, number: number])[],
): Finding[] {
  const stored = new Map(rows);
  const findings = history.flatMap((operation) => {
    const { id, stores } = operation;
    if (stores === undefined) return [];
    const isOther = stores !== null && (stored.get(id) ?? stores) !== stores;
    return [
      ...checkEffects(operation, [stored.has(id)]),
      ...findingIf(isOther, 'other value', `${nameOf(operation)} has not stored ${stores}`),
    ];
  });
  for (const [number, same] of Map.groupBy(rows, (row) => row[1])) {
    const message = `the rows ${same.map(([id]) => id).join(' and ')} have the number ${number}`;
    findings.push(...findingIf(same.length > 1, 'repeated value', message));
  }
  return findings;
}
