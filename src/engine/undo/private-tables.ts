/** The comment by which the tables with former rows are known, also those of earlier releases. */
import type { Mistake } from '../../model/mistake.ts';

export const privateComment = (table: string, { time, id }: Mistake): string =>
  `The rows of ${table} before ${time}, from pgorbit undo ${id}`;

/** @param row a row of pg_class */
export const isPrivate = (row: string): string => `
exists (select from pg_description where (classoid, objoid, objsubid) = (${row}.tableoid, ${row}.oid, 0)
  and description like 'The rows of % before %, from pgorbit undo %')`;

/** A table that has been renamed may have taken the place of the original. */
export const hasGivenName = (row: string): string => `${row}.relname ~ '_before_[0-9a-f_]+$'`;
