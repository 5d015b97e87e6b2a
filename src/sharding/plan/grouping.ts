/**
 * A query that groups by a table's primary key may use all columns of the table. A copy has no
 * primary key, so these columns are added to GROUP BY. Those that can't be are read by an aggregate.
 */
import type { ColumnRef, FuncCall, JoinExpr, Node, RangeVar, SelectStmt } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import type { Column, Relation, Tables } from '../catalog/tables.ts';
import { levelOf, sourceOf, type Level, type Source } from './pins.ts';
import type { Replacement, SqlText } from './sql-text.ts';
import { bareName, lastName, nameOf, targetsOf, walk, type Fields } from './tree.ts';

const INCOMPARABLE =
  /^(?:json(?:path)?|xml|point|line|lseg|box|path|polygon|circle|(?:pg|txid)_snapshot)\b/;
/** Nodes within which a column is not one of the group, or must stay as it is. */
const NOT_OF_GROUP = /^(?:SubLink|GroupingFunc|Json\w+Agg)$/;

const AGGREGATE =
  /^(?:count|sum|avg|min|max|every|(?:bool|bit)_(?:and|or)|\w+_agg|(?:stddev|var)(?:_pop|_samp)?|variance)$/;

/** PostgreSQL takes `GROUP BY (a, b)` for `GROUP BY a, b`. */
const flatten = (item: Node): Node[] =>
  'RowExpr' in item && item.RowExpr.row_format === 'COERCE_IMPLICIT_CAST'
    ? item.RowExpr.args!.flatMap(flatten)
    : [item];

/** Returns the expressions in ROLLUP, CUBE and GROUPING SETS. */
const inSets = (item: Node): Node[] =>
  'GroupingSet' in item
    ? (item.GroupingSet.content ?? [])
        .flatMap(flatten)
        .flatMap((one) => ('GroupingSet' in one ? inSets(one) : one))
    : [];

const isStar = (value: Node): boolean =>
  ('ColumnRef' in value
    ? value.ColumnRef.fields!
    : 'A_Indirection' in value
      ? value.A_Indirection.indirection!
      : []
  ).some((one) => 'A_Star' in one);

/** Whether PostgreSQL may take an expression for a column of a table, or with `name` undefined for its row. */
function mayMean(value: Node, alias: string, name: string | undefined): boolean {
  if ('TypeCast' in value) return mayMean(value.TypeCast.arg!, alias, name);
  if ('A_Indirection' in value) return lastName(value.A_Indirection.indirection) === name;
  if ('FuncCall' in value) {
    const { funcname, args = [] } = value.FuncCall;
    // It can be a field of a row, or a cast.
    const isCast =
      args.length === 1 &&
      /^(?:text|name|date|uuid|bool|(?:int|float)\d)$/.test(lastName(funcname));
    return lastName(funcname) === name || (isCast && mayMean(args[0]!, alias, name));
  }
  if (!('ColumnRef' in value)) return 'A_Const' in value;
  const [last, qualifier = alias] = value.ColumnRef.fields!.map(nameOf).toReversed();
  return (last === name && qualifier === alias) || (name === undefined && last === alias);
}

/** Returns the table whose column a name means in an item of FROM, also after USING. */
function ownerOf(name: string, item: Node, level: Level): Source | undefined {
  if (!('JoinExpr' in item))
    return level.sources.find(
      ({ node, relation }) =>
        'RangeVar' in item &&
        node === item.RangeVar &&
        relation.columns.some((one) => one.name === name),
    );
  const { larg, rarg, jointype } = item.JoinExpr;
  const [left, right] = [larg!, rarg!].map((side) => ownerOf(name, side, level));
  if (left === undefined || right === undefined) return left ?? right;
  return jointype === 'JOIN_FULL' ? undefined : jointype === 'JOIN_RIGHT' ? right : left;
}

/** Whether a query uses the whole row of a table as one value. */
function usesWholeRow(select: SelectStmt, { alias, relation }: Source): boolean {
  const { havingClause, sortClause, distinctClause, windowClause } = select;
  const outputs = targetsOf(select).map(({ val }) => val!);
  const hasColumn = relation.columns.some(({ name }) => name === alias);
  let found = false;
  walk([outputs, havingClause, sortClause, distinctClause, windowClause], (kind, fields) => {
    if (kind !== 'ColumnRef') return;
    const names = (fields as ColumnRef).fields!.map(nameOf);
    const isExpanded = outputs.some((one) => 'ColumnRef' in one && one.ColumnRef === fields);
    found ||=
      names.length === 1
        ? names[0] === alias && !hasColumn
        : names.at(-1) === undefined && names.at(-2) === alias && !isExpanded;
  });
  return found;
}

