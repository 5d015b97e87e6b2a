/** Puts what a mistake has done to tables that exist into private tables beside them. */
import type { TableVersion, UndoPlan, UndoRecord } from '../../contract/undo.ts';
import type { FormerParent, Mistake, Undone } from '../../model/mistake.ts';
import { watchTables } from '../name-check.ts';
import { quoteLiteral } from '../quote.ts';
import { compareSql } from './compare.ts';
import { sequencesOf } from './merge/catalog.ts';
import { distinctColumns, parentRowsOf } from './parents.ts';
import type { Place } from './places.ts';
import { privateComment, privateName, sealOf, type Purpose } from './private-tables.ts';
import { IS_COLUMN } from './recipes/recipe.ts';
import { replacingOf } from './replacing.ts';
import { createAndLoad, isPlainType } from './rows.ts';
import { jsonOf, type Progress, type Session, type Sides } from './session.ts';
import { differenceOf, queriesOf, type Shape } from './versions.ts';

/** A table that exists, as it was on the two copies. */
export interface Living {
  place: Place;
  before: Shape;
  after: Shape | null;
}

export interface Staging extends Sides {
  mistake: Mistake;
  /** The copy from just after the mistake, if it is needed. */
  after: Session | null;
  parents: ReadonlyMap<number, FormerParent>;
  progress: Progress;
}

export interface Staged {
  mistake: Mistake;
  /** The private table that gets the record, and its comment. */
  name: string;
  comment: string;
  record: Omit<UndoRecord, 'returned'>;
  /** All its private tables, beginning with that one. */
  tables: NonNullable<UndoPlan['made']>['tables'];
  /** Null if the mistake has only inserted rows. */
  beside: Omit<Undone['beside'][number], 'merge'> | null;
}

/** A private table has only types that accept the values, whatever was altered since. */
async function definitionOf(
  copy: Session,
  primary: Session,
  { oid, columns }: Shape,
): Promise<string> {
  const types = await copy.rows(`
    with recursive types(number, id, modifier) as (
      select attnum, atttypid, atttypmod from pg_attribute where attrelid = ${oid} union all
      select number, typbasetype, typtypmod from types join pg_type on oid = id and typtype = 'd')
    select types.* from types join pg_type on oid = id and typtype <> 'd'`);
  const all = await primary.run(`
    select format('%I %s', label, case when ${isPlainType('id')} then format_type(id, t.modifier) else 'text' end)
    from json_to_recordset(${jsonOf(columns)}) as c(number int, label text)
    join json_to_recordset(${jsonOf(types)}) as t(number int, id oid, modifier int) using (number) order by number`);
  return all.join(', ');
}

async function factsOf(
  session: Session,
  oid: number,
): Promise<{ owner: string; hasRowSecurity: boolean }> {
  const [facts] = await session.rows<{ owner: string; hasRowSecurity: boolean }>(
    `select pg_get_userbyid(relowner) as owner, relrowsecurity as "hasRowSecurity" from pg_class where oid = ${oid}`,
  );
  return facts!;
}

/** Where they were before the mistake, which may have restarted or replaced them. */
async function sequenceValues(
  { copy, primary }: Sides,
  table: number,
): Promise<UndoRecord['sequences']> {
  const present = await primary.rows<{ oid: number; name: string }>(`
    select distinct s.oid, s.name from pg_attribute a, lateral (${sequencesOf('a')}) s
    where a.attrelid = ${table} and ${IS_COLUMN} and not s."isPlain" and s."maySet"`);
  const values: UndoRecord['sequences'] = [];
  for (const { oid, name } of present) {
    const [former] = await copy.run(`select oid::regclass from pg_class where relkind = 'S'
      and oid in (${oid}, to_regclass(${quoteLiteral(name)})) order by oid <> ${oid}`);
    const [value] = former
      ? await copy.run(`select last_value from ${former} where is_called`)
      : [];
    if (value !== undefined) values.push({ oid, value });
  }
  return values;
}

const versionOf = ({ oid, columns }: Shape): TableVersion => ({ oid, columns });

