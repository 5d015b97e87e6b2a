/** Refuses statements to which Citus 13 and 14 are known to give wrong answers without an error. */
import type {
  A_Expr,
  ColumnRef,
  FuncCall,
  Node,
  RangeVar,
  ResTarget,
  SelectStmt,
} from 'libpg-query';
import { isReplicated } from '../catalog/tables.ts';
import { valueOf, type Analysis } from '../plan/analysis.ts';
import { functionsIn, inspect, type Scope } from '../plan/inspect.ts';
import { notSupported } from '../nodes.ts';
import { isUncorrelated } from '../plan/once.ts';
import { conjuncts, isKey, levelOf, pinsOf, sourceOf } from '../plan/pins.ts';
import { SqlText } from '../plan/sql-text.ts';
import { refuseSeenChanges } from '../plan/steps.ts';
import { checkSystemColumns } from '../plan/system-columns.ts';
import {
  kindOf,
  lastName,
  nameOf,
  parseStatement,
  tryParse,
  usesIn,
  walk,
  type Uses,
} from '../plan/tree.ts';
import { codeBehind, statementsIn } from './stored-code.ts';

const SETS = /\b(?:set_config|set_limit)\b/i;
const AGGREGATES = /^(?:count|sum|avg|min|max|\w+_agg)$/;
/** A statement without these words is not affected by itself, and need not be parsed. */
const SUSPECT =
  /\b(?:with|left|right|full|ctid|tableoid|[xc]m(?:in|ax)|set_config|set_limit|unique|alter|do|unlogged)\b/i;
/** The statements that run queries or code, now or later, apart from the other kinds of DDL. */
const RUNS =
  /^(?:Select|Insert|Update|Delete|Merge|Copy|Explain|DeclareCursor|Prepare|CreateTableAs|Call|Do)Stmt$/;

/** A statement that may change definitions, and the text that says how. */
export interface Definition {
  text: string;
  statement: Node;
  /** Whether `text` is code that computes SQL, which may alter any table. */
  isComputed?: boolean;
}

/** Literals do not matter for these checks, so all statements with one analysis have one result. */
const accepted = new WeakMap<Analysis, readonly Definition[]>();

/**
 * Checks a statement, and the views, functions and triggers that it may run.
 * @returns the DDL among all that, which has to be checked whenever it runs
 * @throws ClientError 0A000
 */
export function refuseWrongAnswers(
  text: string,
  analysis: Analysis,
  { tables, path }: Scope,
): readonly Definition[] {
  let found = accepted.get(analysis);
  if (found === undefined)
    accepted.set(analysis, (found = search(text, analysis, { tables, path, isForCitus: true })));
  return found;
}

function search(text: string, { kind }: Analysis, scope: Scope): Definition[] {
  if (kind === 'cluster') return [];
  const named = codeBehind(text, scope.tables);
  const hasCode = named.bodies.length + named.views.length > 0;
  const hasSubquery = kind !== 'routed' && /\b(?:from|table)\b|^\s*merge/i.test(text);
  if (!hasCode && !hasSubquery && !SUSPECT.test(text)) return [];
  const statement = tryParse(text);
  if (statement == null) return [];
  if (!RUNS.test(kindOf(statement))) return [{ text, statement }];
  if (kind === 'routed')
    for (const one of [statement, ...viewsIn(statement, scope)]) refuseTableOids(one, scope);
  else checkQuery(text, statement, scope);
  const fired = inspect(statement, scope).targets.flatMap(({ triggers }) => triggers);
  const { bodies } = 'DoStmt' in statement ? named : codeBehind(text, scope.tables, fired);
  const definitions: Definition[] = [];
  for (const one of ('DoStmt' in statement ? [text, ...bodies] : bodies).flatMap(statementsIn)) {
    const tree = parseStatement(one);
    if (RUNS.test(kindOf(tree))) checkQuery(one, tree, scope);
    else definitions.push({ text: one, statement: tree });
  }
  // Dynamic SQL shows only by its words.
  const code = [text, ...bodies].join('; ');
  if (('DoStmt' in statement ? [text, ...bodies] : bodies).some(mayComputeDdl))
    definitions.push({ text: code, statement, isComputed: true });
  const unlogging = [text, ...bodies].find((one) => /\bunlogged\b/i.test(one));
  return unlogging === undefined ? definitions : [...definitions, { text: unlogging, statement }];
}

