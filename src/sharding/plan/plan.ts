/**
 * Plans a SELECT, INSERT, UPDATE or DELETE that no single node can execute as it is. A plan is a plain
 * value: execute/statement.ts runs it, and show.ts prints it.
 */
import type { InsertStmt, Node, RangeVar, ResTarget, UpdateStmt } from 'libpg-query';
import { ClientError } from '../../wire/server.ts';
import { TEMPORARY } from '../catalog/routines.ts';
import { isReplicated, type Relation } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { checkFunctions, planChange, type ChangePlan } from './change.ts';
import { withClockInCasts } from './clock-words.ts';
import { inspect, nodesWithCopies, type Inspection, type Scope } from './inspect.ts';
import { planLocking, type LockingPlan } from './locking.ts';
import { withDistinctNames } from './names.ts';
import { planOnce } from './once.ts';
import type { Planner } from './planner.ts';
import { planQuery, type QueryPlan } from './query.ts';
import { SqlText } from './sql-text.ts';
import { checkSystemColumns } from './system-columns.ts';
import { mentionsTime } from './time.ts';
import {
  planLockingSubquery,
  planUnlockedSubquery,
  planWithQueries,
  type StepsPlan,
} from './steps.ts';
import { locksRows, parseStatement } from './tree.ts';
import { locksOnDatanodes } from './locked.ts';

/** The gtm computes the new rows, and each goes to its datanodes. */
export interface InsertPlan {
  kind: 'insert';
  text: string;
  target: Relation;
  /** Whether it reads tables to compute the rows, and whether ON CONFLICT or RETURNING does. */
  readsTables: boolean;
  readsInClauses: boolean;
  /** The functions that these clauses call on the datanodes. */
  functions: string[];
}

export type Plan = (QueryPlan | LockingPlan | ChangePlan | InsertPlan | StepsPlan) & {
  /** Whether the gtm reads shared data of its own, which it does last, beside rows of datanodes. */
  readsGtm?: boolean;
};

const NO_SHARED_DATA = /^(?:pg_temp|pg_catalog|information_schema|pgorbit)$/;

/** @throws ClientError if the statement is not supported */
export async function planStatement(original: string, planner: Planner): Promise<Plan> {
  const { scope } = planner;
  const timed = planner.withTimes(withAssignedDefaults(withClockInCasts(original, scope), scope));
  const parsed = parseStatement(timed);
  const text = withDistinctNames(timed, parsed, scope);
  const statement = text === timed ? parsed : parseStatement(text);
  const target = targetOf(statement, scope);
  if (target !== null && 'MergeStmt' in statement)
    throw notSupported('MERGE cannot change distributed tables', 'Use INSERT with ON CONFLICT.');
  checkSystemColumns(text, statement, scope);
  const locks = locksRows(statement);
  const steps =
    (locks ? await planLockingSubquery(text, statement, planner) : null) ??
    planWithQueries(text, statement, scope) ??
    (target === null || isReplicated(target) ? null : planOnce(text, statement, scope));
  if (steps !== null) return steps;
  const isChange = target !== null && !('InsertStmt' in statement);
  if (locks && locksOnDatanodes(statement, scope))
    return planLocking(text, statement, isChange, planner).catch(async (error: unknown) => {
      const isRefused = error instanceof ClientError && error.state === '0A000';
      const first = isRefused ? await planUnlockedSubquery(text, statement, planner) : null;
      if (first === null) throw error;
      return first;
    });
  if (isChange) return planChange(text, planner);
  const found = inspect(statement, scope);
  const readsGtm = readsGtmToo(found, scope);
  if (target !== null && 'InsertStmt' in statement) {
    const clauses = planClauses(statement.InsertStmt, target, scope);
    return {
      kind: 'insert',
      text,
      target,
      readsTables: found.relations.size > 1 || found.functions.includes(TEMPORARY),
      ...clauses,
      readsGtm,
    };
  }
  return { ...(await planQuery(text, planner)), readsGtm };
}

/** Whether a statement reads shared data of the gtm beside rows of datanodes. */
export function readsGtmToo({ relations, functions }: Inspection, { tables }: Scope): boolean {
  const all = [...relations.values()];
  const isData = ({ kind, schema, name }: Relation): boolean =>
    kind === 'local' && (!NO_SHARED_DATA.test(schema) || name.startsWith('pg_largeobject'));
  return (
    all.some(({ kind }) => kind !== 'local') &&
    (all.some(isData) || tables.routines.reachedFrom(functions).includes('lo_get'))
  );
}

/** Writes out the defaults that SET assigns, if they call now() or a relative. */
function withAssignedDefaults(text: string, scope: Scope): string {
  if (!/\bdefault\b/i.test(text)) return text;
  const statement = parseStatement(text);
  const columns = targetOf(statement, scope)?.columns ?? [];
  const fields = Object.values(statement)[0] as UpdateStmt & InsertStmt;
  const sql = new SqlText(text);
  const replacements = ((fields.onConflictClause ?? fields).targetList ?? []).flatMap((one) => {
    const { name, val } = (one as { ResTarget: ResTarget }).ResTarget;
    const { source, colno = 0 } = val && 'MultiAssignRef' in val ? val.MultiAssignRef : {};
    const value = source && 'RowExpr' in source ? source.RowExpr.args![colno - 1] : val;
    const expression = columns.find((column) => column.name === name)?.default ?? '';
    if (!value || !('SetToDefault' in value) || !mentionsTime(expression)) return [];
    const at = sql.at(value.SetToDefault.location);
    return [sql.replacement(at, at + 1, `(${expression})`)];
  });
  return sql.with(replacements);
}

/** Returns the distributed table that a statement changes, not counting its WITH queries. */
export function targetOf(statement: Node, { tables, path }: Scope): Relation | null {
  const { relation } = Object.values(statement)[0] as { relation?: RangeVar };
  const found = relation && tables.find(relation.schemaname, relation.relname!, path);
  return found?.kind === 'table' ? found : null;
}

/** Datanodes execute ON CONFLICT and RETURNING, so these clauses cannot depend on other nodes. */
function planClauses(
  { onConflictClause, returningClause }: InsertStmt,
  table: Relation,
  scope: Scope,
): Pick<InsertPlan, 'readsInClauses' | 'functions'> {
  const { relations, unknown, functions } = inspect([onConflictClause, returningClause], scope);
  const complete = nodesWithCopies([...relations.values()]);
  const isThere = table.distribution!.nodes.every((node) => complete.includes(node));
  if (unknown.length > 0 || (relations.size > 0 && !isThere))
    throw notSupported('subqueries in ON CONFLICT and RETURNING can read only replicated tables');
  checkFunctions(functions, false, scope.tables);
  return { readsInClauses: relations.size > 0, functions };
}
