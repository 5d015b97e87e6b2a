/** Puts the former rows of tables that exist into new tables beside them. */
import type { Mistake, Undone } from '../../model/mistake.ts';
import { quoteLiteral } from '../quote.ts';
import { compareSql, mergeSql, type Column, type Pair } from './merge.ts';
import { neededFirst } from './objects.ts';
import type { Place } from './places.ts';
import { privateComment } from './private-tables.ts';
import { IS_COLUMN } from './recipes/recipe.ts';
import { createAndLoad, isPlainType, withColumns } from './rows.ts';
import { jsonOf, type Progress, type Session, type Sides } from './session.ts';

/** A table's stored columns, with the names that they had before the mistake. */
export interface Shape extends Place {
  columns: { number: number; name: string; label: string }[];
  /** The tables that have its rows, and their numbers for these columns. */
  leaves: { oid: string; numbers: number[] }[];
}

type Former = Shape['columns'][number] & {
  /** Its type if that still exists, and its type in the new table. */
  type: string;
  stored: string;
};

interface Present extends Pick<
  Pair,
  | 'isTable'
  | 'hasChildren'
  | 'isReferenced'
  | 'forcesPolicies'
  | 'skipsConflicts'
  | 'hasSeveralKeys'
  | 'triggers'
> {
  owner: string;
  columns: (Omit<Column, 'former'> & { number: number; type: string; cast: string })[];
  keys: { numbers: number[] }[];
  /** The tables to which its foreign keys refer. */
  needs: string[];
}

export const withPartitions = (oid: string): string =>
  `(select ${oid}::oid union select relid from pg_partition_tree(${oid}::oid))`;

const listOf = (query: string): string => `array(select to_json(one.*) from (${query}) one)`;

/** To be called before the copy's columns get today's names. */
export async function shapeOf(copy: Session, place: Place): Promise<Shape> {
  const [shape] = await copy.rows<Pick<Shape, 'columns' | 'leaves'>>(`
    with own as (select attnum as number, quote_ident(attname) as name, attname as label from pg_attribute
      where attrelid = ${place.oid} and ${IS_COLUMN} and attgenerated <> 'v')
    select ${listOf('table own order by number')} as columns,
      ${listOf(`select oid, array(select attnum from own join pg_attribute on (attrelid, attname) = (c.oid, label) order by number) as numbers
        from pg_class c where relkind = 'r' and oid in ${withPartitions(String(place.oid))} order by oid`)} as leaves`);
  return { ...place, ...shape! };
}

/** The new table has only types that accept the former values, whatever was altered since. */
async function formerColumns({ copy, primary }: Sides, { oid, columns }: Shape): Promise<Former[]> {
  const types = await copy.rows(`
    with recursive types(number, type, id, modifier) as (
      select attnum, format_type(atttypid, atttypmod), atttypid, atttypmod from pg_attribute where attrelid = ${oid} union all
      select number, type, typbasetype, typtypmod from types join pg_type on oid = id and typtype = 'd')
    select types.* from types join pg_type on oid = id and typtype <> 'd'`);
  return primary.rows<Former>(`
    select c.*, stored, case when to_regtype(type) is null then stored else type end as type
    from json_to_recordset(${jsonOf(columns)}) as c(number int, name text, label text)
    join json_to_recordset(${jsonOf(types)}) as t(number int, type text, id oid, modifier int) using (number),
    lateral (select case when ${isPlainType('id')} then format_type(id, modifier) else 'text' end as stored) s order by number`);
}

/** COPY refuses generated columns, and planning a query instead could run the owner's functions. */
const sourcesOf = async (copy: Session, { leaves }: Shape): Promise<string[]> => {
  const all = `json_to_recordset(${jsonOf(leaves)}) as leaf(oid oid, numbers int2[])`;
  await copy.run(
    `update pg_attribute set attgenerated = '' from ${all} where attrelid = oid and attgenerated = 's'`,
  );
  const found = await copy.rows<{ name: string; columns: string[] }>(`
    select oid::regclass as name, array(select quote_ident(attname) from pg_attribute
      where attrelid = oid and attnum = any(numbers) order by array_position(numbers, attnum)) as columns from ${all}`);
  return found.map(({ name, columns }) => withColumns(name, columns));
};

