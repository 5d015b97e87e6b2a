/** Checks that one doctor of each pair stays on call, as in any serial order of the transactions. */
import { findingIf, type Finding, type History } from '../history.ts';
import { checkEffects } from './general.ts';

export interface RotaFacts {
  /** The doctor whom it takes off call, after it has found both on call. 0 and 1 are the first pair. */
  leaves?: number;
}

/** @param absent the doctors who have left, each with the operation that says so */
export function checkRota(
  history: History<RotaFacts>,
  absent: readonly (readonly [doctor: number, operation: number])[],
): Finding[] {
  const leftIn = new Map(absent);
  return [
    ...history.flatMap((one) =>
      one.leaves === undefined ? [] : checkEffects(one, [leftIn.get(one.leaves) === one.id]),
    ),
    ...absent.flatMap(([doctor, id]) =>
      findingIf(
        doctor % 2 === 0 && leftIn.has(doctor + 1),
        'write skew',
        `${id} and ${leftIn.get(doctor + 1)} have taken both doctors of a pair off call`,
      ),
    ),
  ];
}
