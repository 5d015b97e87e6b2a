/**
 * Rewrites a statement so that it reads copies of the distributed tables. Each copy has only the
 * columns that the statement uses, and only the rows that it can need (needed-rows.ts).
 */
import type { ColumnRef, FuncCall, Node, RangeVar, TypeCast } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { MOST_MATCHED, placeholder, type Part, type Planner, type WithParts } from './planner.ts';
import { TEMPORARY } from '../catalog/routines.ts';
import { familyOf, nodesWithAllRows } from '../catalog/distribution.ts';
import { CHANGES, functionsIn, inspect } from './inspect.ts';
import { GTM, notSupported } from '../nodes.ts';
import { fieldCallsIn } from './hidden-calls.ts';
import { withoutSchemas } from './names.ts';
import { dependentColumns } from './grouping.ts';
import { NeededRows, type Link } from './needed-rows.ts';
import { SqlText, type Replacement } from './sql-text.ts';
import { checkSystemColumns, SYSTEM_COLUMNS } from './system-columns.ts';
import { fullName, type Column, type Relation, type Tables } from '../catalog/tables.ts';
import { lastName, nameOf, parseStatement, walk } from './tree.ts';

type Relations = ReadonlyMap<RangeVar, Relation>;

/**
 * @param statement a result of withDistinctNames(). PostgreSQL prints views with distinct names.
 * @param isThere whether a relation needs no copy, because it is on the node that runs the
 * statement. The default assumes that this node is the gtm.
 * @throws ClientError if the statement would have a different result on copies
 */
export function gather(
  statement: string,
  planner: Planner,
  isThere = (_: RangeVar, { kind }: Relation): boolean => kind === 'local',
): WithParts {
  const { scope } = planner;
  const called = scope.tables.routines.reachedFrom(
    functionsIn(parseStatement(statement), scope.tables),
  );
  // The datanodes get a setting only after the statement that has changed it.
  const readsOwnSetting = called.includes('set_config') && called.includes('current_setting');
  const canPushDown = planner.canPushDown(statement) && !readsOwnSetting;
  const parts: Part[] = [];
  /** @param view the view whose query the text is */
  const rewrite = (text: string, view: Relation | null): string => {
    const sql = new SqlText(text);
    const tree = parseStatement(text);
    const { relations, functions } = inspect(tree, scope);
    const asOwner = view !== null && view.oid !== '' && !view.options.includes('security_invoker');
    const needsOwner = (one: Relation): boolean =>
      asOwner && one.kind === 'table' && one.definition === null;
    const copied = new Map(
      [...relations].filter(([node, one]) => needsOwner(one) || !isThere(view ? {} : node, one)),
    );
    if (copied.size > 0) {
      checkCopies(tree, copied, scope.tables);
      checkSystemColumns(text, tree, scope, true);
    }
    const needs = fieldCallsIn(tree, scope.tables).length > 0 ? null : needsOf(tree, relations);
    const columnsOf = ({ columns }: Relation): Column[] =>
      columns.filter(({ name }) => needs?.has(name) !== false);
    const needed =
      canPushDown && !functions.includes(TEMPORARY) ? new NeededRows(tree, relations, scope) : null;
    const places = new Map<RangeVar, number>();
    const replacements: Replacement[] = [];
    const keyed = new Set<RangeVar>();
    walk([tree], (_, fields) => {
      if ('groupClause' in fields)
        replacements.push(
          ...dependentColumns(fields, relations, columnsOf, sql, keyed, scope.tables),
        );
    });
    for (const [node, relation] of copied) {
      if (relation.kind === 'view') {
        const query = rewrite(planner.withTimes(relation.definition!), relation);
        // OFFSET keeps the reader's conditions from seeing rows that the view leaves out.
        const isBarrier = relation.options.includes('security_barrier');
        const guarded = isBarrier ? `select * from (${query}) as barrier offset 0` : query;
        replacements.push(inPlaceOf(node, `(${guarded})`, sql));
        continue;
      }
      const columns = columnsOf(relation);
      const { distribution } = relation;
      const list = distribution === null ? ['*'] : columns.map(({ name }) => quoteIdent(name));
      const from = fromOf(node, relation);
      const typed = columns.map(({ name, type }) => `${quoteIdent(name)}::${type}`);
      const all = `select ${typed.join(', ') || 'null::pg_catalog.text'} ${from}`;
      const at = placeholder(parts.length);
      const filtered = from + (needed?.clausesFor(node) ?? '');
      if (distribution !== null) places.set(node, parts.length);
      const domains = useOfDomains([statement, text], columns, scope.tables);
      parts.push({
        query: `select ${list.join(', ')} ${filtered}`,
        ...(distribution !== null && { copy: { table: relation, from: filtered, domains } }),
        nodes: distribution === null ? [GTM] : nodesWithAllRows(distribution),
        columns,
        ...(keyed.has(node) && { key: relation.primaryKey }),
        ...(needsOwner(relation) && {
          through: { view: view!, table: relation, all, isOnly: !node.inh },
        }),
      });
      replacements.push(inPlaceOf(node, keyed.has(node) ? at : `(${at})`, sql));
    }
    if (needed !== null) linkParts(parts, places, needed, view === null ? relations : new Map());
    return sql.with([...replacements, ...withoutSchemas(tree, copied, sql, scope)]);
  };
  return { source: statement, text: rewrite(statement, null), parts };
}

