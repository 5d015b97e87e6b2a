/**
 * Writes the statements that skip the rows of a plan that would violate a constraint. A skipped row
 * stays as it is, which can make others violate one, so they are repeated until nothing changes. Pure.
 *
 * Each statement reads one table, and is run by its owner. Keys pass from one owner to the other
 * through a temporary table, so that no role runs the code of another.
 */
import { quoteIdent, quoteLiteral } from '../../quote.ts';
import { checksumsOf, keyText } from '../parents.ts';
import type { Constraint, End, ForeignKey, Index, Table } from './catalog.ts';
import { columnOf, storedColumns, targetAt, type Merge, type Target } from './model.ts';
import { isIn, isPlanOf, REPLACED, vacates, writes } from './plan.ts';

/** The condition on a plan's row for belonging to a partition, by the partition's OID. */
export type Bounds = ReadonlyMap<number, string>;

export interface Statement {
  table: Table;
  sql: string;
  /** Whether it computes checksums, which were taken in that zone on the copy. */
  isInGmt?: boolean;
}

const ACTIVE = 'NOT p.pgorbit_skipped';

const skip = ({ plan }: Target, reason: string, condition: string): string =>
  `UPDATE pg_temp.${plan} p SET pgorbit_skipped = true, pgorbit_conflict = ${reason} WHERE ${ACTIVE} AND ${condition}`;

const within = (bounds: Bounds, relation: number): string => `(${bounds.get(relation) ?? 'true'})`;

/** A count can't foresee a constraint on a column whose type the merge will change. */
export const isForeseeable = (
  table: Table | Target,
  { columns }: Pick<Constraint, 'columns'>,
): boolean => columns.every((name) => !('pending' in columnOf(table, name)));

/** NOT NULL, CHECK, and MATCH FULL. */
export function checkRows(merge: Merge, target: Target, bounds: Bounds): Statement[] {
  const checks = [
    ...storedColumns(target)
      .filter(({ isNotNull }) => isNotNull)
      .map(({ name }) => ({
        name: `NOT NULL of ${name}`,
        relation: target.oid,
        condition: `num_nulls(${name}) = 0`,
      })),
    ...target.checks.filter((one) => isForeseeable(target, one)),
    ...merge.foreignKeys
      .filter(({ child, isMatchFull }) => isMatchFull && child.table === target.oid)
      .map(({ name, child: { relation, columns } }) => ({
        name,
        relation,
        condition: `num_nulls(${columns.join(', ')}) IN (0, ${columns.length})`,
      })),
  ];
  if (checks.length === 0) return [];
  const branches = checks.map(
    ({ name, relation, condition }) =>
      `WHEN ${within(bounds, relation)} AND NOT (${condition}) THEN ${quoteLiteral(`it would violate ${name}`)}`,
  );
  const reason = `CASE WHEN p.pgorbit_action IN ('insert', 'update') THEN CASE ${branches.join(' ')} END END`;
  return [{ table: target, sql: skip(target, reason, `${reason} IS NOT NULL`) }];
}

/** A condition on the table's row `t`: the plan leaves its values in these columns. */
export const stays = (target: Target | undefined, columns: readonly string[]): string =>
  target === undefined
    ? 'true'
    : `NOT EXISTS (SELECT FROM pg_temp.${target.plan} q WHERE ${isPlanOf('q')} AND NOT q.pgorbit_skipped AND ${vacates(target, columns, 'q')})`;

export function checkIndex(target: Target, index: Index, bounds: Bounds): Statement[] {
  const { parts, predicate, columns, relation, hasEqualNulls } = index;
  const list = parts
    .map(
      ({ value, cast, collation }, at) =>
        `(${value})${cast ? `::${cast}` : ''}${collation ? ` COLLATE ${collation}` : ''} AS k${at}`,
    )
    .join(', ');
  const keys = parts.map((_, at) => `k${at}`).join(', ');
  // OFFSET keeps the expressions from the rows that have no values.
  const coming = `(SELECT pgorbit_at, ${list} FROM (SELECT p.ctid AS pgorbit_at, p.* FROM pg_temp.${target.plan} p
    WHERE ${ACTIVE} AND ${writes(target, columns)} OFFSET 0) p WHERE ${within(bounds, relation)} AND (${predicate ?? 'true'}))`;
  const staying = `(SELECT ${list} FROM ${target.from} t WHERE ${isIn(target, relation)} AND (${predicate ?? 'true'}) AND ${stays(target, columns)})`;
  const clash = parts
    .map(({ operator }, at) =>
      hasEqualNulls ? `ARRAY[a.k${at}] = ARRAY[b.k${at}]` : `a.k${at} ${operator} b.k${at}`,
    )
    .join(' AND ');
  const reason = quoteLiteral(`another row has its values in ${index.name}`);
  const taken = `SELECT pgorbit_at FROM ${coming} a WHERE EXISTS (SELECT FROM ${staying} b WHERE ${clash})`;
  const twice = `SELECT pgorbit_at FROM (SELECT pgorbit_at, count(*) OVER (PARTITION BY ${keys}) AS copies FROM ${coming} a
    WHERE ${hasEqualNulls ? 'true' : `num_nulls(${keys}) = 0`}) counted WHERE copies > 1`;
  return (index.isExclusion ? [taken] : [taken, twice]).map((query) => ({
    table: target,
    sql: skip(target, reason, `p.ctid IN (${query})`),
  }));
}

