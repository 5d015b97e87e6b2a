/** Brings back the tables and schemas of a mistake, in one transaction on the primary. */
import type { Mistake, Undone } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { depends } from '../privileged.ts';
import { putBeside, shapeOf, withPartitions, type Shape } from './beside.ts';
import {
  droppedBy,
  droppedWith,
  droppedWithColumns,
  inOrder,
  neededBy,
  tableKey,
  type Gone,
  type Key,
} from './objects.ts';
import { findPlaces, schemasOf, tablesOf, type Place, type Table } from './places.ts';
import { Rebuild, titleOf } from './rebuild.ts';
import { followObjects, followSchemas, followShared, yieldNames } from './renames.ts';
import { ROUTINES } from './routines.ts';
import { oidArray, type Progress, type Session, type Sides } from './session.ts';
import { stepsFor } from './steps.ts';
import { reassignUnsafeTables } from './superusers-tables.ts';

type Missing = Undone['missing'];

interface Family extends Table {
  /** The table and its partitions. */
  members: number[];
  isOfExtension: boolean;
}

const LISTED = new Set(['schema', 'table', 'view', 'materialized view']);

/** Names the unlogged tables for which `condition` holds. */
export const unloggedRows = (copy: Session, condition: string): Promise<Missing> =>
  copy.rows(`select 'the rows of table ' || oid::regclass as name, 'it is unlogged, so they are in no backup' as reason
    from pg_class where relkind = 'r' and relpersistence = 'u' and ${condition} order by 1`);

async function familiesOf(copy: Session, mistake: Mistake): Promise<Map<number, Family>> {
  const tables = tablesOf(mistake);
  const found = await copy.rows<Family>(`
    select oid::int8, oid::regclass as name, array${withPartitions('c.oid')}::int8[] as members,
      ${depends("'pg_class'", 'c.oid', 'e')} as "isOfExtension"
    from pg_class c where oid = any(${oidArray(tables.map(({ oid }) => oid))})`);
  const families = new Map(found.map((one) => [one.oid, one]));
  const absent = tables.find(({ oid }) => !families.has(oid));
  if (absent !== undefined)
    throw new PgorbitError('operation-failed', `${absent.name} did not exist before ${mistake.id}`);
  return families;
}

/**
 * Chooses what to create for `roots`, and names the rest of what went with them.
 * @param replaced the dropped tables whose names are taken
 */
async function choose(
  sides: Sides,
  roots: Key[],
  replaced: Key[],
): Promise<{ objects: Gone[]; missing: Missing }> {
  const dropped = await droppedWith(sides, roots);
  const free = new Set(
    dropped.filter((one) => !one.isTaken || one.kind === 'table').map(({ key }) => key),
  );
  const wanted: Gone[] = [];
  const missing: Missing = [];
  const leave = (one: Gone, reason: string): void =>
    void missing.push({ name: titleOf(one), reason });
  // The sequence of a table that does not return is left to that table's undo.
  const isOthers = ({ kind, needs }: Gone): boolean =>
    kind === 'sequence' && needs.some((need) => need.startsWith('pg_class') && !free.has(need));
  for (const one of dropped.filter((object) => !isOthers(object)))
    if (one.home !== null && free.has(one.home)) wanted.push(one);
    else if (!free.has(one.key)) {
      if (one.home === null || one.isForeignKey)
        leave(one, 'one of this name exists already, and stays as it is');
    } else if (one.home === null || one.isForeignKey) wanted.push(one);
    else leave(one, `it belongs to ${one.homeName}, which this undo does not change`);
  const needed = await neededBy(sides, wanted);
  for (const one of await droppedWith(sides, replaced, [...dropped, ...needed]))
    if (!one.isTaken && !replaced.includes(one.home ?? one.key))
      leave(one, 'it depends on a table whose name is taken');
  return { objects: inOrder([...needed, ...wanted]), missing };
}

/** Names what a table that is not changed has lost with its columns. */
async function lostWithColumns(
  sides: Sides,
  { losses }: Mistake,
  { oid, columns }: Shape,
): Promise<Missing> {
  const names = new Set(losses.flatMap((loss) => (loss.oid === oid ? loss.columns : [])));
  const numbers = columns
    .filter(({ name, label }) => names.has(name) || names.has(label))
    .map(({ number }) => number);
  if (numbers.length === 0) return [];
  const gone = await droppedWithColumns(sides, oid, numbers);
  const privileges = await sides.copy
    .run(`select format('the privileges of column %s.%I', attrelid::regclass, attname)
    from pg_attribute where attrelid = ${oid} and attnum in (${numbers.join(', ')}) and attacl is not null`);
  return [...gone.filter(({ isTaken }) => !isTaken).map(titleOf), ...privileges].map((name) => ({
    name,
    reason: 'it went with a dropped column',
  }));
}

