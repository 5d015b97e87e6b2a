/**
 * Reads the private tables of a record, and refuses those that are not as pgorbit has left them. Their
 * owner can change them like any other table.
 */
import { PgorbitError } from '../../../system/errors.ts';
import { FIRST_OID } from '../../privileged.ts';
import { quoteIdent, quoteLiteral } from '../../quote.ts';
import { IS_COLUMN } from '../recipes/recipe.ts';
import type { Recorded } from '../records.ts';
import type { Session } from '../session.ts';
import { listOf } from '../versions.ts';
import { typeOf, type Table } from './catalog.ts';
import type { Merge, PrivateTable, Source } from './model.ts';

export interface PrivateTables {
  /** By label. */
  tables: Map<string, PrivateTable>;
  conflicts: PrivateTable | null;
}

const HAS_CODE = `c.oid in (
  select indrelid from pg_index where indexprs is not null or indpred is not null union all select stxrelid from pg_statistic_ext
  union all select conrelid from pg_constraint where contype in ('c', 'f') union all select adrelid from pg_attrdef
  union all select tgrelid from pg_trigger union all select ev_class from pg_rewrite
  union all select unnest(array[inhrelid, inhparent]) from pg_inherits)`;

export const changedTable = (recorded: Recorded, fault: string): PgorbitError =>
  new PgorbitError('unsafe', `nothing was merged: ${fault}`, {
    hint: `rename or drop the private tables of ${recorded.record.table.name}, and undo ${recorded.mistake.id} again`,
  });

/** @throws `usage` if one is gone, and `unsafe` if it lacks a column */
export async function readPrivateTables(
  primary: Session,
  recorded: Recorded,
): Promise<PrivateTables> {
  const { before, after, lost, written, parents } = recorded.record;
  const labels = [recorded.label, lost, written, ...parents.map((one) => one.checksums)].filter(
    (one) => one !== null,
  );
  const found = await primary.rows<PrivateTable>(`
    select c.oid::int8, c.oid::regclass as name, relname as label, relnamespace::regnamespace as schema,
      rolname as owner, rolsuper as "isSuperusers", ${HAS_CODE} as "hasCode",
      ${listOf(`select attname as label, ${typeOf('atttypid', 'atttypmod')} as type from pg_attribute where attrelid = c.oid and ${IS_COLUMN}`)} as columns
    from pg_class c join pg_roles r on r.oid = relowner
    where relkind = 'r' and relnamespace = (select relnamespace from pg_class where oid = ${recorded.oid})
      and (relname = any(array[${labels.map(quoteLiteral).join(', ')}]::name[]) or c.oid::int8 = ${recorded.conflicts ?? 0})`);
  const isMade = ({ oid, label }: PrivateTable): boolean =>
    recorded.plan.made?.tables.some((one) => one.oid === oid && one.label === label) ?? true;
  const tables = new Map(found.filter(isMade).map((one) => [one.label, one]));
  const conflicts =
    found.find(
      ({ oid, label }) => oid === recorded.conflicts && /_conflicts_[\da-f_]+$/.test(label),
    ) ?? null;
  const absent = labels.find((label) => !tables.has(label));
  if (absent !== undefined || (recorded.conflicts !== null && conflicts === null))
    throw new PgorbitError(
      'usage',
      `${absent ?? 'the table of conflicts'}, which belongs to ${recorded.name}, no longer exists`,
      { hint: `drop the other private tables of ${recorded.mistake.id}, and undo it again` },
    );
  for (const [label, version] of [
    [lost, before],
    [written, after],
  ] as const) {
    const table = label === null ? undefined : tables.get(label);
    const gone = version?.columns.find((one) =>
      table?.columns.every((own) => own.label !== one.label),
    );
    if (gone !== undefined)
      throw changedTable(recorded, `${table!.name} has lost its column ${quoteIdent(gone.label)}`);
  }
  return { tables, conflicts };
}

/** @param parentAt finds a table of the merge by one of its relations. Pure. */
export function sourcesOf(
  recorded: Recorded,
  { tables, conflicts }: PrivateTables,
  target: Table,
  parentAt: (relation: number) => Table | undefined,
): Source[] {
  const { record, plan } = recorded;
  const sourceOf = (label: string, reader: Table | undefined): Source[] => {
    const made = plan.made?.tables.find((one) => one.label === label) ?? null;
    return reader === undefined ? [] : [{ ...tables.get(label)!, recorded, reader, made }];
  };
  const own = new Set([recorded.label, record.lost, record.written].filter((one) => one !== null));
  const left = plan.merges.at(-1)?.conflicts;
  const owner = plan.made?.tables[0]?.owner ?? target.owner;
  return [
    ...[...own].flatMap((label) => sourceOf(label, target)),
    ...record.parents.flatMap(({ oid, checksums }) => sourceOf(checksums, parentAt(oid))),
    ...(conflicts === null
      ? []
      : [
          {
            ...conflicts,
            recorded,
            reader: target,
            made: left ? { ...left, owner } : null,
          },
        ]),
  ];
}

/** A domain has checks, and the owner of any type can give it casts. */
const hasOtherTypes = ({ columns, reader }: Source): boolean =>
  columns.some(
    ({ type }) =>
      type.declared !== type.base ||
      (type.id >= FIRST_OID && reader.columns.every((one) => one.type.id !== type.id)),
  );

/** Lets no role read a table that another one has been able to shape. Pure. @throws `unsafe` */
export function refuseAltered({ sources }: Merge): void {
  for (const one of sources) {
    const { recorded, name, owner, reader, made } = one;
    if (made === null && owner !== reader.owner)
      throw changedTable(recorded, `${name} does not belong to the owner of ${reader.name}`);
    const mayBeOthers = made === null ? one.isSuperusers : made.owner !== reader.owner;
    if (mayBeOthers && (one.hasCode || hasOtherTypes(one)))
      throw changedTable(recorded, `${name} could run another role's code as ${reader.owner}`);
  }
  const handOvers = sources.flatMap(({ name, owner, reader }) =>
    owner === reader.owner ? [] : `ALTER TABLE ${name} OWNER TO ${quoteIdent(reader.owner)}`,
  );
  if (handOvers.length > 0)
    throw new PgorbitError(
      'unsafe',
      'nothing was merged: a table has another owner than its former rows',
      {
        hint: `give the table to its former owner; or, if the new owner may have these rows, run: ${[...new Set(handOvers)].join('; ')}`,
      },
    );
}
