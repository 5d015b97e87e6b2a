/** Turns the rows that the first copy of a replicated table has changed into statements for the others. */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { APPLY } from '../catalog/copies.sql.ts';
import { fullName, isIdentity, type Column, type Relation } from '../catalog/tables.ts';

type Value = string | null;

export interface RowChange {
  /** `CASCADE` is an update by a foreign key, which the other copies make themselves. */
  operation: string;
  /** The table that stores the row, which may be a partition or a child. */
  table: Relation;
  /** A value for each column of that table. */
  before: readonly Value[];
  after: readonly Value[];
}

/** It returns the number of rows that it has changed, in its command tag or as its only row. */
export interface Applying {
  text: string;
  parameters: Value[];
  rows: number;
}

/** Reads the text of a row ("Composite Type Input and Output Syntax" in PostgreSQL's manual). */
export function fieldsOf(row: string): Value[] {
  const fields: Value[] = [];
  for (let at = 1, end = at; at < row.length; at = end + 1) {
    if (row[at] === '"') {
      for (end = row.indexOf('"', at + 1); row[end + 1] === '"';) end = row.indexOf('"', end + 2);
      fields.push(row.slice(at + 1, end).replaceAll(/(["\\])\1/g, '$1'));
      end += 1;
    } else {
      end = row.indexOf(',', at);
      if (end < 0) end = row.length - 1;
      fields.push(end === at ? null : row.slice(at, end));
    }
  }
  return fields;
}

/** Returns the text of an array of the type text[]. */
export const arrayOf = (values: readonly (Value | undefined)[]): string =>
  `{${values.map((one) => (one == null ? 'NULL' : `"${one.replace(/["\\]/g, '\\$&')}"`)).join(',')}}`;

/**
 * An update that moves a row to another partition is reported as a deletion and an insertion, on which
 * foreign keys would act differently. This makes all of them updates of the partitioned table.
 */
export function withMoves(target: Relation, changes: readonly RowChange[]): RowChange[] {
  const inOrder = ({ columns }: Relation, values: readonly Value[]): Value[] =>
    target.columns.map(({ name }) => values[columns.findIndex((one) => one.name === name)] ?? null);
  const isMove = (at: number): boolean =>
    changes[at]?.operation === 'DELETE' && changes[at + 1]?.operation === 'INSERT';
  if (!changes.some((_, at) => isMove(at))) return [...changes];
  return changes.flatMap((one, at) => {
    if (isMove(at - 1)) return [];
    if (!isMove(at) && one.operation !== 'UPDATE') return one;
    const { table, after } = isMove(at) ? changes[at + 1]! : one;
    return {
      operation: 'UPDATE',
      table: target,
      before: inOrder(one.table, one.before),
      after: inOrder(table, after),
    };
  });
}

/** Returns the table that the statement for a change names. Privileges are often granted only on a parent. */
export const namedFor = (target: Relation, { operation, table }: RowChange): Relation =>
  target.isPartitioned &&
  operation !== 'CASCADE' &&
  (operation === 'INSERT' || target.primaryKey.length > 0)
    ? target
    : table;

/** The views through which tables are written, if the role lacks the rights (stand-ins.sql.ts). */
export type StandIns = ReadonlyMap<Relation, string>;
const NO_STAND_INS: StandIns = new Map();

/** Deletions free the values of unique columns that updates and insertions may need. */
const ORDER = ['DELETE', 'UPDATE', 'INSERT'];

/**
 * The changes of the statement itself become one statement, at whose end the foreign keys are checked.
 * A second one overwrites what triggers and defaults have computed for the actions of foreign keys.
 * @param target the table that the client's statement names
 */
export function statementsFor(
  target: Relation,
  changes: readonly RowChange[],
  standIns = NO_STAND_INS,
): Applying[] {
  return [ORDER, ['CASCADE']].flatMap((operations) => {
    const parameters: Value[] = [];
    const parts = operations.flatMap((operation) => {
      const alike = changes.filter((one) => one.operation === operation);
      const groups = Map.groupBy(alike, ({ table }) => table);
      return [...groups.values()].flatMap(
        (group) => statementFor(target, group, standIns, (one) => `$${parameters.push(one)}`) ?? [],
      );
    });
    if (parts.length === 0) return [];
    const text =
      parts.length === 1
        ? parts[0]!.text
        : `with ${parts.map((one, i) => `c${i} as (${one.text} returning 1)`).join(', ')}
          select ${parts.map((_, i) => `(select pg_catalog.count(*) from c${i})`).join(' + ')}`;
    const rows = parts.reduce((sum, one) => sum + one.rows, 0);
    return [{ text: `${APPLY} ${text}`, parameters, rows }];
  });
}

const constant = (value: Value): string => (value === null ? 'null' : quoteLiteral(value));

/** Returns a statement without parameters for one row, or null if the copies need no change. */
export const statementForRow = (target: Relation, change: RowChange): string | null =>
  statementFor(target, [change], NO_STAND_INS, constant)?.text ?? null;

const EQUALS = 'operator(pg_catalog.=)';

interface Field extends Column {
  at: number;
}

/**
 * Returns null if the copies need no change.
 * @param pass returns the parameter or constant for a value
 */
function statementFor(
  target: Relation,
  all: readonly RowChange[],
  standIns: StandIns,
  pass: (value: Value) => string,
): { text: string; rows: number } | null {
  const { operation, table } = all[0]!;
  const fields = table.columns.map((one, at): Field => ({ ...one, at }));
  const writable = fields.filter(({ generated }) => !generated);
  const named = namedFor(target, all[0]!);
  const standIn = standIns.get(named);
  const name = standIn ?? fullName(named);
  const key = fields.filter((one) => named.primaryKey.includes(one.name));
  // No operator of the client's search path may see the rows of a stand-in.
  const equals = standIn === undefined ? '=' : EQUALS;
  const canCompare = standIn === undefined || !key.some(({ hasUserType }) => hasUserType);
  let changes = all;
  let written = writable.filter(({ at }) => all.some((one) => one.before[at] !== one.after[at]));
  if (operation === 'INSERT')
    written = writable.filter(
      (one) => one.default !== null || all.some(({ after }) => after[one.at] !== null),
    );
  else if (operation === 'CASCADE') {
    if (!isComputed(table, written)) return null;
    const latest = new Map(all.map((one) => [arrayOf(key.map(({ at }) => one.after[at])), one]));
    changes = [...latest.values()].map((one) => ({ ...one, before: one.after }));
    written = writable.filter((one) => !key.includes(one) && !isIdentity(one));
  } else if (operation === 'DELETE') written = [];
  if (written.length === 0 && operation !== 'DELETE' && operation !== 'INSERT') return null;

  const identity = operation === 'INSERT' ? [] : key.length > 0 ? key : writable;
  const columns = [
    ...identity.map((field) => ({ field, values: changes.map((one) => one.before[field.at]!) })),
    ...written.map((field) => ({ field, values: changes.map((one) => one.after[field.at]!) })),
  ];
  const hasKey = (key.length > 0 && canCompare) || operation === 'INSERT';
  // A statement without a join is planned several times faster.
  const isSingle = changes.length === 1 && hasKey && columns.length > 0;
  const given = columns.map(({ values }) => pass(isSingle ? values[0]! : arrayOf(values)));
  const values = isSingle ? given : columns.map(({ field }, i) => `c.v${i}::${field.baseType}`);
  const [old, fresh] = [values.slice(0, identity.length), values.slice(identity.length)];
  let source =
    columns.length === 0
      ? `pg_catalog.generate_series(1, ${changes.length}) as c`
      : `rows from (${given.map((one) => `pg_catalog.unnest(${one}::pg_catalog.text[])`).join(', ')})
        as c(${given.map((_, i) => `v${i}`).join(', ')})`;
  const rows = changes.length;
  if (operation === 'INSERT') {
    const list = written.map((one) => quoteIdent(one.name)).join(', ');
    const select = isSingle
      ? `values (${fresh.join(', ')})`
      : `select ${fresh.join(', ')} from ${source}`;
    return {
      text: `insert into ${name} ${list && `(${list}) overriding system value`} ${select}`,
      rows,
    };
  }
  const own = identity.map((one) => `t.${quoteIdent(one.name)}`);
  let condition = own.map((one, i) => `${one} ${equals} ${old[i]}`).join(' and ');
  const relation = `${named.isPartitioned ? '' : 'only '}${name} as t`;
  if (!hasKey)
    [source, condition] = [
      matched(relation, own, source, old),
      `t.tableoid ${EQUALS} c.part and t.ctid ${EQUALS} c.place`,
    ];
  if (operation === 'DELETE')
    return {
      text: `delete from ${relation} ${isSingle ? '' : `using ${source}`} where ${condition}`,
      rows,
    };
  const list = written.map((one, i) => `${quoteIdent(one.name)} = ${fresh[i]}`).join(', ');
  return {
    text: `update ${relation} set ${list} ${isSingle ? '' : `from ${source}`} where ${condition}`,
    rows,
  };
}

/** Whether the action of a foreign key may store other values in each copy. */
const isComputed = ({ computesRows }: Relation, changed: readonly Column[]): boolean =>
  computesRows || changed.some((one) => /\(|time|date/.test(one.default ?? '') && !isIdentity(one));

/** Without a primary key, each reported row gets another of the stored rows that have the same text. */
function matched(relation: string, own: string[], source: string, old: string[]): string {
  const image = (list: string[]): string =>
    `row(${list.join(', ')})::pg_catalog.text collate pg_catalog."C"`;
  const numbered = (list: string[]): string =>
    `${image(list)} as image, pg_catalog.row_number() over (partition by ${image(list)}) as n`;
  return `(with wanted as (select c.*, ${numbered(old)} from ${source})
    select wanted.*, part, place from wanted join (select t.tableoid as part, t.ctid as place, ${numbered(own)} from ${relation}
      where ${image(own)} ${EQUALS} any (select image from wanted)) as stored
      on wanted.image ${EQUALS} stored.image and wanted.n ${EQUALS} stored.n) as c`;
}