/** Whether code has an EXECUTE whose statement does not visibly begin as a query or a change of rows. */
const mayComputeDdl = (code: string): boolean =>
  /\bexecute\b/i.test(code) &&
  (/\balter\b/i.test(code) ||
    /\bexecute\b(?!\s*(?:format\s*\(\s*)?(?:'+|\$\w*\$)\s*(?:select|with|insert|update|delete|set)\b)/i.test(
      code,
    ));

function checkQuery(text: string, statement: Node, scope: Scope): void {
  const query = 'PrepareStmt' in statement ? statement.PrepareStmt.query! : statement;
  if ([...inspect(query, scope).relations.values()].every(({ kind }) => kind === 'local')) return;
  const views = viewsIn(query, scope);
  for (const one of [query, ...views]) {
    refuseTableOids(one, scope);
    refuseSettings(one, scope);
  }
  if (isForKeys(query, scope)) return;
  refuseSeenChanges(new SqlText(text), query, scope);
  for (const one of [query, ...views]) searchNullGroups(one, scope);
  checkSystemColumns(text, query, scope);
  refuseRandomCopies(query, scope);
}

/** Returns the queries of the views that a statement reads, directly or not. */
const viewsIn = (statement: Node, scope: Scope): Node[] =>
  [...inspect(statement, scope).relations.values()].flatMap(({ definition }) => {
    const query = definition === null ? null : parseStatement(definition);
    return query === null ? [] : [query, ...viewsIn(query, scope)];
  });

/** Returns a test of whether an expression may use a column of the statement, and not only variables. */
function columnTest(statement: Node, { tables, path }: Scope): (expression: unknown) => boolean {
  const names = new Set<unknown>();
  for (const [{ relname }, { columns }] of usesIn(statement, tables, path).relations)
    for (const name of [relname, ...columns.map((one) => one.name)]) names.add(name);
  walk([statement], (kind, fields) => {
    for (const name of [fields['aliasname'], fields['ctename']]) names.add(name);
    if (kind === 'ResTarget') names.add(fields['name']);
  });
  return (expression) => {
    let found = false;
    walk([expression], (kind, fields) => {
      found ||= kind === 'SubLink';
      if (kind === 'ColumnRef') found ||= names.has(nameOf((fields as ColumnRef).fields![0]));
    });
    return found;
  };
}

/** Whether a statement selects each distributed table by its key, so that Citus does not take it apart. */
function isForKeys(statement: Node, scope: Scope): boolean {
  const usesColumns = columnTest(statement, scope);
  const copy = structuredClone(statement);
  walk([copy], (kind, fields) => {
    if (kind === 'A_Expr' && (fields as A_Expr).kind === 'AEXPR_OP')
      for (const side of ['lexpr', 'rexpr'])
        if (side in fields && !usesColumns(fields[side]))
          fields[side] = { ParamRef: { number: 1 } };
  });
  const { relations, functions } = inspect(copy, scope);
  if (scope.tables.routines.needGtm(functions)) return false;
  const spread = [...relations.values()].filter((one) => !isReplicated(one));
  return pinsOf(copy, relations, valueOf)?.length === spread.length;
}

function searchNullGroups(statement: Node, scope: Scope): void {
  const { relations } = inspect(statement, scope);
  walk([statement], (_, fields) => {
    if ('fromClause' in fields) refuseNullGroups(fields as SelectStmt, relations);
  });
}

/** @throws ClientError 0A000 if the statement would get the OID of a shard, which means nothing elsewhere */
function refuseTableOids(statement: Node, scope: Scope): void {
  const relations = [...inspect(statement, scope).relations];
  walk([statement], (kind, { fields }) => {
    if (kind !== 'ColumnRef' || lastName(fields as Node[]) !== 'tableoid') return;
    const qualifier = lastName((fields as Node[]).slice(0, -1));
    const isMeant = ({ alias, relname }: RangeVar): boolean =>
      qualifier === '' || qualifier === (alias?.aliasname ?? relname);
    if (relations.some(([node, { kind: its }]) => its === 'table' && isMeant(node)))
      throw notSupported(
        'Citus would return the OID of a shard as tableoid',
        'Tell the partitions apart by the partition key.',
      );
  });
}

/** For a statement that could have gone directly to a datanode, where it may change settings. */
export function refuseSettingsOnShards(text: string, scope: Scope): void {
  if (SETS.test(text)) refuseSettings(parseStatement(text), scope);
}

/**
 * A user's function counts if it gets a column. Others only keep a result in a setting, as a rule.
 * @throws ClientError 0A000 if Citus may change a setting on a datanode instead of the gtm
 */
function refuseSettings(statement: Node, scope: Scope): void {
  const called = functionsIn(statement, scope.tables);
  const usesColumns = columnTest(statement, scope);
  walk([statement], (kind, fields) => {
    const { funcname, args } = fields as FuncCall;
    if (kind === 'FuncCall' && usesColumns(args))
      called.push(...scope.tables.routines.reachedFrom([lastName(funcname)]));
  });
  const name = called.find((one) => SETS.test(one));
  if (name === undefined || endsOnGtm(statement, scope)) return;
  const relations = [...inspect(statement, scope).relations.values()];
  if (relations.some((one) => one.kind !== 'local' && !isReplicated(one)))
    throw notSupported(
      `Citus may execute ${name} on a datanode, where the session would not get the setting`,
      'Read the value first, and set it with a statement of its own.',
    );
}

/** Whether a query only aggregates all shards of one table. The gtm computes what it does with the totals. */
function endsOnGtm(statement: Node, scope: Scope): boolean {
  if (!('SelectStmt' in statement)) return false;
  const { targetList, whereClause, groupClause } = statement.SelectStmt;
  const [table, other] = inspect(statement, scope).relations.values();
  const { shards = [], column } = table?.distribution ?? {};
  let [isPlain, aggregates] = [other === undefined && groupClause === undefined, false];
  walk(statement.SelectStmt, (kind, fields) => {
    isPlain &&= kind !== 'SelectStmt' && !('over' in fields);
  });
  walk([whereClause], (kind, { fields }) => {
    isPlain &&= kind !== 'ColumnRef' || lastName(fields as Node[]) !== column;
  });
  walk(targetList, (kind, fields) => {
    const isAggregate =
      kind === 'FuncCall' && AGGREGATES.test(lastName((fields as FuncCall).funcname));
    aggregates ||= isAggregate;
    if (isAggregate) isPlain &&= !setsWithin(fields, scope);
  });
  return isPlain && aggregates && shards.length > 1 && !setsWithin(whereClause, scope);
}

const setsWithin = (tree: unknown, { tables }: Scope): boolean =>
  tables.routines.reachedFrom(functionsIn(tree, tables)).some((name) => SETS.test(name));

/**
 * Citus has each shard execute a view or subquery of replicated tables, even if its result is random.
 * It computes a WITH query only once, and so one that needs all rows, as for LIMIT.
 * @throws ClientError 0A000
 */
function refuseRandomCopies(statement: Node, scope: Scope): void {
  const { routines } = scope.tables;
  if (!routines.areRandom(inspect(statement, scope).functions)) return;
  /** Returns whether the parts of the query have to be checked, too. */
  const check = (query: unknown): boolean => {
    if (isOnShards(query)) return true;
    const select = (query as { SelectStmt: SelectStmt }).SelectStmt;
    if (needsAllRows(select)) return false;
    const own = inspect(query, scope);
    const isRandom = routines.areRandom(
      functionsIn({ ...select, fromClause: [], withClause: [] }, scope.tables),
    );
    if (isRandom && [...own.relations.values()].some(isReplicated) && isUncorrelated(query, own))
      throw notSupported(
        'Citus would execute a volatile view or subquery of replicated tables once for each shard',
        'Compute it in WITH name AS MATERIALIZED (...).',
      );
    return true;
  };
  const isOnShards = (query: unknown): boolean =>
    [...inspect(query, scope).relations.values()].some(
      (one) => one.kind !== 'local' && !isReplicated(one),
    );
  const descend = (tree: Node): void => {
    const { relations } = inspect(tree, scope);
    walk([tree], (kind, fields) => {
      if (kind === 'CommonTableExpr') return isOnShards(fields['ctequery']);
      if (kind === 'InsertStmt') return isOnShards([fields['selectStmt'], fields['withClause']]);
      if (kind === 'SubLink' || kind === 'RangeSubselect')
        return check(fields['subselect'] ?? fields['subquery']);
      const view = relations.get(fields)?.definition;
      if (view != null && check(parseStatement(view))) descend(parseStatement(view));
      return true;
    });
  };
  if (isOnShards(statement)) descend(statement);
}

function needsAllRows(select: SelectStmt): boolean {
  let found = ['limitCount', 'limitOffset', 'groupClause', 'distinctClause', 'larg'].some(
    (clause) => clause in select,
  );
  walk(select.targetList, (kind, { funcname, over }) => {
    if (kind === 'FuncCall')
      found ||= over !== undefined || AGGREGATES.test(lastName(funcname as Node[]));
    return kind !== 'SubLink';
  });
  return found;
}

/**
 * Citus lets each shard finish the groups of a query that groups by a distribution column. But if an
 * outer join can set this column to null, each shard has a part of the group for null.
 */
function refuseNullGroups(select: SelectStmt, relations: Uses['relations']): void {
  const level = levelOf(select.fromClause, undefined, undefined, relations);
  if (level.sources.filter(({ relation }) => relation.distribution?.method === 'hash').length < 2)
    return;
  const targets = (select.targetList ?? []).map(
    (one) => (one as { ResTarget: ResTarget }).ResTarget,
  );
  /** GROUP BY can also name an output column, by its position or by its name. */
  const meaningsOf = (item: Node): (Node | undefined)[] => {
    if ('A_Const' in item) return [targets[(item.A_Const.ival?.ival ?? 0) - 1]?.val];
    const name =
      'ColumnRef' in item && item.ColumnRef.fields?.length === 1 && lastName(item.ColumnRef.fields);
    return [item, targets.find((one) => one.name === name)?.val];
  };
  const groupings = [(select.groupClause ?? []).flatMap(meaningsOf)];
  walk([select.targetList, select.windowClause], (kind, { partitionClause }) => {
    if (partitionClause !== undefined) groupings.push(partitionClause as Node[]);
    return kind !== 'SelectStmt';
  });
  const present = new Set(
    conjuncts(select.whereClause)
      .map(notNullIn)
      .map((column) => column && sourceOf(column, level)?.source),
  );
  for (const items of groupings) {
    const keys = items
      .flatMap((item) => (item && 'ColumnRef' in item && sourceOf(item.ColumnRef, level)) || [])
      .filter(isKey);
    if (keys.length > 0 && keys.every(({ source }) => source.nullable && !present.has(source)))
      throw notSupported(
        `Citus cannot group by distribution column "${keys[0]!.column}" if an outer join can set it to null`,
        'Compute the join in WITH name AS MATERIALIZED (...), and group its result.',
      );
  }
}

/** Returns a qualified column that is not null where a condition holds. */
function notNullIn(condition: Node): ColumnRef | null {
  const { kind = '', name, lexpr } = 'A_Expr' in condition ? condition.A_Expr : {};
  const { nulltesttype, arg } = 'NullTest' in condition ? condition.NullTest : {};
  const isStrict = /^AEXPR_(?:OP|IN)$/.test(kind) && /^(?:[<>]=?|=|<>)$/.test(lastName(name));
  const operand = isStrict ? lexpr : nulltesttype === 'IS_NOT_NULL' ? arg : undefined;
  return operand && 'ColumnRef' in operand && operand.ColumnRef.fields!.length > 1
    ? operand.ColumnRef
    : null;
}