/** The values of a foreign key in a row, with the types of the parent's columns. */
export function keyIn(merge: Merge, { parent }: ForeignKey, row: string, end: End): string[] {
  const typeOf = ({ table, columns }: End, at: number) =>
    columnOf(merge.tables.get(table)!, columns[at]!).type;
  return end.columns.map((name, at) => {
    const wanted = typeOf(parent, at);
    return typeOf(end, at).declared === wanted.base
      ? `${row}.${name}`
      : `${row}.${name}::${wanted.cast}`;
  });
}

export function isEqual(merge: Merge, key: ForeignKey, a: string[], b: string[]): string {
  const table = merge.tables.get(key.parent.table)!;
  return key.operators
    .map(({ own }, at) => {
      const { collation } = columnOf(table, key.parent.columns[at]!);
      return `${a[at]}${collation ? ` COLLATE ${collation}` : ''} ${own} ${b[at]}`;
    })
    .join(' AND ');
}

/** Whether the child's row `t` has the parent's values `a`. Where it can, it uses the child's index. */
function refersTo(merge: Merge, key: ForeignKey, a: string[]): string {
  const child = merge.tables.get(key.child.table)!;
  const cast = keyIn(merge, key, 't', key.child);
  const own = key.child.columns.map((name) => `t.${name}::${columnOf(child, name).type.cast}`);
  const operators = key.operators.map((one) => ({ ...one, own: one.across ?? one.own }));
  const values = key.operators.map(({ across }, at) => (across === null ? cast : own)[at]!);
  return isEqual(merge, { ...key, operators }, a, values);
}

/** Conditions on the parent's row `t`: it has the key of a former parent, but is another row. */
export function strangersOf(merge: Merge, { child, parent }: ForeignKey): string[] {
  const { columns } = merge.tables.get(parent.table)!;
  const labels = parent.columns.map((name) => columnOf({ columns }, name).label);
  const exists = (label: string): boolean => columns.some((one) => one.label === label);
  return (targetAt(merge, child)?.deltas ?? [])
    .flatMap(({ parents }) => parents)
    .filter(({ oid, key }) => oid === parent.relation && key.join('\0') === labels.join('\0'))
    .map(({ key, groups, from, since }) => {
      const present = groups.map((group) => (group.every(exists) ? group : []));
      const text = keyText(key.map((label) => `t.${quoteIdent(label)}`));
      const isNew = since === undefined ? '' : ` AND age(t.xmin) <= age('${since}'::xid)`;
      return `EXISTS (SELECT FROM ${from} b WHERE b.key = ${text}${isNew} AND NOT b.checksums && ${checksumsOf('t', present)})`;
    });
}

/** The table through which the keys pass. */
export function exchangeOf(merge: Merge, key: ForeignKey): { name: string; columns: string } {
  const parent = merge.tables.get(key.parent.table)!;
  return {
    name: `pg_temp.pgorbit_keys_${merge.foreignKeys.indexOf(key)}`,
    columns:
      key.parent.columns
        .map((name, at) => `k${at} ${columnOf(parent, name).type.cast}`)
        .join(', ') + ', kept bool',
  };
}

/** The first fills the exchange, the second removes the keys that are in order, and the third skips. */
export type Exchange = [fill: Statement, sift: Statement, skip: Statement];

const exchanged = ({ operators }: ForeignKey): string[] => operators.map((_, at) => `x.k${at}`);

