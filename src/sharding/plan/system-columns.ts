/**
 * Refuses statements in which system columns of several datanodes would decide something: by a
 * comparison, or as the key of a group. Each datanode has its own places, transaction IDs and OIDs, so
 * the value of one row also fits unrelated rows of the others.
 */
import type {
  A_Expr,
  CaseExpr,
  FuncCall,
  Node,
  RangeVar,
  SelectStmt,
  SubLink,
  UpdateStmt,
} from 'libpg-query';
import { isReplicated, type Relation } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { canonical } from './deparse.ts';
import { inspect, type Inspection, type Scope } from './inspect.ts';
import { conjuncts, equalityOf } from './pins.ts';
import {
  bareName,
  lastName,
  nameOf,
  parseStatement,
  targetsOf,
  usesIn,
  walk,
  type Fields,
} from './tree.ts';

export const SYSTEM_COLUMNS = new Set(['ctid', 'tableoid', 'xmin', 'xmax', 'cmin', 'cmax']);
const SYSTEM_COLUMN_NAME = new RegExp(String.raw`\b(?:${[...SYSTEM_COLUMNS].join('|')})\b`, 'i');
const COMPARISON = /^(?:[<>]=?|=|<>|(?:NOT )?BETWEEN.*)$/;
/** The invalid transaction ID, and the beginning of a page, where no row is. */
const SAME_EVERYWHERE = /^(?:0|\(\d+, ?0\))$/;
const STATEMENT = /^(?:Select|Insert|Update|Delete)Stmt$/;
/** Functions whose results do not show from which node their argument is. */
const NEUTRAL = /^(?:count|pg_typeof|pg_column_size|pg_xact_commit_timestamp)$/;

/** A system column, or a column of a view or subquery that is computed from one. */
interface NodeColumn {
  /** The name of that system column. */
  origin: string;
  /** How the statement names it. A null name stands for any column of the relation. */
  alias: string;
  name: string | null;
  /** The relation's distribution column, if it has one. */
  key: string | null;
  isSystem: boolean;
  /** True for a system column within a join. */
  needsQualifier?: boolean;
  /** Whether its values come from several datanodes. */
  isSpread: boolean;
  /** Whether its values may have left their datanode. */
  isCopied: boolean;
  /** Whether each datanode has all rows of its table. */
  isReplicated: boolean;
  /** Whether a function or an operator has combined it with a value, and so may have compared them. */
  isCombined?: boolean;
  /** Its position in the result of its query, if that is known. */
  at?: number | undefined;
}

/** What is known at a place in the statement. */
interface Place {
  /** The columns of the innermost FROM clause, and those of the others. */
  own: readonly NodeColumn[];
  outer: readonly NodeColumn[];
  /** The results of the WITH queries. */
  queries: ReadonlyMap<string, readonly NodeColumn[]>;
  /** The pairs of values that are equal in all rows for which the place matters. */
  equal: readonly (readonly [Node, Node])[];
}

/** Any cast but one to regclass, whose value means the same table on each node. */
const withoutCasts = (node: Node): Node =>
  'TypeCast' in node && !isTableName(node) ? withoutCasts(node.TypeCast.arg!) : node;

const isTableName = (node: Node): boolean =>
  'TypeCast' in node && lastName(node.TypeCast.typeName?.names) === 'regclass';

const itemsOf = (node: Node): Node[] =>
  'List' in node ? node.List.items! : 'RowExpr' in node ? (node.RowExpr.args ?? []) : [node];

/** Returns the qualifier of each column in an expression, or '' for one that has none. */
function qualifiersIn(node: Node): string[] {
  const found: string[] = [];
  walk([node], (kind, { fields }) => {
    if (kind === 'ColumnRef') found.push(nameOf((fields as Node[]).at(-2)) ?? '');
  });
  return found;
}

function isSameEverywhere(node: Node): boolean {
  const value = withoutCasts(node);
  if (!('A_Const' in value)) return isTableName(value);
  const { ival, sval } = value.A_Const;
  return SAME_EVERYWHERE.test(ival === undefined ? (sval?.sval ?? '') : String(ival.ival ?? 0));
}

