/**
 * Keeps lost rows from returning to a stranger. If a parent row was deleted after the mistake, and a
 * new row has got its key, the foreign key alone would not notice.
 *
 * Nothing but the values tells such a row from one that was updated. So an undo keeps checksums of the
 * parents: one of the whole row, and one of each column whose values are unique or nearly all different,
 * such as a login or a time of creation. A row of today is the same one if any checksum still matches.
 * All rows need that proof if the WAL shows an insertion after a deletion (backup/mistakes/survey.ts).
 * The rows that the mistake has updated are then recognized by such columns, too.
 *
 * Otherwise only the rows that are written after the undo has begun need it, and only if they have a
 * value in a unique column. Values that merely differ, such as balances, change all the time.
 */
import type { UndoRecord } from '../../contract/undo.ts';
import type { FormerParent } from '../../model/mistake.ts';
import { quoteIdent } from '../quote.ts';
import { IS_COLUMN } from './recipes/recipe.ts';
import { oidArray, type Session, type Sides } from './session.ts';
import { openLeaves, shapeOf, type Shape } from './versions.ts';

const SAMPLE_ROWS = 10_000;
/** In fewer rows, any column can seem to have different values. */
const LEAST_SAMPLE = 10;
const DISTINCT_SHARE = 0.9;

/** The tables of the partition trees of these tables. */
const treesOf = (tables: string): string =>
  `(select one from unnest(${tables}) one union select relid from unnest(${tables}) one, pg_partition_tree(pg_partition_root(one)))`;

/** The tables to which these refer, and the `updated` ones. */
export const parentsOf = (
  primary: Session,
  tables: number[],
  updated: number[],
): Promise<{ oid: number; schema: string; table: string }[]> =>
  primary.rows(`select c.oid::int8, nspname as schema, relname as table from pg_class c join pg_namespace n on n.oid = relnamespace
    where c.oid = any(${oidArray(updated)}) or c.oid in (select confrelid from pg_constraint where contype = 'f' and conparentid = 0 and conrelid in ${treesOf(oidArray(tables))})`);

export const keyText = (values: readonly string[]): string => `ROW(${values.join(', ')})::text`;

const of = (row: string, labels: readonly string[]): string[] =>
  labels.map((label) => `${row}.${quoteIdent(label)}`);

/** @param groups of columns. A checksum depends on its place, which an empty group only keeps. */
export const checksumsOf = (row: string, groups: readonly (readonly string[])[]): string =>
  `ARRAY[${groups
    .map((labels, at) =>
      at > 0 && labels.length === 0
        ? 'NULL'
        : `hashtextextended(${at === 0 ? keyText(of(row, labels)) : `nullif(${keyText(of(row, labels))}, '()')`}, ${at})`,
    )
    .join(', ')}]`;

/** The numbers of the columns whose values are nearly all different, among at least `least` rows. */
export async function distinctColumns(
  copy: Session,
  { columns, leaves }: Shape,
  least: number,
): Promise<number[]> {
  if (leaves.length === 0 || columns.length === 0) return [];
  const rows = [...(await openLeaves(copy, leaves)).values()]
    .map(
      ({ name, columns: names }) =>
        `select ${names.map((one, at) => `nullif(${keyText([one])}, '()') as c${at}`).join(', ')} from only ${name}`,
    )
    .join(' union all ');
  const flags = columns.map(
    (_, at) =>
      `count(distinct c${at} collate "C") >= ${DISTINCT_SHARE} * greatest(count(*), ${least})`,
  );
  const [sample] = await copy.rows<{ flags: boolean[] }>(
    `select array[${flags.join(', ')}] as flags from (${rows} limit ${SAMPLE_ROWS}) sample`,
  );
  return columns.filter((_, at) => sample!.flags[at]).map(({ number }) => number);
}

export interface ParentRows extends Omit<UndoRecord['parents'][number], 'checksums'> {
  owner: string;
  /** Queries on the copy, for a key and its checksums. */
  queries: string[];
}

const labelsOf = (table: string, numbers: string): string =>
  `array(select attname from unnest(${numbers}) with ordinality k(number, place) join pg_attribute on (attrelid, attnum) = (${table}, number) order by place)`;

/**
 * To be called when the copy has today's names.
 * @param lost queries for the lost rows of `table`, and the columns that they have
 * @param parents by today's OID
 */
export async function parentRowsOf(
  { copy, primary }: Sides,
  table: number,
  lost: { queries: string[]; labels: string[] },
  parents: ReadonlyMap<number, FormerParent>,
): Promise<ParentRows[]> {
  if (parents.size === 0 || lost.queries.length === 0) return [];
  const keys = await primary.rows<{
    oid: number;
    owner: string;
    key: string[];
    own: string[];
    labels: string[];
    unique: string[];
  }>(`
    select distinct confrelid::int8 as oid, pg_get_userbyid(relowner) as owner, ${labelsOf('confrelid', 'confkey')} as key, ${labelsOf('conrelid', 'conkey')} as own,
      array(select attname from pg_attribute where attrelid = confrelid and ${IS_COLUMN}) as labels,
      array(select attname from pg_index join pg_attribute on (attrelid, attnum) = (indrelid, indkey[0])
        where indrelid = confrelid and indisunique and indisvalid and indnkeyatts = 1 and indpred is null) as "unique"
    from pg_constraint join pg_class root on root.oid = coalesce(pg_partition_root(confrelid), confrelid)
    where contype = 'f' and conparentid = 0 and conrelid in ${treesOf(oidArray([table]))} and confrelid = any(${oidArray([...parents.keys()])})`);
  const found: ParentRows[] = [];
  for (const { oid, owner, key, own, labels, unique } of keys) {
    const { oid: former, since } = parents.get(oid)!;
    const shape = (await shapeOf(copy, former))!;
    const { columns, leaves } = shape;
    const common = columns.map(({ label }) => label).filter((label) => labels.includes(label));
    const others = common.filter((label) => !key.includes(label));
    const telling = since === null ? others : others.filter((label) => unique.includes(label));
    if (telling.length === 0 || leaves.length === 0) continue;
    if (!key.every((one) => common.includes(one)) || !own.every((one) => lost.labels.includes(one)))
      continue;
    const rows = [...(await openLeaves(copy, leaves)).values()]
      .map(({ name }) => `select ${of('t', common).join(', ')} from only ${name} t`)
      .join(' union all ');
    const distinct = await distinctColumns(copy, shape, LEAST_SAMPLE);
    const identifying = columns.filter(
      ({ number, label }) =>
        (distinct.includes(number) || unique.includes(label)) && others.includes(label),
    );
    const groups = [others, ...identifying.map(({ label }) => [label])];
    const referred = lost.queries
      .map((query) => `select ${keyText(of('b', own))} from ${query} b`)
      .join(' union all ');
    const tells = since === null ? '' : ` and num_nonnulls(${of('t', telling).join(', ')}) > 0`;
    const query = `(select ${keyText(of('t', key))}, ${checksumsOf('t', groups)} from (${rows}) t where ${keyText(of('t', key))} in (${referred})${tells})`;
    found.push({ oid, owner, key, groups, queries: [query], ...(since !== null && { since }) });
  }
  return found;
}
