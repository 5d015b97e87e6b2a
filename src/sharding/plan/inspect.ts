/**
 * Finds everything that a statement uses, also through views, operators, policies and triggers, and
 * refuses what would give wrong results because each node has only a part of the rows.
 */
import type { Node, RangeVar, TypeCast, UpdateStmt } from 'libpg-query';
import { ClientError } from '../../wire/server.ts';
import { withoutComments } from '../../wire/sql-scanner.ts';
import { notSupported } from '../nodes.ts';
import { callsIn, TEMPORARY } from '../catalog/routines.ts';
import { Unread } from '../catalog/unread.ts';
import { GATE } from '../commit/gate.ts';
import { isTimeFunction } from './time.ts';
import { hiddenCallsIn, namesBehind } from './hidden-calls.ts';
import { keepsValue, KeyUpdate } from './key-update.ts';
import { dependsOnStorage } from './varying.ts';
import { scatter } from './scatter.ts';
import { isReplicated, type Relation, type SearchPath, type Tables } from '../catalog/tables.ts';
import {
  isTime,
  lastName,
  locksRows,
  parseStatement,
  targetsOf,
  usesIn,
  walk,
  type Fields,
  type Uses,
} from './tree.ts';

/** Where the names in a statement are looked up. */
export interface Scope {
  readonly tables: Tables;
  readonly path: SearchPath;
  /** Whether to accept what only the default engine can't execute. */
  readonly isForCitus?: boolean;
}

export interface Inspection extends Uses {
  /** The names of the functions that the statement calls, also in views and through operators. */
  functions: string[];
  /** The relations that it inserts into, updates or deletes from. */
  targets: Relation[];
  /** Whether the gtm has all rows that it uses. */
  isLocal: boolean;
  /** Whether it may call a function that can execute SQL. */
  runsCode: boolean;
}

export const CHANGES = new Set(['InsertStmt', 'UpdateStmt', 'DeleteStmt', 'MergeStmt']);

/** Returns the functions that a tree calls, even by operators or syntax such as CURRENT_DATE. */
export function functionsIn(tree: unknown, tables: Tables): string[] {
  const names = new Set(hiddenCallsIn(tree, tables));
  walk([tree], (kind, fields) => {
    if (kind === 'FuncCall') names.add(lastName(fields['funcname'] as Node[]));
    if (kind === 'SQLValueFunction' && isTime(kind, fields)) names.add('now');
    if (kind === 'A_Expr')
      for (const one of tables.functionsOfOperator(lastName(fields['name'] as Node[])))
        names.add(one);
    // OIDs differ between nodes, so treat a cast such as ::regclass as a call that needs the gtm.
    const { arg, typeName } = fields as TypeCast;
    if (kind === 'TypeCast' && 'A_Const' in arg! && OID_TYPES.test(lastName(typeName?.names)))
      names.add('to_regclass');
  });
  return [...names];
}

const OID_TYPES = /^reg(?:class|type|role|namespace|proc|procedure)$/;

/**
 * @param views the views through which the statement has been reached
 * @throws ClientError if the statement is not supported
 */
export function inspect(tree: unknown, scope: Scope, views: readonly string[] = []): Inspection {
  const { tables, path, isForCitus = false } = scope;
  const uses = usesIn(tree, tables, path);
  const relations = new Map(uses.relations);
  const unknown = [...uses.unknown];
  const functions = functionsIn(tree, tables);
  let runsCode = tables.hasImplicitCode;
  for (const [node, relation] of relations) {
    if (relation.isUnread) throw new Unread('pg_class', relation);
    if (!isForCitus) checkPolicies(relation, scope);
    runsCode ||= relation.hasRowSecurity && relation.callsCode;
    if (relation.kind !== 'view') continue;
    const id = `${relation.schema}.${relation.name}`;
    if (views.includes(id))
      throw new ClientError(
        '42P17',
        `infinite recursion detected in rules for relation "${relation.name}"`,
      );
    const query = parseStatement(relation.definition!);
    const inner = inspect(query, scope, [...views, id]);
    functions.push(...inner.functions);
    unknown.push(...inner.unknown);
    runsCode ||= inner.runsCode;
    relations.set(node, placeView(relation, query, inner, tables));
  }
  const targets: Relation[] = [];
  const called: string[] = [];
  walk([tree], (kind, fields) => {
    // Any name counts, because `t.f` can be a call, too.
    if (kind === 'String' && tables.routines.isCode(String(fields['sval'])))
      called.push(String(fields['sval']));
    const isChange = CHANGES.has(kind) || (kind === 'CopyStmt' && fields['is_from'] === true);
    const target = isChange ? relations.get(fields['relation'] as RangeVar) : undefined;
    if (target === undefined) return;
    targets.push(target);
    if (isForCitus) return;
    checkTarget(target, tables);
    runsCode ||= tables.changedWith(target).some(({ callsCode }) => callsCode);
    functions.push(...checkAssignments(fields, target));
  });
  for (const [node, relation] of relations)
    if (
      hasRandomPolicy(relation, tables) &&
      !targets.includes(relation) &&
      !locksRows(tree as Node)
    )
      relations.set(node, onOneCopy(relation));
  if (!isForCitus) tables.routines.check(functions);
  runsCode ||= called.length > 0;
  if (
    !isForCitus &&
    runsCode &&
    usesTemporary(tree, [...called, ...functions], [...relations.values()], targets, scope)
  )
    functions.push(TEMPORARY);
  const isLocal =
    unknown.length === 0 && [...relations.values()].every(({ kind }) => kind === 'local');
  return { relations, unknown, functions, targets, isLocal, runsCode };
}