/** Returns the two sides of a comparison, or null for any other node. */
function sidesOf(kind: string, fields: Fields): [Node, Node] | null {
  const { name, lexpr, rexpr } = fields as A_Expr;
  const { testexpr, subselect } = fields as SubLink;
  const { arg, args = [] } = fields as CaseExpr;
  if (kind === 'A_Expr' && lexpr && COMPARISON.test(lastName(name))) return [lexpr, rexpr!];
  if (kind === 'SubLink' && testexpr) return [testexpr, subselect!];
  if (kind !== 'CaseExpr' || !arg) return null;
  const items = args.flatMap((one) => ('CaseWhen' in one ? one.CaseWhen.expr! : []));
  return [arg, { List: { items } }];
}

/** Returns the row and the name in `(t).ctid`, `(t.*).ctid` and `ctid(t)`, which are forms of `t.ctid`. */
function systemFieldOf(node: Node): { row: Node; name: string; alias: string } | null {
  const { arg, indirection } = 'A_Indirection' in node ? node.A_Indirection : {};
  const { args, funcname } = 'FuncCall' in node ? node.FuncCall : {};
  const row = arg ?? (args?.length === 1 ? args[0] : undefined);
  const name = nameOf(indirection?.[0]) ?? lastName(funcname);
  if (row === undefined || !('ColumnRef' in row) || !SYSTEM_COLUMNS.has(name)) return null;
  const alias = bareName(row) ?? (namesOf(row)[0] === '*' ? namesOf(row)[1] : undefined);
  return alias === undefined ? null : { row, name, alias };
}

/** Returns the operands of a function or an operator. */
function operandsOf(node: Node): Node[] {
  if ('FuncCall' in node) return node.FuncCall.args ?? [];
  return 'A_Expr' in node ? [node.A_Expr.lexpr ?? [], node.A_Expr.rexpr!].flat() : [];
}

/** Returns the name and the qualifier of a column, with `*` for all, or nothing for another expression. */
function namesOf(node: Node): string[] {
  const value = withoutCasts(node);
  const field = systemFieldOf(value);
  if (field !== null) return [field.name, field.alias];
  return 'ColumnRef' in value
    ? value.ColumnRef.fields!.map((one) => nameOf(one) ?? '*').toReversed()
    : [];
}

function columnsFor(node: Node, { own, outer }: Place): NodeColumn[] {
  const [name, qualifier] = namesOf(node);
  const visible =
    qualifier === undefined
      ? [
          ...own.filter((one) => !one.isSystem || !one.needsQualifier),
          ...outer.filter(({ isSystem }) => !isSystem && name !== '*'),
        ]
      : [...own, ...outer].filter(({ alias }) => alias === qualifier);
  const isWhole = (one: NodeColumn): boolean =>
    name === '*' || (qualifier === undefined && name === one.alias);
  return name === undefined
    ? []
    : visible.filter((one) => (one.name ?? name) === name || (!one.isSystem && isWhole(one)));
}

/** Whether an expression has the distribution column of the relation to which `column` belongs. */
function isKeyOf({ alias, key }: NodeColumn, node: Node): boolean {
  const [name, qualifier = alias] = namesOf(node);
  return key !== null && qualifier === alias && (name === key || name === '*');
}

/**
 * Requires that only the values of one datanode meet, because the distribution column is equal, too.
 * @param beside the expressions that are compared together with the columns
 * @param origins the qualifiers of what they are compared with
 */
function requireKeys(
  columns: readonly NodeColumn[],
  beside: readonly Node[],
  { equal }: Place,
  origins: readonly string[] = [],
): void {
  for (const column of columns.filter((one) => one.isSpread)) {
    const isPinned = equal.some(
      ([key, to]) =>
        isKeyOf(column, key) &&
        canonical(key) !== canonical(to) &&
        qualifiersIn(to).every((one) => origins.includes(one)),
    );
    if (!isPinned && !beside.some((one) => isKeyOf(column, one))) refuse(column);
  }
}

