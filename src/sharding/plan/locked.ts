/** Finds the tables whose rows a query locks. */
import type { LockingClause, RangeVar, SelectStmt } from 'libpg-query';
import { isReplicated, type Relation } from '../catalog/tables.ts';
import { inspect, type Scope } from './inspect.ts';
import { levelOf } from './pins.ts';
import { parseStatement } from './tree.ts';

export const clausesOf = ({ lockingClause = [] }: SelectStmt): LockingClause[] =>
  lockingClause.map((one) => (one as { LockingClause: LockingClause }).LockingClause);

/** Returns the relations whose rows a query's own clauses may lock. */
export function lockedBy(select: SelectStmt, scope: Scope): Relation[] {
  const { relations } = inspect(select, scope);
  const { fromClause = [] } = select;
  const { sources } = levelOf(fromClause, undefined, undefined, relations);
  const inFrom = [...inspect(fromClause, scope).relations.values()];
  return clausesOf(select).flatMap(
    ({ lockedRels }) =>
      lockedRels?.flatMap((one) => {
        const { relname } = (one as { RangeVar: RangeVar }).RangeVar;
        return sources.find(({ alias }) => alias === relname)?.relation ?? inFrom;
      }) ?? inFrom,
  );
}

/** Returns the replicated tables that a relation is, or that it reads as a view. */
export const copiesOf = (relation: Relation, scope: Scope): Relation[] =>
  relation.definition === null
    ? [relation].filter((one) => isReplicated(one) && one.distribution!.nodes.length > 1)
    : [...inspect(parseStatement(relation.definition), scope).relations.values()].flatMap((one) =>
        copiesOf(one, scope),
      );