/**
 * Whether stored code names one of the session's temporary relations. On a datanode it would not find
 * it, and an exception handler could hide that.
 * @throws ClientError if that code has to run on datanodes
 */
function usesTemporary(
  tree: unknown,
  called: readonly string[],
  relations: readonly Relation[],
  targets: readonly Relation[],
  { tables, path }: Scope,
): boolean {
  const { routines } = tables;
  const temporary = [...path.temporary.keys()];
  if (temporary.length === 0) return false;
  const changed = targets.flatMap((one) => (one.kind === 'table' ? tables.changedWith(one) : []));
  const onDatanodes = [
    ...changed.flatMap(({ triggers, checks }) => [...triggers, ...checks.flatMap(callsIn)]),
    ...relations.flatMap(({ kind, policies }) =>
      kind === 'table' ? policies.flatMap(callsIn) : [],
    ),
  ];
  const name = routines.firstNamed(temporary, onDatanodes);
  if (name !== undefined)
    throw notSupported(
      `a trigger, constraint or policy of a distributed table cannot use temporary relation "${name}"`,
    );
  const defaults = changed.flatMap(({ columns }) =>
    columns.flatMap((one) => callsIn(one.default ?? '')),
  );
  const implied = tables.hasImplicitCode
    ? namesBehind(tree, [...relations, ...changed], tables)
    : [];
  return routines.firstNamed(temporary, [...called, ...defaults, ...implied]) !== undefined;
}

/**
 * The datanodes have all views, too. If each of them can compute its part of a view alone, the view
 * is read there like a table. Any other view has to be replaced by its query (gather.ts).
 */
function placeView(view: Relation, query: Node, inner: Inspection, tables: Tables): Relation {
  if (inner.isLocal) return { ...view, kind: 'local' };
  if (view.schema === 'pg_temp' || !('SelectStmt' in query)) return view;
  if (tables.routines.needGtm(inner.functions) || inner.functions.some(isTimeFunction)) return view;
  const read = [...inner.relations.values()];
  const nodes = nodesWithCopies(read, true);
  const names = view.columns.map(({ name }) => name);
  const distribution =
    nodes.length > 0
      ? { method: 'replication' as const, column: null, family: null, nodes }
      : scatter(query.SelectStmt, inner.relations, tables, names)?.distribution;
  if (distribution == null) return view;
  const placed: Relation = { ...view, kind: 'table', distribution };
  const varies =
    tables.routines.mayVary(inner.functions) ||
    read.some(({ varyingCopies }) => varyingCopies !== undefined) ||
    dependsOnStorage(query, inner.relations);
  return nodes.length > 0 && varies ? onOneCopy(placed) : placed;
}

function onOneCopy(relation: Relation): Relation {
  const { nodes, ...rest } = relation.distribution!;
  return { ...relation, varyingCopies: nodes, distribution: { ...rest, nodes: nodes.slice(0, 1) } };
}

/** Returns a query that has the expressions of a table's policies. */
const policiesOf = ({ policies }: Relation): Node =>
  parseStatement(`select ${policies.filter(Boolean).join(', ')}`);

const hasRandomPolicy = (table: Relation, tables: Tables): boolean =>
  table.policies.length > 0 &&
  isReplicated(table) &&
  tables.routines.areRandom(functionsIn(policiesOf(table), tables));

/**
 * Returns the datanodes that have complete copies of all these relations.
 * @param isAlone whether only one of them is going to read its copies
 */
export function nodesWithCopies(relations: readonly Relation[], isAlone = false): string[] {
  const [first = [], ...others] = relations.map((one) =>
    isReplicated(one) ? (isAlone && one.varyingCopies) || one.distribution!.nodes : [],
  );
  return first.filter((node) => others.every((nodes) => nodes.includes(node)));
}

/** It would run for each connection to a node, which serves many clients. */
export const LOGIN_TRIGGER = notSupported(
  'login triggers are not supported in a sharded cluster',
  'Give the role or the database its settings with ALTER ROLE or ALTER DATABASE.',
);

/**
 * Checks the functions that a DDL statement calls, or that PostgreSQL is going to call later
 * although no statement names them.
 * @throws ClientError if one of them may use distributed tables
 */
