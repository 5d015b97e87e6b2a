/** The checks that all workloads share. */
import { findingIf, nameOf, type Finding, type History, type Operation } from '../history.ts';

/** @param shown for each change of the operation, whether the database has it in the end */
export function checkEffects(operation: Operation, shown: readonly boolean[]): Finding[] {
  const [some, all] = [shown.includes(true), !shown.includes(false)];
  const count = shown.filter(Boolean).length;
  const message = `${nameOf(operation)} has left ${count} of its ${shown.length} changes`;
  if (operation.outcome === 'committed') return findingIf(!all, 'lost commit', message);
  if (operation.outcome === 'failed') return findingIf(some, 'effect of a failure', message);
  return findingIf(some && !all, 'partial commit', message);
}

/** @param allowed the codes with which any operation may fail */
export const checkErrors = (history: History, allowed: readonly string[]): Finding[] =>
  history.flatMap(({ error, mayFail = [], kind }) =>
    error === undefined || [...allowed, ...mayFail].includes(error.code)
      ? []
      : [{ check: `unexpected ${error.code}`, message: `${kind}: ${error.message}` }],
  );

/** @param copies the rows of a replicated table as text, for each datanode */
export function checkCopies(table: string, copies: readonly (readonly string[])[]): Finding[] {
  const odd = copies.flat().find((row) => copies.some((copy) => !copy.includes(row)));
  return findingIf(odd !== undefined, 'unequal copies', `a copy of ${table} lacks ${odd}`);
}
