/** Refuses statements to which Citus 13 and 14 are known to give wrong answers without an error. */
import type { IndexElem, Node, RangeVar, ResTarget, SelectStmt } from 'libpg-query';
import { fullName, isReplicated } from '../catalog/tables.ts';
import { definitionsOf } from '../plan/code-block.ts';
import { computedColumns } from '../plan/definition-scope.ts';
import { targetOf } from '../plan/plan.ts';
import type { Context } from '../session/context.ts';
import { functionsIn, inspect, type Scope } from '../plan/inspect.ts';
import { GTM, notSupported } from '../nodes.ts';
import { isUncorrelated } from '../plan/once.ts';
import { isKey, levelOf, sourceOf } from '../plan/pins.ts';
import { SqlText } from '../plan/sql-text.ts';
import { refuseSeenChanges } from '../plan/steps.ts';
import { lastName, parseStatement, walk, type Uses } from '../plan/tree.ts';

/** A statement without these keywords is not affected, and need not be parsed. */
const SUSPECT = /\b(?:with|left|right|full)\b/i;
const SETS = /\b(?:set_config|set_limit)\b/i;

/** @param text a statement on several shards. @throws ClientError 0A000 */
export function refuseWrongAnswers(text: string, scope: Scope): void {
  if (!SUSPECT.test(text)) return;
  const statement = parseStatement(text);
  refuseSeenChanges(new SqlText(text), statement, scope);
  searchNullGroups(statement, scope);
}

function searchNullGroups(statement: Node, scope: Scope): void {
  const { relations } = inspect(statement, scope);
  walk([statement], (_, fields) => {
    if ('fromClause' in fields) refuseNullGroups(fields as SelectStmt, relations);
  });
}

/** Like refuseWrongAnswers(), for the views that a statement reads. Literals do not matter here. */
export function refuseWrongViews(text: string, scope: Scope): void {
  for (const { definition } of inspect(parseStatement(text), scope).relations.values()) {
    if (definition == null) continue;
    searchNullGroups(parseStatement(definition), scope);
    refuseWrongViews(definition, scope);
  }
}

/** @throws ClientError 0A000 if the statement would get the OID of a shard, which means nothing elsewhere */
export function refuseTableOids(text: string, scope: Scope): void {
  if (!/tableoid/i.test(text)) return;
  const statement = parseStatement(text);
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

/** @throws ClientError 0A000 if Citus may change a setting on a datanode instead of the gtm */
export function refuseSettingsOnShards(text: string, scope: Scope): void {
  if (!SETS.test(text)) return;
  const statement = parseStatement(text);
  const name = functionsIn(statement, scope.tables).find((one) => SETS.test(one));
  const relations = [...inspect(statement, scope).relations.values()];
  if (name !== undefined && relations.some((one) => one.kind !== 'local' && !isReplicated(one)))
    throw notSupported(
      `Citus may execute ${name} on a datanode, where the session would not get the setting`,
      'Read the value first, and set it with a statement of its own.',
    );
}

/**
 * Citus has each shard execute a view or subquery of replicated tables, even if its result is random.
 * It computes a WITH query only once, and so one that needs all rows, as for LIMIT.
 * @param text a statement on several shards. @throws ClientError 0A000
 */
export function refuseRandomCopies(text: string, scope: Scope): void {
  const { routines } = scope.tables;
  const statement = parseStatement(text);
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
  const search = (tree: Node): void => {
    const { relations } = inspect(tree, scope);
    walk([tree], (kind, fields) => {
      if (kind === 'CommonTableExpr') return isOnShards(fields['ctequery']);
      if (kind === 'InsertStmt') return isOnShards([fields['selectStmt'], fields['withClause']]);
      if (kind === 'SubLink' || kind === 'RangeSubselect')
        return check(fields['subselect'] ?? fields['subquery']);
      const view = relations.get(fields)?.definition;
      if (view != null && check(parseStatement(view))) search(parseStatement(view));
      return true;
    });
  };
  if (isOnShards(statement)) search(statement);
}

function needsAllRows(select: SelectStmt): boolean {
  let found = ['limitCount', 'limitOffset', 'groupClause', 'distinctClause', 'larg'].some(
    (clause) => clause in select,
  );
  walk(select.targetList, (kind, { funcname, over }) => {
    if (kind === 'FuncCall')
      found ||=
        over !== undefined ||
        /^(?:count|sum|avg|min|max|\w+_agg)$/.test(lastName(funcname as Node[]));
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
  for (const items of groupings) {
    const keys = items
      .flatMap((item) => (item && 'ColumnRef' in item && sourceOf(item.ColumnRef, level)) || [])
      .filter(isKey);
    if (keys.length > 0 && keys.every(({ source }) => source.nullable))
      throw notSupported(
        `Citus cannot group by distribution column "${keys[0]!.column}" if an outer join can set it to null`,
        'Compute the join in WITH name AS MATERIALIZED (...), and group its result.',
      );
  }
}

/**
 * Refuses DDL after which a unique index would hold only within each shard, or the copies of a
 * replicated table would differ.
 * @throws ClientError 0A000
 */
export async function refuseWrongDefinitions(text: string, context: Context): Promise<void> {
  if (!/\b(?:unique|alter)\b/i.test(text)) return;
  const statement = parseStatement(text);
  for (const one of 'DoStmt' in statement ? definitionsOf(statement.DoStmt) : [statement])
    await refuseWrongDefinition(one, context);
}

async function refuseWrongDefinition(statement: Node, context: Context): Promise<void> {
  const scope = context.analyst();
  const table = targetOf(statement, scope);
  if (table === null) return;
  if ('IndexStmt' in statement && statement.IndexStmt.unique === true)
    for (const one of statement.IndexStmt.indexParams ?? []) {
      const { name, collation, opclass } = (one as { IndexElem: IndexElem }).IndexElem;
      const isUsual =
        /^(?:|C|POSIX|default)$/.test(lastName(collation)) &&
        /^(?:|(?:int[248]|uuid|(?:text|varchar)(?:_pattern)?)_ops)$/.test(lastName(opclass));
      if (name === table.distribution!.column && !isUsual)
        throw notSupported(
          `a unique index cannot have another collation or operator class for distribution column "${name}"`,
          'Citus would enforce it only within each shard.',
        );
    }
  if (!('AlterTableStmt' in statement) || !isReplicated(table)) return;
  const name = functionsIn(computedColumns(statement.AlterTableStmt), scope.tables).find(
    (one) => !scope.tables.routines.isPortable(one),
  );
  if (name === undefined) return;
  const { backend: gtm } = await context.transaction.on(GTM);
  if ((await gtm.run(`select from ${fullName(table)} limit 1`)).length > 0)
    throw notSupported(
      `Citus would call ${name} for each copy of replicated table "${table.name}"`,
      'Add the column without a default, then set the default, and update the rows with constants.',
    );
}