export function checkDefinition(statement: Node, { tables, path }: Scope): void {
  const { routines } = tables;
  if ('TruncateStmt' in statement) {
    const named = [...usesIn(statement, tables, path).relations.values()];
    routines.check(
      named.flatMap((one) => tables.changedWith(one)).flatMap((one) => one.truncateTriggers),
    );
  }
  if ('LockStmt' in statement)
    for (const one of statement.LockStmt.relations!) {
      const { schemaname = 'pg_catalog', relname } = 'RangeVar' in one ? one.RangeVar : {};
      // The privilege that lets every role pass the gate would let it stop all marks, too.
      if (schemaname === 'pg_catalog' && relname === GATE)
        throw notSupported(`cannot lock "${relname}", because commits and backups wait for it`);
    }
  if ('CreateEventTrigStmt' in statement) {
    if (statement.CreateEventTrigStmt.eventname === 'login') throw LOGIN_TRIGGER;
    routines.check([lastName(statement.CreateEventTrigStmt.funcname)]);
  }
  if ('CreateCastStmt' in statement)
    routines.check([lastName(statement.CreateCastStmt.func?.objname)]);
  if ('IndexStmt' in statement || 'CreateDomainStmt' in statement || 'AlterDomainStmt' in statement)
    routines.check(functionsIn(statement, tables));
}

function checkPolicies(table: Relation, { tables, path }: Scope): void {
  const { name, policies, distribution } = table;
  if (policies.length === 0 || distribution === null) return;
  const tree = policiesOf(table);
  tables.routines.check(functionsIn(tree, tables));
  const used = [...usesIn(tree, tables, path).relations.values()].filter(
    ({ kind }) => kind !== 'local',
  );
  if (used.length > 0 && !distribution.nodes.every((node) => nodesWithCopies(used).includes(node)))
    throw notSupported(
      `a row security policy of table "${name}" reads a table that is not replicated`,
      'Distribute the tables that policies read by REPLICATION.',
    );
}

/** No server lists custom settings, so such a setting could stay on its datanode. */
const SETS_COMPUTED = /\bset_config"?\s*\((?!\s*'+[^'\\]+'+\s*(?:::\s*\w+\s*)?,)/i;

const ACTS_ON_GTM = /^(?:nextval|pg_notify|lo_(?:create?|from_bytea|import))$/;

/** Checks the rules, triggers, constraints and defaults that run when a table's rows change. */
function checkTarget(target: Relation, tables: Tables): void {
  if (target.kind !== 'local' && target.definition !== null)
    throw notSupported(
      `view "${target.name}" is not updatable because it reads distributed tables`,
      'Modify the rows of the tables instead.',
    );
  const { routines } = tables;
  for (const table of tables.changedWith(target)) {
    const { name, triggers, checks, columns, distribution } = table;
    if (table.isUnread) throw new Unread('pg_class', table);
    if (table.hasRules)
      throw notSupported(`the rows of "${name}" cannot be modified because it has rules`);
    const expressions = [...checks, ...columns.map((column) => column.default ?? '')];
    routines.check([...triggers, ...expressions.flatMap(callsIn)]);
    if (distribution === null) continue;
    if (SETS_COMPUTED.test(routines.codeOf([...triggers, ...checks.flatMap(callsIn)])))
      throw notSupported(
        `a trigger or constraint of table "${name}" cannot change a setting whose name it computes`,
        'Write the name of the setting as a constant in set_config().',
      );
    const key = distribution.column?.replaceAll(/\W/g, '.');
    const assignsKey = new RegExp(
      String.raw`(?:;|\b(?:begin|then|else|loop))\s*new(?:\s*\.\s*"?${key}"?)?\s*:?=|\binto\b[^;]*\bnew(?:\s*\.\s*"?${key}\b|\b(?!\s*\.))`,
      'i',
    );
    for (const trigger of triggers) {
      const bodies = routines.named(trigger).map(({ body }) => withoutComments(body, 1));
      if (key !== undefined && bodies.some((body) => assignsKey.test(body)))
        throw notSupported(
          `trigger function ${trigger} may change the distribution column of table "${name}"`,
          'Distribute the table by another column.',
        );
      if (routines.reachedFrom([trigger]).some((one) => ACTS_ON_GTM.test(one)))
        throw notSupported(
          `trigger function ${trigger} cannot use sequences, notifications or large objects on a datanode`,
        );
    }
  }
}

/**
 * Checks the SET clause of UPDATE or ON CONFLICT.
 * @returns the functions of the defaults that it assigns
 */
function checkAssignments(fields: Fields, table: Relation): string[] {
  const { columns, distribution } = table;
  return targetsOf((fields['onConflictClause'] ?? fields) as UpdateStmt).flatMap((assignment) => {
    const { name: column, val } = assignment;
    if (column === distribution?.column && !keepsValue(assignment, fields, table))
      throw new KeyUpdate(table);
    const value = columns.find((other) => other.name === column)?.default;
    return JSON.stringify(val).includes('"SetToDefault"') ? callsIn(value ?? '') : [];
  });
}
