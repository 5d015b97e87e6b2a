/** Each datanode fires triggers for its own part of a statement, and so has only its own rows in transition tables. */
import { isReplicated, type Relation, type Tables } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { DELETES, UPDATES } from '../plan/tree.ts';

/**
 * @param events what a statement does to the table
 * @param countNodes on how many datanodes it does that, if the table is not replicated
 * @throws ClientError if the transition table of a trigger would lack rows
 */
export function checkTransitionTables(
  table: Relation,
  events: number,
  tables: Tables,
  countNodes = (): number => table.distribution!.nodes.length,
): void {
  const family = tables.familyOf(table);
  // The action of a foreign key can turn a deletion into an update.
  const cascades = (events & DELETES ? DELETES | UPDATES : 0) | (events & UPDATES);
  const found = tables.changedWith(table).find((one) => {
    const own = family.includes(one) ? events : 0;
    const isReached = one.changedBy.some((oid) => !one.parents.includes(oid));
    if (((one.transitionEvents ?? 0) & (own | (isReached ? cascades : 0))) === 0) return false;
    if (one.distribution === null || isReplicated(one)) return false;
    return (isReplicated(table) ? one.distribution.nodes.length : countNodes()) > 1;
  });
  if (found !== undefined)
    throw notSupported(
      `a statement cannot change table "${found.name}" on several datanodes, because a trigger has a transition table`,
      'Send a statement for each value of the distribution column, or distribute the table by REPLICATION.',
    );
}