/** @param claimed the leaves whose changes another table of the mistake has, or that have returned */
async function stage(staging: Staging, living: Living, claimed: Set<number>): Promise<Staged> {
  const { copy, primary, mistake, progress } = staging;
  const { place, before } = living;
  const table = { oid: place.presentOid!, name: place.present! };
  const [former, present] = [await factsOf(copy, place.oid), await factsOf(primary, table.oid)];
  // Whoever has taken the name has no claim to the rows.
  const { owner } = place.lives ? present : former;
  const tables: Staged['tables'] = [];

  /** Returns the table's name without its schema and quotes. An empty one may be left out. */
  async function load(
    purpose: Purpose,
    from: { copy: Session; definition: string; sources: string[]; owner?: string },
  ): Promise<{ label: string | null; rows: number }> {
    const [found] = await primary.rows<{ label: string; name: string }>(`
      select label, format('%s.%I', relnamespace::regnamespace, label) as name from pg_class,
        concat(${privateName(`(parse_ident(${quoteLiteral(place.name)}))[2]`, String(place.oid), mistake, quoteLiteral(purpose))}) label
      where oid = ${table.oid}`);
    const { label, name } = found!;
    const create = (): Promise<void> =>
      primary.asSuperuser(`create table ${name} (${from.definition});
      comment on table ${name} is ${quoteLiteral(privateComment(place.name, mistake, purpose))}`);
    const what = {
      table: name,
      owner: from.owner ?? owner,
      loans: [],
      create,
      sources: from.sources,
    };
    const rows = await createAndLoad({ copy: from.copy, primary }, what, progress);
    if (rows === 0 && name !== place.beside) {
      await primary.asSuperuser(`drop table ${name}`);
      return { label: null, rows };
    }
    // Privileges alone do not keep pg_read_all_data out.
    if (former.hasRowSecurity || present.hasRowSecurity)
      await primary.asSuperuser(`alter table ${name} enable row level security`);
    const own = `${quoteLiteral(name)}::regclass::oid`;
    await primary.asSuperuser(`analyze ${name}; select ${watchTables(`array[${own}]`)},
      set_config('pgorbit.seal', (${sealOf(name)})::text, true)`);
    const [oid, seal] = await primary.run(`select ${own}; show pgorbit.seal`);
    tables.push({ oid: Number(oid), label, owner: what.owner, rows, seal: Number(seal) });
    return { label: rows === 0 ? null : label, rows };
  }

  const unclaimed = (shape: Shape): Shape => ({
    ...shape,
    leaves: shape.leaves.filter(({ oid }) => !claimed.has(oid)),
  });
  const own = unclaimed(before);
  const after = staging.after &&
    living.after && { copy: staging.after, shape: unclaimed(living.after) };
  for (const { oid } of [...before.leaves, ...(living.after?.leaves ?? [])]) claimed.add(oid);
  const definition = await definitionOf(copy, primary, before);
  const bytesOf = ({ leaves }: Shape): number => leaves.reduce((sum, { bytes }) => sum + bytes, 0);
  let all: { label: string | null; rows: number } | null = null;
  if (!place.isInserted) {
    progress.onWrite(bytesOf(before));
    const sources = await queriesOf(
      copy,
      before.leaves.map((leaf) => ({ leaf })),
    );
    all = await load('before', { copy, definition, sources });
  }

  progress.onDetail(`${table.name}: looking for the rows that have changed`);
  const difference = await differenceOf(mistake, { copy, shape: own }, after);
  const queries = await queriesOf(copy, difference.lost);
  const isAll =
    all !== null &&
    (difference.lostRows === all.rows ||
      (own.leaves.length === before.leaves.length && difference.lost.every(({ where }) => !where)));
  const share = isAll ? 1 : all?.rows ? difference.lostRows / all.rows : 0;
  const writes = after === null ? 0 : Math.min(bytesOf(after.shape), share * bytesOf(before));
  progress.onWrite((isAll ? 0 : share * bytesOf(before)) + writes);
  const lost = isAll ? all! : await load('lost', { copy, definition, sources: queries });
  const writing = after ? await queriesOf(after.copy, difference.written) : [];
  const written =
    after || place.isInserted
      ? await load('after', {
          copy: after?.copy ?? copy,
          definition: after ? await definitionOf(after.copy, primary, after.shape) : definition,
          sources: writing,
        })
      : null;

  const labels = await copy.run(
    `select attname from pg_attribute where attrelid = ${place.oid} and ${IS_COLUMN} and attgenerated <> 'v'`,
  );
  const parents: UndoRecord['parents'] = [];
  const referring = { queries: lost.rows === 0 ? [] : queries, labels };
  for (const one of await parentRowsOf(staging, table.oid, referring, staging.parents)) {
    const from = {
      copy,
      definition: 'key text, checksums int8[]',
      sources: one.queries,
      owner: one.owner,
    };
    const { label } = await load(`keys${parents.length + 1}`, from);
    const { oid, key, groups, since } = one;
    if (label !== null)
      parents.push({ oid, key, groups, checksums: label, ...(since !== undefined && { since }) });
  }
  const record = {
    format: 1 as const,
    table,
    wasDropped: mistake.losses.some(({ kind, oid }) => kind === 'drop-table' && oid === place.oid),
    before: versionOf(before),
    after: after && versionOf(after.shape),
    lost: lost.label,
    written: written?.label ?? null,
    identifying:
      after && written?.label && staging.parents.get(table.oid)?.since === null
        ? await distinctColumns(after.copy, after.shape, 2)
        : [],
    replacing:
      after &&
      written &&
      (await replacingOf(
        primary,
        mistake,
        { copy, shape: own, queries, rows: lost.rows },
        { ...after, queries: writing, rows: written.rows },
      )),
    parents,
    sequences: await sequenceValues(staging, table.oid),
  };
  return {
    mistake,
    tables,
    name: place.beside,
    comment: privateComment(place.name, mistake, place.isInserted ? 'after' : 'before'),
    record,
    beside: all && {
      table: table.name,
      name: place.beside,
      rows: all.rows,
      compare: await compareSql(primary, place.beside, record),
    },
  };
}

/** @param returning the tables and partitions that are back under their own names */
export async function putBeside(
  staging: Staging,
  tables: readonly Living[],
  returning: readonly number[],
): Promise<Staged[]> {
  const claimed = new Set(returning);
  const staged: Staged[] = [];
  // A table stands for its partitions, also if the mistake names one of them too.
  const size = ({ place, before }: Living): number =>
    place.isInserted ? 0 : before.leaves.length + 1;
  for (const one of tables.toSorted((a, b) => size(b) - size(a)))
    staged.push(await stage(staging, one, claimed));
  return staged;
}