function refuse({ origin }: NodeColumn): never {
  throw notSupported(
    `system column "${origin}" cannot be compared or grouped in a statement for several datanodes`,
    origin === 'tableoid'
      ? 'A table has another OID on each datanode. Write tableoid::regclass.'
      : 'Rows of different datanodes can have the same value. Compare the distribution column too, or identify the rows by their primary key.',
  );
}

/** Gives the columns of a result the names that a list after its alias has for them. */
const renamed = (
  columns: readonly NodeColumn[],
  names: readonly Node[] | undefined,
): NodeColumn[] =>
  columns.map((one) =>
    names === undefined
      ? one
      : {
          ...one,
          key: null,
          name: one.isSystem
            ? one.name
            : one.at === undefined
              ? null
              : (nameOf(names[one.at]) ?? one.name),
        },
  );

/** Each shard of Citus is a table of its own, and so counts as a node. */
const hasSeveralNodes = ({ kind, distribution }: Relation): boolean =>
  kind === 'view' || ((distribution?.shards ?? distribution?.nodes)?.length ?? 0) > 1;

function mentions(text: string, scope: Scope, tree = parseStatement(text)): boolean {
  const used = [...usesIn(tree, scope.tables, scope.path).relations.values()];
  return (
    SYSTEM_COLUMN_NAME.test(text) ||
    used.some(({ definition }) => definition !== null && mentions(definition, scope))
  );
}

/**
 * @param isCopied whether the statement runs on copies of its tables and views
 * @returns the columns of its result that come from system columns
 * @throws ClientError if the statement could have another result than on one server
 */
export function checkSystemColumns(
  text: string,
  statement: Node,
  scope: Scope,
  isCopied = false,
): NodeColumn[] {
  if (!mentions(text, scope, statement)) return [];
  const { relations } = inspect(statement, scope);
  const place: Place = { own: [], outer: [], queries: new Map(), equal: [] };
  return new Tracer(relations, scope, isCopied).within([statement], place);
}

/** Follows system columns through a statement. Each method returns those on which a value depends. */
class Tracer {
  readonly #relations: Inspection['relations'];
  readonly #scope: Scope;
  readonly #isCopied: boolean;

  constructor(relations: Inspection['relations'], scope: Scope, isCopied: boolean) {
    this.#relations = relations;
    this.#scope = scope;
    this.#isCopied = isCopied;
  }

  within(tree: unknown, place: Place): NodeColumn[] {
    const found: NodeColumn[] = [];
    walk(tree, (kind, fields) => {
      found.push(
        ...(STATEMENT.test(kind)
          ? this.#statement(fields, place)
          : this.#expression(kind, fields, place)),
      );
      return false;
    });
    return found;
  }

  #expression(kind: string, fields: Fields, place: Place): NodeColumn[] {
    const node = { [kind]: fields } as unknown as Node;
    if (kind === 'ColumnRef') return columnsFor(node, place);
    const row = systemFieldOf(node)?.row;
    if (row !== undefined && !this.#isColumn(row) && columnsFor(node, place).length > 0)
      return columnsFor(node, place);
    const sides = sidesOf(kind, fields);
    if (sides !== null) this.#compare(sides, place);
    if (sides !== null && kind !== 'CaseExpr') return [];
    const {
      agg_distinct: isDistinct,
      args = [],
      funcname,
      agg_filter: filter,
    } = fields as FuncCall;
    this.#group(
      isDistinct ? args : ((fields['partitionClause'] as Node[] | undefined) ?? []),
      place,
    );
    this.#condition(filter, place);
    const found = this.within(fields, kind === 'BoolExpr' ? withConditions(node, place) : place);
    if ('TypeCast' in node && isTableName(node)) {
      // Only the row's own datanode knows the name.
      for (const one of found)
        if (one.isCopied || namesOf(node.TypeCast.arg!).length === 0) refuse(one);
      return [];
    }
    if (fields['subLinkType'] === 'EXISTS_SUBLINK') return [];
    if (kind === 'NullTest' || NEUTRAL.test(lastName(funcname)))
      return found.filter(({ isCombined }) => isCombined);
    const combines = operandsOf(node).filter((one) => !isSameEverywhere(one)).length > 1;
    return combines ? found.map((one) => ({ ...one, isCombined: true })) : found;
  }