/** Skips the children whose parents are missing, are skipped themselves, or are strangers. */
export function checkParents(merge: Merge, key: ForeignKey, bounds: Bounds): Exchange {
  const [child, table, plan] = [
    targetAt(merge, key.child)!,
    merge.tables.get(key.parent.table)!,
    targetAt(merge, key.parent),
  ];
  const { name } = exchangeOf(merge, key);
  const [x, wanted] = [exchanged(key), keyIn(merge, key, 'p', key.child)];
  // Where a parent may have been replaced, a child can keep its key and yet belong to the former one.
  const isWritten = plan?.deltas.some(({ replacing }) => replacing?.hasDeleted)
    ? `p.pgorbit_action IN ('insert', 'update')`
    : writes(child, [...key.child.columns, REPLACED]);
  const isComing = `${isWritten} AND ${within(bounds, key.child.relation)}`;
  const listOf = (row: string): string =>
    keyIn(merge, key, row, key.parent)
      .map((value, at) => `${value} AS k${at}`)
      .join(', ');
  const planned = (state: string): string =>
    `SELECT ${listOf('p')} FROM pg_temp.${plan!.plan} p WHERE ${state} AND ${writes(plan!, [...key.parent.columns, REPLACED])} AND ${within(bounds, key.parent.relation)}`;
  const has = (rows: string): string =>
    `EXISTS (SELECT FROM (${rows}) found WHERE ${isEqual(
      merge,
      key,
      x,
      x.map((one) => one.replace('x', 'found')),
    )})`;
  const conditions = [
    isIn(table, key.parent.relation),
    stays(plan, key.parent.columns),
    ...strangersOf(merge, key).map((one) => `NOT ${one}`),
  ];
  const staying = `SELECT ${listOf('t')} FROM ${table.from} t WHERE ${conditions.join(' AND ')}`;
  const isThere = plan
    ? `${has(`${staying} UNION ALL ${planned(ACTIVE)}`)} AND NOT ${has(planned('p.pgorbit_skipped'))}`
    : has(staying);
  const reason = `the row of ${table.name} to which it refers is missing, or is another one now`;
  return [
    {
      table: child,
      sql: `INSERT INTO ${name} SELECT DISTINCT ${wanted.join(', ')} FROM pg_temp.${child.plan} p WHERE ${ACTIVE} AND ${isComing} AND num_nulls(${wanted.join(', ')}) = 0`,
    },
    { table, sql: `DELETE FROM ${name} x WHERE ${isThere}`, isInGmt: true },
    {
      table: child,
      sql: skip(
        child,
        quoteLiteral(reason),
        `${isComing} AND EXISTS (SELECT FROM ${name} x WHERE ${isEqual(merge, key, x, wanted)})`,
      ),
    },
  ];
}

/** FROM and WHERE for the parent's rows `t` whose keys the plan's rows `p` take away. */
export const leavingParents = (
  parent: Target,
  { parent: { columns, relation } }: ForeignKey,
): string =>
  `${parent.from} t JOIN pg_temp.${parent.plan} p ON ${isPlanOf()} WHERE ${ACTIVE} AND ${vacates(parent, [...columns, REPLACED])} AND ${isIn(parent, relation)}`;

/** Whether the key of such a row stays, for another row. */
export const keepsKey = (parent: Target, key: ForeignKey): string =>
  `NOT ${vacates(parent, key.parent.columns)}`;

/**
 * A query for the children `t` that would stay with a leaving parent `x`. If its key stays, those that
 * are older than the mistakes belong to the row that returns.
 */
export function stayingChildren(merge: Merge, key: ForeignKey): string {
  const child = merge.tables.get(key.child.table)!;
  const { xid } = targetAt(merge, key.parent)!.deltas.at(-1)!.recorded.mistake;
  return `SELECT FROM ${child.from} t WHERE ${refersTo(merge, key, exchanged(key))} AND ${isIn(child, key.child.relation)}
    AND (NOT x.kept OR age(t.xmin) < age('${xid}'::xid)) AND ${stays(targetAt(merge, key.child), [...key.child.columns, REPLACED])}`;
}

/** Skips the parents that would go, or change their keys, while children refer to them. */
export function checkChildren(merge: Merge, key: ForeignKey): Exchange {
  const [parent, child] = [targetAt(merge, key.parent)!, merge.tables.get(key.child.table)!];
  const { name } = exchangeOf(merge, key);
  const [x, values, leaving] = [
    exchanged(key),
    keyIn(merge, key, 't', key.parent),
    leavingParents(parent, key),
  ];
  return [
    {
      table: parent,
      sql: `INSERT INTO ${name} SELECT ${values.join(', ')}, ${keepsKey(parent, key)} FROM ${leaving}`,
    },
    {
      table: child,
      sql: `DELETE FROM ${name} x WHERE NOT EXISTS (${stayingChildren(merge, key)})`,
    },
    {
      table: parent,
      sql: skip(
        parent,
        quoteLiteral(`rows of ${child.name} refer to it`),
        `p.ctid IN (SELECT p.ctid FROM ${leaving} AND EXISTS (SELECT FROM ${name} x WHERE ${isEqual(merge, key, x, values)}))`,
      ),
    },
  ];
}