/**
 * Whether a query may use a column after it has grouped its rows. Beside grouping sets, no other column
 * may be added: PostgreSQL 15 would sort by it in place of an equal one that is null in subtotals.
 */
function mayUseInGroups(
  select: SelectStmt,
  { alias, relation }: Source,
  column: string,
  { sources }: Level,
  { routines }: Tables,
): boolean {
  const { targetList, havingClause, sortClause, distinctClause, windowClause } = select;
  let found = false;
  const search = (kind: string, fields: Fields): void => {
    if (kind !== 'ColumnRef') return;
    const [name, qualifier] = (fields as ColumnRef).fields!.map(nameOf).toReversed();
    if (qualifier !== alias && sources.some((one) => one.alias === qualifier)) return;
    // A name that is no column can mean the whole row, or a function of it.
    const isRow =
      (qualifier ?? name) === alias && !relation.columns.some((one) => one.name === name);
    found ||= name === undefined || name === column || isRow;
  };
  walk([targetList, havingClause, sortClause, distinctClause, windowClause], (kind, fields) => {
    const { funcname, over } = fields as FuncCall;
    const name = lastName(funcname);
    search(kind, fields);
    // An aggregate in a subquery may be that of the subquery.
    if (kind === 'SubLink') walk(fields, search);
    return over !== undefined || !AGGREGATE.test(name) || routines.named(name).length > 0;
  });
  return found;
}

/** Returns an expression with the name of a column, and its value in one row of the group. */
function oneValue({ alias }: Source, { name, type }: Column, mayDiffer: boolean): string {
  const text = `${quoteIdent(alias)}.${quoteIdent(name)}::pg_catalog.text`;
  const value = mayDiffer ? `(pg_catalog.array_agg(${text}))[1]` : `pg_catalog.min(${text})`;
  return `(select ${value}::${type} as ${quoteIdent(name)})`;
}

/**
 * Replaces columns where they are certain to stand outside aggregates.
 * @param kept the output expressions to which GROUP BY refers
 * @param textOf returns undefined for a column that stays
 */
function withValuesOfGroup(
  select: SelectStmt,
  kept: readonly Node[],
  level: Level,
  columnOf: (value: Node) => ReturnType<typeof sourceOf>,
  textOf: (source: Source, column: string) => string | undefined,
  sql: SqlText,
  { routines }: Tables,
): Replacement[] {
  const replacements: Replacement[] = [];
  const replace = ({ location, fields }: ColumnRef, text: string | undefined): void => {
    const at = sql.at(location);
    // gather() replaces the name of a schema.
    if (text !== undefined && fields!.length < 3)
      replacements.push(sql.replacement(at, sql.afterName(at), text));
  };
  const targets = targetsOf(select);
  const outputs = targets.map(({ val }) => val!).filter((one) => !kept.includes(one));
  for (const one of outputs) {
    if (!('ColumnRef' in one) || !isStar(one)) continue;
    const qualifier = nameOf(one.ColumnRef.fields!.at(-2));
    const sources = level.sources.filter(({ alias }) =>
      qualifier === undefined ? !level.opaque : alias === qualifier,
    );
    const columns = sources.flatMap((source) =>
      source.relation.columns.map(({ name }) => ({ source, name, text: textOf(source, name) })),
    );
    const list = columns.map(
      ({ source, name, text }) => text ?? `${quoteIdent(source.alias)}.${quoteIdent(name)}`,
    );
    if (columns.some(({ text }) => text !== undefined)) replace(one.ColumnRef, list.join(', '));
  }
  const mayBeOutput = (name: string | undefined): boolean =>
    name !== undefined &&
    targets.some(
      (one) => isStar(one.val!) || (one.name ?? columnOf(one.val!)?.column ?? name) === name,
    );
  const order = [...(select.sortClause ?? []), ...(select.distinctClause ?? [])]
    .map((one) => ('SortBy' in one ? one.SortBy.node! : one))
    .filter((one) => !mayBeOutput(bareName(one)));
  // After USING or NATURAL, a name alone may mean the column of a subquery.
  const joined = new Set<string | undefined>();
  walk(select.fromClause, (kind, fields) => {
    if (kind !== 'JoinExpr') return;
    const { isNatural, usingClause = [] } = fields as JoinExpr;
    for (const one of usingClause) joined.add(nameOf(one));
    if (isNatural)
      for (const { name } of level.sources.flatMap((one) => one.relation.columns)) joined.add(name);
  });
  walk([outputs, order, select.havingClause, select.windowClause], (kind, fields) => {
    if (kind === 'FuncCall') return !routines.mayAggregate(lastName(fields['funcname'] as Node[]));
    const found = kind === 'ColumnRef' ? columnOf({ ColumnRef: fields }) : undefined;
    if (found !== undefined && !joined.has(bareName({ ColumnRef: fields })))
      replace(fields, textOf(found.source, found.column));
    return !NOT_OF_GROUP.test(kind);
  });
  return replacements;
}

