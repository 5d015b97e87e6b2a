/** The names and comments by which the tables of an undo are known. */
import { UNDO_MESSAGE, type Mistake, type UndoneState } from '../../model/mistake.ts';
import { quoteLiteral } from '../quote.ts';

/**
 * - `before`: all rows before the mistake;
 * - `lost`: those of them that it has deleted or replaced, unless that is all of them;
 * - `after`: the rows that it has written;
 * - `keys`: checksums of the rows to which the lost ones referred;
 * - `conflicts`: the keys of the rows that a merge has left out.
 */
export type Purpose = 'before' | 'lost' | 'after' | `keys${number}` | 'conflicts';

const CONTENTS: Record<string, string> = {
  lost: ' that were deleted or replaced',
  after: ' that were written, and are not those',
  keys: ' that had parents',
  conflicts: ' that are in conflict with those',
};

export const privateComment = (table: string, { time, id }: Mistake, purpose: Purpose): string =>
  `The rows of ${table}${CONTENTS[purpose.replace(/\d+$/, '')] ?? ''} before ${time}, from pgorbit undo ${id}`;

/**
 * A query for a number that changes with the columns of a table, and whenever a row is written. Unlike a
 * checksum of the values, it depends on no setting, and runs no type's code. VACUUM keeps `xmin`.
 */
export const sealOf = (table: string): string => `select coalesce(sum(hashtext(fact)), 0) from (
  select concat_ws(' ', tableoid, xmin, count(*)) from ${table} group by tableoid, xmin union all
  select concat_ws(' ', attnum, attname, atttypid) from pg_attribute
  where attrelid = ${quoteLiteral(table)}::regclass and attnum > 0) facts(fact)`;

/** @param row a row of pg_class */
export const isPrivate = (row: string): string => `
exists (select from pg_description where (classoid, objoid, objsubid) = (${row}.tableoid, ${row}.oid, 0)
  and description like 'The rows of % before %, from pgorbit undo %')`;

/** A table that has been renamed may have taken the place of the original. */
export const hasGivenName = (row: string): string =>
  `${row}.relname ~ '_(before|lost|after|keys[0-9]+|conflicts)_[0-9a-f_]+$'`;

/** How the names of a mistake's private tables end. */
export const suffixOf = ({ id }: Pick<Mistake, 'id'>): string =>
  `_${id.toLowerCase().replaceAll('-', '_')}`;

/** SQL for a name such as orders_before_1_3000a28. One that must be shortened gets the OID, too. */
export function privateName(name: string, oid: string, mistake: Mistake, purpose: string): string {
  const suffix = `'_' || ${purpose} || ${quoteLiteral(suffixOf(mistake))}`;
  return `(select whole from generate_series(0, length(${name})) n,
      concat(left(${name}, n), case when n < length(${name}) then '_' || ${oid} end, ${suffix}) whole
    where octet_length(whole) <= 63 order by n desc limit 1)`;
}

/** An expression that lets `undo ls` mark these mistakes, if the transaction commits. */
export const markAs = (state: UndoneState, mistakes: readonly Mistake[]): string =>
  `pg_catalog.pg_logical_emit_message(true, '${UNDO_MESSAGE}', ${quoteLiteral([state, ...mistakes.map(({ id }) => id)].join(' '))}::text)`;