const presentSql = (table: string): string => `
  select pg_get_userbyid(relowner) as owner, relkind in ('r', 'p') as "isTable", relkind = 'r' and relhassubclass as "hasChildren",
    relrowsecurity and relforcerowsecurity as "forcesPolicies",
    exists (select from pg_constraint where confrelid = c.oid) as "isReferenced",
    not relhasrules and (select bool_and(indimmediate) from pg_index
      where indrelid in ${withPartitions('c.oid')} and (indisunique or indisexclusion)) is true as "skipsConflicts",
    exists (select from pg_index where indrelid in ${withPartitions('c.oid')} and (indisunique or indisexclusion)
      group by indrelid having count(*) > 1) as "hasSeveralKeys",
    array(select confrelid::regclass from pg_constraint where conrelid = c.oid and contype = 'f') as needs,
    ${listOf(`select 'trigger ' || quote_ident(tgname) as name, event
      from pg_trigger join (values (4, 'insert'), (8, 'delete'), (16, 'update')) events(flag, event) on tgtype & flag <> 0
      where not tgisinternal and tgenabled in ('O', 'A') and tgrelid in ${withPartitions('c.oid')} and (tgrelid = c.oid or tgtype & 1 = 1)
      union select 'rule ' || quote_ident(rulename), event
      from pg_rewrite join (values ('2', 'update'), ('3', 'insert'), ('4', 'delete')) events(code, event) on ev_type::text = code
      where ev_class = c.oid and ev_enabled in ('O', 'A') order by 1`)} as triggers,
    ${listOf(`select attnum as number, quote_ident(attname) as name, format_type(atttypid, atttypmod) as type,
        format_type(atttypid, case atttypid when 'numeric'::regtype then atttypmod else -1 end) as cast,
        attgenerated <> '' as "isGenerated", attidentity = 'a' as "isAlwaysIdentity",
        (select seqrelid::regclass from pg_sequence where seqrelid = pg_get_serial_sequence(c.oid::regclass::text, attname)::regclass
          and seqincrement > 0 and atttypid = any('{int2,int4,int8}'::regtype[])) as sequence
      from pg_attribute where attrelid = c.oid and ${IS_COLUMN}`)} as columns,
    ${listOf(`select numbers from pg_index, lateral (select (indkey::int2[])[0:indnkeyatts - 1] as numbers) n
      where indrelid = c.oid and indisunique and indisvalid and indpred is null
        and numbers <@ array(select attnum from pg_attribute where attrelid = c.oid and attnotnull)
      order by indisprimary desc, indexrelid`)} as keys
  from pg_class c where oid = ${quoteLiteral(table)}::regclass`;

/** @param table a name or an OID */
async function hasRowSecurity(session: Session, table: string): Promise<boolean> {
  const [found] = await session.run(
    `select relrowsecurity from pg_class where oid = ${quoteLiteral(table)}::regclass`,
  );
  return found === 't';
}

/** Finds each former column in today's table: by its number, or else by its name. Pure. */
function pairOf(mistake: Mistake, place: Place, former: Former[], present: Present): Pair {
  const losses = mistake.losses.filter(({ oid }) => oid === place.oid);
  const lost = new Set(losses.flatMap(({ columns }) => columns));
  const old = new Set(place.lives ? former.map(({ number }) => number) : []);
  const columns = new Map<number, Column>();
  const dropped: Pair['dropped'] = [];
  for (const { number, name, label, type, stored } of former) {
    const same = present.columns.find((one) => place.lives && one.number === number);
    const today = same ?? present.columns.find((one) => one.name === name);
    // Another of the former columns has got its name.
    if (same === undefined && today !== undefined && old.has(today.number)) continue;
    const cast = `${stored === 'text' ? '' : '::text'}::${today?.cast ?? type}`;
    const value = `b.${name}${(today?.type ?? type) === stored ? '' : cast}`;
    if (
      same === undefined &&
      (lost.has(name) || lost.has(label)) &&
      !today?.isGenerated &&
      !today?.isAlwaysIdentity
    )
      dropped.push({ name, label, type, former: value, isAgain: today !== undefined });
    else if (today !== undefined) columns.set(today.number, { ...today, former: value });
  }
  const key = present.keys.find(({ numbers }) => numbers.every((number) => columns.has(number)));
  return {
    ...present,
    table: place.present!,
    beside: place.beside,
    kinds: [...losses.map(({ kind }) => kind), ...(place.lives ? [] : ['drop-table' as const])],
    xids: [mistake.xid, ...(mistake.subxids ?? [])],
    lacksXids: mistake.subxids === null,
    columns: [...columns.values()],
    key: key?.numbers.map((number) => columns.get(number)!) ?? [],
    dropped,
  };
}

/** Returns the tables in the order in which their foreign keys let them be merged. */
export async function putBeside(
  sides: Sides,
  mistake: Mistake,
  shapes: Shape[],
  progress: Progress,
): Promise<Undone['beside']> {
  const { copy, primary } = sides;
  const made: { key: string; needs: string[]; pair: Pair; rows: number }[] = [];
  for (const shape of shapes) {
    const [table, name] = [shape.present!, shape.beside];
    const former = await formerColumns(sides, shape);
    const present = (await primary.rows<Present>(presentSql(table)))[0]!;
    // Whoever has taken the name has no claim to the rows.
    const [owner] = shape.lives
      ? [present.owner]
      : await copy.run(`select pg_get_userbyid(relowner) from pg_class where oid = ${shape.oid}`);
    const create = `create table ${name} (${former.map((one) => `${one.name} ${one.stored}`).join(', ')});
      comment on table ${name} is ${quoteLiteral(privateComment(shape.name, mistake))}`;
    const sources = await sourcesOf(copy, shape);
    const rows = await createAndLoad(
      sides,
      { table: name, owner: owner!, loans: [], create, sources },
      progress,
    );
    // Privileges alone do not keep pg_read_all_data out.
    if ((await hasRowSecurity(copy, String(shape.oid))) || (await hasRowSecurity(primary, table)))
      await primary.run(`alter table ${name} enable row level security`);
    await primary.run(`analyze ${name}`);
    const pair = pairOf(mistake, shape, former, present);
    made.push({ key: table, needs: present.needs, pair, rows });
  }
  const parents = new Set(made.flatMap(({ needs }) => needs));
  return neededFirst(made).map(({ key: table, needs, pair, rows }) => {
    const referenced = made.filter(({ key }) =>
      key === table ? parents.has(key) : needs.includes(key),
    );
    const merge = mergeSql(
      pair,
      referenced.map((one) => one.pair),
    );
    return { table, name: pair.beside, rows, compare: compareSql(pair), merge };
  });
}
