/**
 * Checks parents that are created together with their children. Later the children are deleted, and
 * one session cleans up the parents that have none.
 */
import { findingIf, nameOf, type Finding, type History } from '../history.ts';
import { checkEffects } from './general.ts';
import { checkOrder, commitOf, snapshotOf, type Order } from './order.ts';

/** All numbers are the ids of parents. */
export interface CleanUpFacts {
  creates?: number[];
  /** It deletes their children. This is tried at most once, after their creation has committed. */
  releases?: number[];
  /** What a clean-up has returned; null if it got no answer. */
  cleans?: number[] | null;
}

/** @param last the parents that remain, and those that the remaining children refer to */
export function checkCleanUp(
  history: History<CleanUpFacts>,
  last: { parents: readonly number[]; used: readonly number[] },
): Finding[] {
  const findings: Finding[] = [];
  const order: Order = [];
  const cleaners = history
    .filter(({ cleans }) => cleans !== undefined)
    .map((cleaner) => ({ cleaner, snapshot: snapshotOf(cleaner, cleaner) }));
  for (const creator of history) {
    const { creates = [] } = creator;
    const releaser = history.find(({ releases }) => releases?.includes(creates[0] ?? NaN));
    const used = creates.map((id) => last.used.includes(id));
    const kept = creates.map((id) => last.parents.includes(id));
    const unused = used.map((is) => !is);
    findings.push(
      ...(releaser ? checkEffects(releaser, unused) : checkEffects(creator, [...used, ...kept])),
    );
    const release = releaser && !used.includes(true) ? commitOf(releaser) : null;
    for (const [i, id] of creates.entries()) {
      let fate: 'kept' | 'unknown' | 'deleted' = 'kept';
      for (const { cleaner, snapshot } of cleaners) {
        const { cleans, outcome } = cleaner;
        if (cleans?.includes(id)) {
          const message = `${nameOf(cleaner)} has deleted ${id}`;
          if (release === null) findings.push({ check: 'deleted while in use', message });
          else order.push([release, snapshot]);
          findings.push(...findingIf(fate === 'deleted', 'deleted twice', message));
          if (outcome !== 'failed') fate = outcome === 'committed' ? 'deleted' : 'unknown';
        } else if (fate !== 'kept' || release === null) continue;
        else if (cleans) order.push([snapshot, release]);
        else if (outcome === 'unknown') fate = 'unknown';
      }
      const [remains, message] = [kept[i]!, `parent ${id} should have been ${fate}`];
      findings.push(
        ...findingIf(fate === 'deleted' && remains, 'lost commit', message),
        ...findingIf(fate === 'kept' && !remains && !!releaser, 'effect of a failure', message),
      );
    }
  }
  return [...findings, ...checkOrder(order)];
}