  /** PostgreSQL prefers a column to the row of a table with the same name. */
  #isColumn(node: Node): boolean {
    return [...this.#relations.values()].some(({ columns }) =>
      columns.some(({ name }) => name === bareName(node)),
    );
  }

  #compare(sides: readonly [Node, Node], place: Place): void {
    const found = sides.map((side) => this.within([side], place));
    if (sides.flatMap(itemsOf).some((one) => isTableName(withoutCasts(one))))
      for (const one of found.flat()) if (one.isCopied) refuse(one);
    // Two columns that have not been copied meet only on one datanode. But the place of a replicated
    // row is also that of a distributed row on each of them.
    const places = found.flat().filter(({ origin }) => origin === 'ctid');
    const meetOnce =
      !found.flat().some(({ isCopied }) => isCopied) &&
      places.every((one) => one.isReplicated === places[0]!.isReplicated);
    const isHarmless = (one: Node): boolean =>
      isSameEverywhere(one) || (columnsFor(one, place).length > 0 && meetOnce);
    for (const i of [0, 1])
      if (found[i]!.some((one) => one.isCombined) || !itemsOf(sides[1 - i]!).every(isHarmless))
        requireKeys(found[i]!, itemsOf(sides[i]!), place, qualifiersIn(sides[1 - i]!));
  }

  #condition(node: Node | undefined, place: Place): void {
    requireKeys(this.within([node], place), [], place);
  }

  #group(keys: readonly Node[], place: Place): void {
    requireKeys(this.within(keys, place), keys.flatMap(itemsOf), place);
  }

  #statement(fields: Fields, around: Place): NodeColumn[] {
    const select = fields as SelectStmt;
    const {
      relation,
      returningClause,
      fromClause = fields['usingClause'] as Node[] | undefined,
    } = fields as UpdateStmt;
    const queries = new Map(around.queries);
    let place = withConditions(select.whereClause, { ...around, queries });
    for (const one of select.withClause?.ctes ?? []) {
      const { ctename, ctequery, aliascolnames } =
        'CommonTableExpr' in one ? one.CommonTableExpr : {};
      const columns = this.within([ctequery], { ...around, queries }).map((column) => ({
        ...column,
        isCopied: true,
      }));
      queries.set(ctename!, renamed(columns, aliascolnames));
    }
    if (select.larg !== undefined) {
      const columns = [select.larg, select.rarg].flatMap((one) =>
        this.#statement(one as Fields, place),
      );
      if (select.op !== 'SETOP_UNION' || !select.all)
        for (const one of columns) if (one.isSpread && one.key === null) refuse(one);
      return columns.map((one) => ({ ...one, name: null, key: null }));
    }
    // ON CONFLICT and RETURNING see only the rows that INSERT has found by their keys.
    const isInsert = 'override' in fields;
    this.within([fields['selectStmt']], place);
    const sources = [...(relation ? [{ RangeVar: relation }] : []), ...(fromClause ?? [])];
    if (sources.length > 0) place = { ...place, own: [], outer: [...place.own, ...place.outer] };
    for (const one of sources)
      place = { ...place, own: [...place.own, ...this.#source(one, place)] };
    this.#condition(select.whereClause, place);
    this.#condition(select.havingClause, place);
    this.within([select.sortClause, select.windowClause, relation && select.targetList], place);
    const targets = targetsOf(relation ? { targetList: returningClause?.exprs ?? [] } : select);
    const values = targets.map(({ val }) => val!);
    const meant = (node: Node): Node =>
      ('A_Const' in node
        ? values[(node.A_Const.ival?.ival ?? 0) - 1]
        : targets.find(({ name }) => name !== undefined && name === bareName(node))?.val) ?? node;
    const { groupClause = [], distinctClause = [] } = select;
    const unitsOf = (node: Node): Node[][] =>
      'GroupingSet' in node
        ? (node.GroupingSet.content ?? []).flatMap(unitsOf)
        : [itemsOf(node).map(meant)];
    const units = groupClause.flatMap(unitsOf);
    const inAllSets = groupClause.flatMap(itemsOf).map(meant);
    for (const unit of units) requireKeys(this.within(unit, place), [...unit, ...inAllSets], place);
    this.#group(
      distinctClause.flatMap((one) => (Object.keys(one).length === 0 ? values : meant(one))),
      place,
    );
    // The gtm merges the groups, and evaluates what depends on their keys.
    const merged = new Set(units.flat().flatMap((one) => columnsFor(one, place)));
    place = {
      ...place,
      own: place.own.map((one) => (merged.has(one) ? { ...one, isCopied: true } : one)),
    };
    const hasStar = values.some((one) => namesOf(one)[0] === '*');
    const results = targets.flatMap(({ name, val }, at) =>
      (isInsert ? columnsFor(val!, place) : this.within([val], place)).map((one) => {
        const key = targets.find((target) => isKeyOf(one, target.val!));
        return {
          ...one,
          name: name ?? (namesOf(val!).length > 0 ? one.name : null),
          key: key === undefined ? null : (key.name ?? one.key),
          isSystem: false,
          at: hasStar ? undefined : at,
        };
      }),
    );
    return [
      ...results,
      ...this.within(select.valuesLists, place).map((one) => ({ ...one, name: null, key: null })),
    ];
  }

  /** An item of FROM. */
  #source(node: Node, place: Place): NodeColumn[] {
    const { alias, relname } = Object.values(node)[0] as RangeVar;
    const named = (columns: readonly NodeColumn[]): NodeColumn[] =>
      renamed(columns, alias?.colnames).map((one) => ({
        ...one,
        alias: alias?.aliasname ?? relname ?? one.alias,
      }));
    if ('RangeTableSample' in node) return this.#source(node.RangeTableSample.relation!, place);
    if ('RangeVar' in node) return named(this.#relation(node.RangeVar, place));
    if ('RangeSubselect' in node) return named(this.within([node], place));
    if (!('JoinExpr' in node))
      return named(
        this.within([node], place).map((one) => ({
          ...one,
          name: null,
          key: null,
          isSystem: false,
        })),
      );
    const { larg, rarg, quals, usingClause = [], isNatural } = node.JoinExpr;
    const left = this.#source(larg!, place);
    const all = [...left, ...this.#source(rarg!, { ...place, own: [...place.own, ...left] })];
    const inner = withConditions(quals, { ...place, own: all });
    this.#condition(quals, inner);
    const computed = all.filter(({ isSystem }) => !isSystem);
    const common = usingClause.map((one) => ({ ColumnRef: { fields: [one] } }));
    this.#group(common, { ...inner, own: computed });
    if (isNatural) for (const one of computed) if (one.isSpread && one.key === null) refuse(one);
    return alias === undefined
      ? all.map((one) => ({ ...one, needsQualifier: one.isSystem }))
      : named(computed.map((one) => ({ ...one, at: undefined })));
  }

  #relation(node: RangeVar, { queries }: Place): readonly NodeColumn[] {
    const relation = this.#relations.get(node);
    if (relation === undefined) return queries.get(node.relname!) ?? [];
    const isSpread =
      hasSeveralNodes(relation) &&
      [...this.#relations.values()].some((one) => hasSeveralNodes(one) && !isReplicated(one));
    const { definition, distribution } = relation;
    const [key, isCopied] = [distribution?.column ?? null, this.#isCopied];
    return definition === null
      ? [...SYSTEM_COLUMNS].map((name) => ({
          origin: name,
          alias: '',
          name,
          key,
          isSystem: true,
          isSpread,
          isCopied,
          isReplicated: isReplicated(relation),
        }))
      : checkSystemColumns(definition, parseStatement(definition), this.#scope).map((one) => ({
          ...one,
          isCopied,
        }));
  }
}

function withConditions(condition: Node | undefined, place: Place): Place {
  const pairs = conjuncts(condition).flatMap((one) => {
    const sides = equalityOf(one);
    return sides === null ? [] : [sides, [sides[1], sides[0]] as const];
  });
  return { ...place, equal: [...place.equal, ...pairs] };
}
