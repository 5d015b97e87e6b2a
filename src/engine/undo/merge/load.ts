/** Joins the records of an undo with today's catalogs. Nothing in a record reaches SQL unchecked. */
import type { TableVersion } from '../../../contract/undo.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { quoteIdent, quoteLiteral } from '../../quote.ts';
import { matchColumns } from '../compare.ts';
import { keyText } from '../parents.ts';
import { IS_COLUMN } from '../recipes/recipe.ts';
import type { Recorded } from '../records.ts';
import { jsonOf, type Session } from '../session.ts';
import { listOf } from '../versions.ts';
import { readForeignKeys, readTables, rootOf, typeOf, type Table, type Type } from './catalog.ts';
import {
  columnOf,
  mayAbandon,
  mayOrphan,
  type Delta,
  type Merge,
  type Rows,
  type Target,
  type TargetColumn,
} from './model.ts';
import { readPrivateTables, sourcesOf, type PrivateTables } from './private.ts';
import { keyOf } from './key.ts';

/** A record, and what its names mean today. */
interface Resolved extends PrivateTables {
  recorded: Recorded;
  /** Null if no relation has the OID or the name. */
  present: { oid: number; root: number; columns: { number: number; label: string }[] } | null;
  /** The types of the columns before and after the mistake, where they still exist. */
  types: Record<'before' | 'after', (Type | null)[]>;
}

const typesOf = (version: TableVersion | null): string => `array(
  select case when to_regtype(type) is not null then ${typeOf('to_regtype(type)', 'modifier')} end
  from rows from (json_to_recordset(${jsonOf(version?.columns ?? [])}) as (type text, modifier int)) with ordinality order by ordinality)`;

async function resolve(primary: Session, recorded: Recorded): Promise<Resolved> {
  const { table, before, after } = recorded.record;
  const [found] = await primary.rows<Pick<Resolved, 'present'> & Resolved['types']>(`
    select (select json_build_object('oid', c.oid::int8, 'root', ${rootOf('c.oid')}::int8,
        'columns', ${listOf(`select attnum as number, attname as label from pg_attribute where attrelid = c.oid and ${IS_COLUMN}`)})
        from pg_class c where oid in (${table.oid}, to_regclass(${quoteLiteral(table.name)})) order by oid <> ${table.oid} limit 1) as present,
      ${typesOf(before)} as before, ${typesOf(after)} as after`);
  return { ...found!, ...(await readPrivateTables(primary, recorded)), recorded, types: found! };
}

type Convert = (value: string, from: Type, to: Type) => string;

/** Where PostgreSQL has no cast, a value passes through its text. */
async function readCasts(primary: Session): Promise<Convert> {
  const casts = new Set(await primary.run("select castsource || ' ' || casttarget from pg_cast"));
  return (value, from, to) => {
    if (from.declared === to.base) return value;
    const isDirect = from.id === to.id || from.base === 'text' || casts.has(`${from.id} ${to.id}`);
    return `${value}${isDirect ? '' : '::text'}::${to.cast}`;
  };
}

const TEXT: Type = { id: 25, declaredId: 25, declared: 'text', base: 'text', cast: 'text' };

/** Today's label of each column of a version. */
const labelsIn = ({ present }: Resolved, version: TableVersion): (string | undefined)[] =>
  matchColumns(version, present!.oid, present!.columns).map((one) => one?.label);

/** FROM and WHERE for the rows whose value in a column is not the one that the mistake has left. */
function writtenSince(
  target: Target,
  one: Resolved,
  after: TableVersion,
  column: TargetColumn,
): string {
  const { written } = one.recorded.record;
  const labels = labelsIn(one, after);
  const formerOf = (name: string): string | undefined =>
    after.columns[labels.indexOf(columnOf(target, name).label)]?.label;
  const key =
    target.indexes.find(({ isKey, columns }) => isKey && columns.every(formerOf))?.columns ?? [];
  const names = [...key, column.name];
  const rows = `${target.from} t WHERE num_nulls(t.${column.name}) = 0`;
  if (written === null || formerOf(column.name) === undefined) return rows;
  const former = keyText(names.map((name) => `b.${quoteIdent(formerOf(name)!)}`));
  return `${rows} AND NOT EXISTS (SELECT FROM ${one.tables.get(written)!.name} b WHERE ${former} = ${keyText(names.map((name) => `t.${name}`))})`;
}

/**
 * Whether the mistake has left values that are no casts of the former ones, as after USING price * 100,
 * or none that would tell. The rows are paired by the key, or else by their other columns.
 * @param sides the column's label and type before the mistake, and after it
 */