const fromOf = (node: RangeVar, relation: Relation): string =>
  `from ${node.inh ? '' : 'only '}${fullName(relation)}`;

/**
 * Restricts parts to the rows that match those of other parts. If the other table is not copied, a
 * further part reads just its values.
 * @param places the index of each copied table's part
 * @param readable the relations that may be read for such values
 */
function linkParts(
  parts: Part[],
  places: ReadonlyMap<RangeVar, number>,
  needed: NeededRows,
  readable: Relations,
): void {
  // After a concurrent update of a row, PostgreSQL executes a subquery again with the new values.
  const mayProbe = ({ from, isRepeated }: Link): boolean => {
    const table = readable.get(from.node);
    const isPlain = table?.kind === 'table' && table.definition === null && !table.hasRowSecurity;
    return isPlain && !isRepeated;
  };
  const probe = ({ node, column }: Link['from']): number => {
    const table = readable.get(node)!;
    const query = `select ${quoteIdent(column.name)} ${fromOf(node, table)}${needed.clausesFor(node)} limit ${MOST_MATCHED + 1}`;
    const nodes = nodesWithAllRows(table.distribution!);
    return parts.push({ query, nodes, columns: [column] }) - 1;
  };
  for (const { to, from } of needed.chooseLinks([...places.keys()], mayProbe))
    parts[places.get(to.node)!]!.match = {
      column: to.column.name,
      family: familyOf(to.column.type)!,
      part: places.get(from.node) ?? probe(from),
      partColumn: from.column.name,
    };
  // A long text would not fit into an index.
  for (const { to, isRepeated } of needed.links)
    if (isRepeated && places.has(to.node) && familyOf(to.column.type) !== 'text')
      parts[places.get(to.node)!]!.index ??= to.column.name;
}

/** Replaces a relation by a subquery or a table, also in the forms `ONLY (t)`, `t *` and `TABLE t`. */
function inPlaceOf(
  { location, alias, relname }: RangeVar,
  query: string,
  sql: SqlText,
): Replacement {
  let from = sql.at(location);
  let to = sql.afterName(from);
  if (sql.word(from - 1) === '(' && sql.word(from - 2) === 'only') [from, to] = [from - 2, to + 1];
  else if (sql.word(from - 1) === 'only') from -= 1;
  else if (sql.word(to) === '*') to += 1;
  const subquery = `${query}${alias === undefined ? ` as ${quoteIdent(relname!)}` : ''}`;
  return sql.word(from - 1) === 'table'
    ? sql.replacement(from - 1, to, `select * from ${subquery}`)
    : sql.replacement(from, to, subquery);
}

