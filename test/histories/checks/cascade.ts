/**
 * Checks parents that get children until somebody locks them, reads their children, and deletes
 * them with ON DELETE CASCADE.
 */
import { findingIf, nameOf, type Finding, type History } from '../history.ts';
import { checkEffects } from './general.ts';

export interface CascadeFacts {
  parent: number;
  /** It inserts a child with its own id. */
  adds?: boolean;
  /** It deletes the parent, and has read these children while it held the lock. */
  removes?: number[];
  /** It has found that the parent does not exist. */
  misses?: boolean;
}

/** @param last the parents that remain, and the children with their parents */
export function checkCascade(
  history: History<CascadeFacts>,
  last: { parents: readonly number[]; children: readonly [id: number, parent: number][] },
): Finding[] {
  return [...new Set(history.map(({ parent }) => parent))].flatMap((parent) => {
    const operations = history.filter((one) => one.parent === parent);
    const removers = operations.filter((one) => one.removes && one.outcome !== 'failed');
    const [remover, second] = removers.filter(({ outcome }) => outcome === 'committed');
    const remains = last.parents.includes(parent);
    const children = last.children.filter((row) => row[1] === parent).map(([id]) => id);
    const about = `parent ${parent}`;
    return [
      ...findingIf(second !== undefined, 'deleted twice', about),
      ...(remover ? checkEffects(remover, [!remains]) : []),
      ...findingIf(!remains && removers.length === 0, 'effect of a failure', `${about} is gone`),
      ...findingIf(!remains && children.length > 0, 'orphan', `${about} has left ${children}`),
      ...operations.flatMap((operation) => {
        const message = `${nameOf(operation)} and ${about}`;
        if (operation.misses) {
          const mayBeGone = !remains && removers.some(({ commit }) => commit < operation.end);
          return findingIf(!mayBeGone, 'missed row', message);
        }
        if (!operation.adds) return [];
        if (remains) return checkEffects(operation, [children.includes(operation.id)]);
        // While the parent is locked it gets no children, so its remover has seen all of them.
        const seen = remover?.removes?.includes(operation.id);
        const isWrong = seen !== undefined && checkEffects(operation, [seen]).length > 0;
        return findingIf(isWrong, 'children differ under lock', message);
      }),
    ];
  });
}