function mayBeConverted(
  target: Target,
  one: Resolved,
  convert: Convert,
  ...sides: [label: string, type: Type][]
): string {
  const { before, after, lost, written } = one.recorded.record;
  // Some rows have stayed in their places, whereas a conversion rewrites all.
  if (written === null && lost !== null && lost !== one.recorded.label) return 'false';
  const tables = [lost, written].map((label) => one.tables.get(label ?? ''));
  const storedType = (at: number, label: string | undefined): Type | undefined =>
    tables[at]?.columns.find((column) => column.label === label)?.type;
  if (sides.some(([label], at) => storedType(at, label) === undefined)) return 'true';
  const today = labelsIn(one, after!);
  const others = after!.columns.flatMap(({ number, label }, at) => {
    const former = before.columns.find((column) => column.number === number)?.label;
    const [from, to] = [storedType(0, former), storedType(1, label)];
    if (!from || !to || label === sides[1]![0]) return [];
    const cast = `${convert(`b.${quoteIdent(former!)}`, from, to)}::${to.base}`;
    return { label: today[at], values: [cast, `b.${quoteIdent(label)}`] };
  });
  const key = target.indexes.find(({ isKey }) => isKey)?.columns ?? [];
  const ofKey = others.filter(({ label }) =>
    key.some((name) => columnOf(target, name).label === label),
  );
  const pairing = ofKey.length > 0 && ofKey.length === key.length ? ofKey : others;
  const changed = sides[1]![1];
  const [former, later] = sides.map(([label, type], at) => {
    const name = `b.${quoteIdent(label)}`;
    const own = `${convert(name, storedType(at, label)!, type)}::${type.base}`;
    const value = at === 0 ? `${convert(own, type, changed)}::${changed.base}` : own;
    const row = keyText([value, ...pairing.map(({ values }) => values[at]!)]);
    return `SELECT ${row} COLLATE "C" FROM ${tables[at]!.name} b WHERE num_nulls(${name}) = 0`;
  });
  return `NOT EXISTS (${later}) OR EXISTS (${later} EXCEPT ALL ${former})`;
}

/** Gives `target` the columns that a mistake has dropped, and the types that it has changed. Pure. */
function redefine(target: Target, one: Resolved, convert: Convert): void {
  const { before, after } = one.recorded.record;
  if (after?.oid !== before.oid) return;
  const labels = labelsIn(one, before);
  for (const [at, { number, label }] of before.columns.entries()) {
    const former = one.types.before[at];
    const numbered = after.columns.findIndex((column) => column.number === number);
    // A column that was dropped and added again has a new number.
    const later =
      numbered === -1 ? after.columns.findIndex((column) => column.label === label) : numbered;
    const column = target.columns.find((today) => today.label === (labels[at] ?? label));
    if (numbered === -1 && column === undefined) {
      const [name, type] = [quoteIdent(label), former ?? TEXT];
      target.definitions.push({
        statement: `ALTER TABLE ${target.name} ADD COLUMN ${name} ${type.base}`,
        type: type.id,
      });
      const plain = {
        collation: null,
        generated: null,
        missing: null,
        default: null,
        sequences: [],
      };
      const pending = `NULL::${type.base}`;
      target.columns.push({
        ...plain,
        name,
        label,
        type,
        pending,
        isAlwaysIdentity: false,
        isNotNull: false,
      });
    }
    const changed = one.types.after[later];
    if (!former || !changed || !column || column.generated !== null) continue;
    if (former.declared === changed.declared || column.type.declared !== changed.declared) continue;
    const back = convert(column.name, changed, former);
    const forth = convert(`${back}::${former.base}`, former, changed);
    target.definitions.push({
      statement: `ALTER TABLE ${target.name} ALTER COLUMN ${column.name} TYPE ${former.declared} USING ${back}`,
      type: former.declaredId,
      recast: {
        column: `${target.name}.${column.name}`,
        rows: writtenSince(target, one, after, column),
        isLossy: `ROW(${forth})::text <> ROW(${column.name})::text`,
        mayBeConverted: mayBeConverted(
          target,
          one,
          convert,
          [label, former],
          [after.columns[later]!.label, changed],
        ),
      },
    });
    const pending = convert(column.pending ?? `t.${column.name}`, changed, former);
    Object.assign(column, { type: former, pending, missing: null, collation: null });
  }
}

