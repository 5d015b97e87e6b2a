/** Executes an UPDATE or DELETE that may affect rows of several datanodes. */
import type { DeleteStmt, RangeVar, UpdateStmt } from 'libpg-query';
import { lockCopies, runOnAll } from './answers.ts';
import { collect } from './collect.ts';
import type { Context } from '../session/context.ts';
import { dependsOnStyle } from './exact-text.ts';
import type { Wanted } from '../session/exchange.ts';
import { fill, gather, type Plan } from '../plan/gather.ts';
import { inspect, nodesWithCopies } from '../plan/inspect.ts';
import { GTM, notSupported } from '../nodes.ts';
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { levelOf } from '../plan/pins.ts';
import { joinedByKey } from '../plan/scatter.ts';
import { headingOf } from './select.ts';
import { runWithSignal, withSignal } from '../commit/signal.ts';
import type { Relation, Tables } from '../catalog/tables.ts';
import { parseStatement, walk } from '../plan/tree.ts';

/**
 * @param mustAgree whether all datanodes have to get the same results
 * @throws ClientError if datanodes cannot call the functions
 */
export function checkFunctions(names: string[], mustAgree: boolean, { routines }: Tables): void {
  const name = names.find(
    (one) =>
      (one !== 'to_regclass' && routines.needGtm([one])) ||
      (mustAgree && (one === 'now' || routines.isVolatile(one))),
  );
  if (name !== undefined)
    throw notSupported(
      `the statement cannot call ${name} because its result may differ between datanodes`,
      'Evaluate the function first, and use its result as a constant.',
    );
}

/**
 * Each datanode of the table executes the statement on its own rows. If it needs rows that are on
 * other nodes, they are sent as a part of the statement.
 */
export function planChange(
  text: string,
  context: Context,
): Plan & { target: Relation; readsOthers: boolean } {
  const scope = context.analyst();
  const statement = parseStatement(text);
  const fields = Object.values(statement)[0] as UpdateStmt & DeleteStmt;
  const { relations, functions } = inspect(statement, scope);
  const target = relations.get(fields.relation!)!;
  const { method, nodes } = target.distribution!;
  checkFunctions(functions, method === 'replication', scope.tables);
  walk(fields, (kind, inner) => {
    if (kind === 'CurrentOfExpr')
      throw notSupported('WHERE CURRENT OF is not supported for distributed tables');
    // Each datanode evaluates a subquery, and all of them have to get the same rows.
    if (kind !== 'SelectStmt') return;
    checkFunctions(
      inspect(inner, scope).functions.filter((name) => name !== 'now'),
      true,
      scope.tables,
    );
  });
  const from = fields.fromClause ?? fields.usingClause;
  const level = levelOf(from, fields.whereClause, fields.relation, relations);
  const together = [...joinedByKey(level.sources[0]!, level)];
  const isThere = (node: RangeVar, relation: Relation): boolean =>
    together.some((source) => source.node.location === node.location) ||
    (method !== 'replication' && nodes.every((one) => nodesWithCopies([relation]).includes(one)));
  const readsOthers = relations.size > 1 || target.hasRowSecurity;
  return {
    target,
    readsOthers,
    ...gather(text, scope, !dependsOnStyle(text, context.transaction), isThere),
  };
}

/**
 * @param isNew whether the transaction consists of this statement
 * @returns CommandComplete
 */
export async function change(
  text: string,
  wanted: Wanted,
  context: Context,
  isNew: boolean,
): Promise<Buffer> {
  const plan = planChange(text, context);
  for (const part of plan.parts)
    if (part.nodes[0] === GTM) part.columns = await headingOf(part.query, context);
  const { target, parts, readsOthers } = plan;
  const run = async (inner: Context): Promise<Buffer> => {
    await lockCopies(target, inner);
    const rows = await collect(parts, notLast(inner), false);
    if (inner.snapshot === undefined) return runOnAll(target, fill(plan, rows), wanted, inner);
    const sql = fill({ ...plan, text: withSignal(plan.text) }, rows);
    return runWithSignal(target, sql, wanted, inner, inner.snapshot);
  };
  const { method, nodes } = target.distribution!;
  // After lockCopies(), no other transaction changes the copies of a replicated table.
  const isConsistent =
    parts.length === 0 && (nodes.length === 1 || (method === 'replication' && !readsOthers));
  return isConsistent ? run(context) : inOneSnapshot(context, isNew, run);
}