function checkCopies(tree: Node, copied: Relations, { routines }: Tables): void {
  const refuse = (what: string): never => {
    throw notSupported(
      `${what} is not supported in a statement that copies rows between nodes`,
      'Compare the distribution column with a constant, or join tables on their distribution columns.',
    );
  };
  const isWholeRow = (argument: Node): boolean => {
    const [name, more] = 'ColumnRef' in argument ? argument.ColumnRef.fields! : [];
    if (name === undefined || (more !== undefined && !('A_Star' in more))) return false;
    const hasColumn = ({ columns }: Relation): boolean =>
      more === undefined && columns.some((one) => one.name === nameOf(name));
    return (
      copied.keys().some(({ alias, relname }) => (alias?.aliasname ?? relname) === nameOf(name)) &&
      !copied.values().some(hasColumn)
    );
  };
  walk([tree], (kind, fields) => {
    if (kind === 'FuncCall' && (fields as FuncCall).args?.some(isWholeRow)) {
      // The rows of a copy have the type record.
      const called = lastName((fields as FuncCall).funcname);
      if (called === 'pg_typeof' || routines.named(called).length > 1)
        refuse(`a whole row as an argument of ${called}`);
    }
    if (kind === 'LockingClause') refuse('FOR UPDATE or FOR SHARE');
    if (kind === 'RangeTableSample') refuse('TABLESAMPLE');
    if (CHANGES.has(kind) && copied.has(fields['relation'] as RangeVar))
      refuse('a nested INSERT, UPDATE or DELETE');
    const name = kind === 'ColumnRef' ? lastName((fields as ColumnRef).fields) : '';
    if (SYSTEM_COLUMNS.has(name)) refuse(`system column "${name}"`);
  });
}

/**
 * On a copy that lacks its domain, a cast to the domain would check old rows, unlike on the table, and
 * an overloaded function would be chosen for the base type.
 */
function useOfDomains(
  queries: readonly string[],
  columns: readonly Column[],
  tables: Tables,
): NonNullable<Part['copy']>['domains'] {
  const lost = columns.flatMap(({ lostDomain }) => lostDomain ?? []);
  if (lost.length === 0) return 'unused';
  const trees = queries.map(parseStatement);
  let isNeeded = false;
  walk(trees, (kind, fields) => {
    const isCast = kind === 'TypeCast';
    const name = lastName(
      isCast ? (fields as TypeCast).typeName?.names : (fields as FuncCall).funcname,
    );
    isNeeded ||= lost.includes(name) || (!isCast && name === 'pg_typeof');
  });
  const { routines } = tables;
  // A polymorphic function passes the type on to those that it calls.
  const called = routines.reachedFrom(functionsIn(trees, tables));
  const ofUsers = called.flatMap((name) => routines.named(name));
  // Any type of a user may be a domain between the column's and the base type, or an array of one.
  const hasUserTypes = ofUsers.some(({ types = [] }) => types.length > 0);
  if (isNeeded || called.includes('pg_typeof') || hasUserTypes) return 'needed';
  return ofUsers.length > 0 || queries.some((one) => /\barray/i.test(one)) ? 'wanted' : 'unused';
}

/** Returns a superset of the column names that a query uses, or null if it may use any column. */
function needsOf(
  tree: Node,
  relations: ReadonlyMap<RangeVar, Relation>,
): ReadonlySet<string> | null {
  const names = new Set<string>();
  let all = false;
  const aliases = new Set(
    [...relations.keys()].map(({ alias, relname }) => alias?.aliasname ?? relname),
  );
  walk(tree, (kind, fields) => {
    all ||= kind === 'A_Star' || fields['isNatural'] === true || 'colnames' in fields;
    if (kind === 'JoinExpr') all ||= 'alias' in fields;
    if (kind === 'String') names.add(String(fields['sval'] ?? ''));
    // The alias of a table, used like a column, means the whole row.
    if (kind !== 'ColumnRef') return;
    const parts = (fields as { fields?: Node[] }).fields ?? [];
    all ||= parts.length === 1 && aliases.has(nameOf(parts[0]) ?? '');
  });
  return all ? null : names;
}