function deltaOf(target: Target, one: Resolved, convert: Convert): Delta {
  const { recorded, tables, conflicts } = one;
  const { before, after, lost, written, parents, identifying } = recorded.record;
  const rowsOf = (label: string | null, version: TableVersion | null): Rows | null => {
    if (label === null || version === null) return null;
    const table = tables.get(label)!;
    const labels = labelsIn(one, version);
    const values = new Map<string, string>();
    for (const [at, former] of version.columns.entries()) {
      const stored = table.columns.find((column) => column.label === former.label);
      const isMeant = (today: TargetColumn): boolean =>
        labels[at] === undefined
          ? today.label === former.label &&
            !one.present!.columns.some((column) => column.label === today.label)
          : today.label === labels[at];
      const column = target.columns.find(isMeant);
      if (stored && column && column.generated === null)
        values.set(column.name, convert(`b.${quoteIdent(former.label)}`, stored.type, column.type));
    }
    return { from: table.name, values, among: conflicts?.name ?? null };
  };
  const left = rowsOf(written, after);
  const namesOf = (version: TableVersion | null, numbers: number[]): string[] => {
    const labels =
      version &&
      labelsIn(one, version).filter((_, at) => numbers.includes(version.columns[at]!.number));
    return target.columns.flatMap(({ name, label }) =>
      labels?.includes(label) && left?.values.has(name) ? name : [],
    );
  };
  const { replacing } = recorded.record;
  return {
    recorded,
    lost: rowsOf(lost, before),
    written: left,
    identifying: namesOf(after, identifying),
    replacing: replacing && { ...replacing, columns: namesOf(before, replacing.columns) },
    parents: parents.map(({ checksums, ...rest }) => ({
      ...rest,
      from: tables.get(checksums)!.name,
    })),
  };
}

function targetOf(table: Table, number: number, all: Resolved[], convert: Convert): Target {
  const scopes = new Set(all.map(({ present }) => present!.oid));
  const target: Target = {
    ...table,
    columns: structuredClone(table.columns),
    plan: `pgorbit_plan_${number}`,
    deltas: [],
    scope: scopes.size === 1 ? [...scopes][0]! : table.oid,
    key: null,
    definitions: [],
  };
  for (const one of all) redefine(target, one, convert);
  target.deltas = all.map((one) => deltaOf(target, one, convert));
  target.key = keyOf(target);
  if (target.key === null && all.some(({ recorded }) => recorded.plan.wasPartlyMerged))
    throw new PgorbitError(
      'unsafe',
      `${table.name} has no key, and some of its rows were merged from earlier private tables, so a merge would double them`,
      {
        hint: 'give the table a key, or copy the missing rows by hand; --table merges the other tables',
      },
    );
  return target;
}

/**
 * Until refuseAltered() has passed, the private tables may be those of anybody who can create a table.
 * @param records from new to old
 */
export async function loadMerge(primary: Session, records: readonly Recorded[]): Promise<Merge> {
  const all: Resolved[] = [];
  for (const one of records) all.push(await resolve(primary, one));
  const roots = [...new Set(all.flatMap(({ present }) => present?.root ?? []))];
  const convert = await readCasts(primary);
  const targets = (await readTables(primary, roots)).map((table, at) => {
    const own = all.filter(({ present }) => present?.root === table.oid);
    return targetOf(table, at + 1, own, convert);
  });
  const merge: Merge = {
    targets,
    tables: new Map(targets.map((one) => [one.oid, one])),
    foreignKeys: [],
    sources: [],
    unmergeable: all
      .filter(({ present }) => !targets.some(({ oid }) => oid === present?.root))
      .map(({ recorded }) => recorded),
  };
  merge.foreignKeys = (await readForeignKeys(primary, roots)).filter(
    (key) => mayOrphan(merge, key) || mayAbandon(merge, key),
  );
  const ends = merge.foreignKeys.flatMap(({ child, parent }) => [child, parent]);
  const others = ends.map(({ table }) => table).filter((oid) => !merge.tables.has(oid));
  for (const table of await readTables(primary, others)) merge.tables.set(table.oid, table);
  const rootsOf = new Map(ends.map(({ relation, table }) => [relation, table]));
  const parentAt = (relation: number): Table | undefined =>
    merge.tables.get(rootsOf.get(relation) ?? 0);
  merge.sources = all.flatMap((one) => {
    const target = targets.find(({ oid }) => oid === one.present?.root);
    return target === undefined ? [] : sourcesOf(one.recorded, one, target, parentAt);
  });
  return merge;
}