function remarkOn(
  { name, present, lives, beside, isDone }: Place,
  { isOfExtension }: Family,
): Missing {
  if (isDone)
    return [
      { name: `the rows of table ${name}`, reason: `${beside} exists already, and stays as it is` },
    ];
  if (present === null)
    return isOfExtension
      ? [{ name: `the rows of table ${name}`, reason: 'it belongs to an extension' }]
      : [];
  return lives
    ? []
    : [
        {
          name: `the definition of table ${name}`,
          reason: `its name is taken, so its rows are in ${beside}`,
        },
      ];
}

export async function bringTablesBack(
  sides: Sides,
  mistake: Mistake,
  progress: Progress,
): Promise<Omit<Undone, 'database'>> {
  const { copy, primary } = sides;
  progress.onStep('read the definitions');
  await copy.begin();
  await primary.begin();
  await primary.run(ROUTINES);
  await followShared(sides);
  await followSchemas(sides);
  const families = await familiesOf(copy, mistake);
  const membersOf = (some: Table[]): number[] =>
    some.flatMap(({ oid }) => families.get(oid)!.members);
  const places = await findPlaces(primary, mistake, [...families.values()]);
  const returning = places.filter(
    ({ present, oid }) => present === null && !families.get(oid)!.isOfExtension,
  );
  const shapes: Shape[] = [];
  for (const place of places)
    if (place.present !== null && !place.isDone) shapes.push(await shapeOf(copy, place));
  const unlogged = await unloggedRows(copy, `oid = any(${oidArray(membersOf(places))})`);
  const renamed = await yieldNames(sides, membersOf(returning));
  await followObjects(sides);
  const detached = await primary.rows<Missing[number]>(`
    select 'partition ' || oid::regclass as name, 'it was detached and still exists, so it stays as it is' as reason
    from pg_class where oid = any(${oidArray(membersOf(returning))})`);

  const { objects, missing } = await choose(
    sides,
    [
      ...schemasOf(mistake).map(({ oid }) => `pg_namespace ${oid}`),
      ...membersOf(returning).map(tableKey),
    ],
    membersOf(shapes.filter(({ lives }) => !lives)).map(tableKey),
  );
  for (const shape of shapes) missing.push(...(await lostWithColumns(sides, mistake, shape)));
  const named = new Set(missing.map(({ name }) => name));
  for (const one of await droppedBy(sides, [mistake.xid, ...(mistake.subxids ?? [])], objects))
    if (one.home === null && !one.isTaken && !named.has(titleOf(one)))
      missing.push({
        name: titleOf(one),
        reason: 'it was dropped too, but belongs to no returning table',
      });
  missing.push(...(await reassignUnsafeTables(copy, objects)));
  const rebuild = new Rebuild(sides, await stepsFor(sides, objects), progress);
  progress.onStep('copy the tables into the primary');
  await rebuild.build();
  const beside = await putBeside(sides, mistake, shapes, progress);
  await rebuild.commit();
  await rebuild.validate();

  const rowsOf = (table: Table): number =>
    membersOf([table]).reduce((sum, oid) => sum + (rebuild.rows.get(tableKey(oid)) ?? 0), 0);
  const rows = new Map(returning.map((table) => [tableKey(table.oid), rowsOf(table)]));
  return {
    restored: objects
      .filter(
        ({ key, kind }) =>
          LISTED.has(kind) && rebuild.isBack(key) && (kind !== 'table' || rows.has(key)),
      )
      .map(({ key, kind, name }) => ({ kind, name, rows: rows.get(key) ?? null })),
    beside,
    missing: [
      ...places.flatMap((place) => remarkOn(place, families.get(place.oid)!)),
      ...unlogged,
      ...detached,
      ...renamed,
      ...missing,
      ...objects
        .filter(({ key }) => !rebuild.hasSteps(key))
        .map((one) => ({
          name: titleOf(one),
          reason:
            one.kind === 'index'
              ? 'it was invalid'
              : 'pgorbit does not create objects of this kind',
        })),
      ...rebuild.missing,
    ],
  };
}
