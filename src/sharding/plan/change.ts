/** Plans an UPDATE or DELETE that may affect rows of several datanodes. */
import type { DeleteStmt, RangeVar, UpdateStmt } from 'libpg-query';
import { TEMPORARY } from '../catalog/routines.ts';
import { isReplicated, type Relation, type Tables } from '../catalog/tables.ts';
import { GTM, notSupported } from '../nodes.ts';
import { gather } from './gather.ts';
import { inspect, nodesWithCopies } from './inspect.ts';
import { withDistinctNames } from './names.ts';
import { levelOf } from './pins.ts';
import type { Planner, WithParts } from './planner.ts';
import { joinedByKey } from './scatter.ts';
import { eventsOf, parseStatement, walk } from './tree.ts';

/** Each datanode executes the statement on its own rows. Rows of other nodes become a part of it. */
export interface ChangePlan extends WithParts {
  kind: 'change';
  target: Relation;
  /** As from eventsOf(). */
  events: number;
  /** The datanodes that execute it. */
  nodes: readonly string[];
  /** Whether it takes several snapshots, which have to contain the same transactions. */
  hasSteps: boolean;
}

/**
 * @param mustAgree whether all datanodes have to get the same results
 * @throws ClientError if datanodes cannot call the functions
 */
export function checkFunctions(names: string[], mustAgree: boolean, { routines }: Tables): void {
  const name = names.find(
    (one) =>
      (one !== 'to_regclass' && routines.needGtm([one])) || (mustAgree && routines.isVolatile(one)),
  );
  if (name === TEMPORARY)
    throw notSupported('a function that runs on datanodes cannot use temporary relations');
  if (name !== undefined)
    throw notSupported(
      `the statement cannot call ${name} because its result may differ between datanodes`,
      'Evaluate the function first, and use its result as a constant.',
    );
}

/** @param onEachCopy whether all copies of a replicated table execute it, and not just the first */
export async function planChange(
  source: string,
  planner: Planner,
  onEachCopy = false,
): Promise<ChangePlan> {
  const { scope } = planner;
  const statement = parseStatement(source);
  const distinct = withDistinctNames(source, statement, scope);
  if (distinct !== source) return planChange(distinct, planner, onEachCopy);
  const fields = Object.values(statement)[0] as UpdateStmt & DeleteStmt;
  const { relations, functions } = inspect(statement, scope);
  const target = relations.get(fields.relation!)!;
  const nodes = target.distribution!.nodes.slice(
    0,
    isReplicated(target) && !onEachCopy ? 1 : undefined,
  );
  checkFunctions(functions, onEachCopy, scope.tables);
  walk(fields, (kind, inner) => {
    if (kind === 'CurrentOfExpr')
      throw notSupported('WHERE CURRENT OF is not supported for distributed tables');
    // Each datanode evaluates a subquery, and all of them have to get the same rows.
    if (kind === 'SelectStmt' && nodes.length > 1)
      checkFunctions(inspect(inner, scope).functions, true, scope.tables);
  });
  const from = fields.fromClause ?? fields.usingClause;
  const level = levelOf(from, fields.whereClause, fields.relation, relations);
  const together = [...joinedByKey(level.sources[0]!, level)];
  const isThere = (node: RangeVar, relation: Relation): boolean =>
    together.some((one) => one.node.location === node.location) ||
    (!onEachCopy && nodes.every((one) => nodesWithCopies([relation]).includes(one)));
  const { text, parts } = gather(source, planner, isThere);
  for (const part of parts)
    if (part.nodes[0] === GTM) part.columns = await planner.headingOf(part.query, true);
  const hasSteps = parts.length > 0 || nodes.length > 1;
  return {
    kind: 'change',
    source,
    text,
    parts,
    target,
    events: eventsOf(statement),
    nodes,
    hasSteps,
  };
}