/**
 * @param columnsOf returns the columns that the copy of a table has
 * @param keyed receives the tables whose copies need the key, because some column can't be added
 */
export function dependentColumns(
  select: SelectStmt,
  relations: ReadonlyMap<RangeVar, Relation>,
  columnsOf: (relation: Relation) => Column[],
  sql: SqlText,
  keyed: Set<RangeVar>,
  tables: Tables,
): Replacement[] {
  const { fromClause = [], groupClause = [] } = select;
  const targets = targetsOf(select);
  const level = levelOf(fromClause, undefined, undefined, relations);
  const columnOf = (value: Node | undefined): ReturnType<typeof sourceOf> => {
    if (value === undefined || !('ColumnRef' in value)) return undefined;
    const column = bareName(value);
    if (column === undefined) return sourceOf(value.ColumnRef, level);
    const [source] = fromClause.flatMap((item) => ownerOf(column, item, level) ?? []);
    return source && { source, column };
  };
  const hasSets = groupClause.some((one) => 'GroupingSet' in one);
  /** Returns the expression that an item of GROUP BY means. A position that is not known stays. */
  const valueOf = (item: Node): Node => {
    if ('A_Const' in item) {
      const before = targets.slice(0, item.A_Const.ival?.ival ?? 0).map(({ val }) => val!);
      return hasSets && before.some(isStar)
        ? item
        : (before[(item.A_Const.ival?.ival ?? 0) - 1] ?? item);
    }
    const output = targets.find(({ name }) => name !== undefined && name === bareName(item));
    return (columnOf(item) === undefined && output?.val) || item;
  };
  const rolledUp = groupClause.flatMap(inSets).map(valueOf);
  const grouped = groupClause.flatMap(flatten).flatMap((item) => {
    const found = columnOf(valueOf(item));
    const { location } = Object.values(item)[0] as { location?: number };
    return found === undefined ? [] : [{ ...found, at: sql.at(location) }];
  });
  const picked: { source: Source; column: Column; mayDiffer: boolean }[] = [];
  const additions = level.sources.flatMap((source) => {
    const { alias, relation } = source;
    const own = grouped.filter((one) => one.source === source);
    const isGrouped = (name: string): boolean => own.some((one) => one.column === name);
    if (relation.primaryKey.length === 0 || !relation.primaryKey.every(isGrouped)) return [];
    // The rows of a child table can repeat a key, with other values.
    const mayDiffer =
      source.node.inh === true && !relation.isPartitioned && tables.familyOf(relation).length > 1;
    const canAdd = ({ type, baseType }: Column): boolean =>
      !mayDiffer && !INCOMPARABLE.test(type) && !INCOMPARABLE.test(baseType);
    for (const column of columnsOf(relation))
      if (!canAdd(column) && !isGrouped(column.name)) picked.push({ source, column, mayDiffer });
    if (mayDiffer) return [];
    // In the plain part of GROUP BY, a column of a grouping set would not be null in subtotals.
    const isPlain = (name?: string): boolean => !rolledUp.some((one) => mayMean(one, alias, name));
    const others = columnsOf(relation).filter(
      ({ name }) =>
        (!hasSets || mayUseInGroups(select, source, name, level, tables)) &&
        !rolledUp.map(columnOf).some((one) => one?.source === source && one.column === name),
    );
    const added = others
      .filter((one) => isPlain(one.name) && canAdd(one))
      .map(({ name }) => `${quoteIdent(alias)}.${quoteIdent(name)},`);
    if (added.length < others.length) keyed.add(source.node);
    else if (usesWholeRow(select, source) && isPlain()) added.push(`${quoteIdent(alias)}.*,`);
    return [sql.replacement(own[0]!.at, own[0]!.at, added.join(' '))];
  });
  // An expression of a grouping set has to stay the same wherever it occurs.
  if (picked.length === 0 || hasSets) return additions;
  const textOf = (source: Source, name: string): string | undefined => {
    const found = picked.find((one) => one.source === source && one.column.name === name);
    return found && oneValue(source, found.column, found.mayDiffer);
  };
  const kept = groupClause
    .flatMap(flatten)
    .map(valueOf)
    .filter((one) => !isStar(one));
  return [...additions, ...withValuesOfGroup(select, kept, level, columnOf, textOf, sql, tables)];
}
