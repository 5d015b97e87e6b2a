/**
 * 0.4.0 has no plans, and keeps the record of what a mistake has done to a table as the second line in
 * the comment of the first private table. This file writes and reads that copy.
 */
import { decodeText } from '../../contract/format.ts';
import { UNDO_RECORD, type UndoRecord } from '../../contract/undo.ts';
import type { Mistake } from '../../model/mistake.ts';
import { lastNames } from './places.ts';
import { suffixOf } from './private-tables.ts';
import { jsonOf, type Session } from './session.ts';

/** The private table that has the comment. */
type Holder = Record<'name' | 'label' | 'owner' | 'comment', string>;

const COPY = /, from pgorbit undo (\S+)\n(\{[^\n]*\})(?:\nmerged(?: except \d+)?)*$/;

/** Needed for agents of 0.4.0, which merge by the copy. */
export const withRecord = (comment: string, record: UndoRecord): string =>
  `${comment}\n${JSON.stringify(record)}`;

/** Null also for a damaged one, which must not keep the tables of other roles from their undo. */
function copyIn({ comment, name }: Holder, { id }: Mistake): UndoRecord | null {
  const parts = COPY.exec(comment);
  try {
    return parts?.[1] === id ? decodeText(UNDO_RECORD, parts[2]!, name) : null;
  } catch {
    return null;
  }
}

/** Today's table for a former OID. */
interface Present {
  former: number;
  oid: number;
  name: string;
  /** Null, like the others, if there is none. */
  owner: string | null;
}

/** Gives a record from a comment its table from the mistake. Null if it is not that table's. Pure. */
function bound(
  record: UndoRecord,
  holder: Holder,
  mistake: Mistake,
  present: Present | undefined,
): UndoRecord | null {
  const is = (label: string | null, ...purposes: string[]): boolean =>
    label === null || purposes.some((one) => label.endsWith(`_${one}${suffixOf(mistake)}`));
  // A merge that --table has narrowed only has to know that there are others.
  if (present === undefined) return mistake.narrowed ? record : null;
  const { oid, name, owner } = present;
  const isSound =
    owner === holder.owner &&
    (oid === record.table.oid || name === record.table.name) &&
    is(holder.label, 'before', 'after') &&
    is(record.lost, 'before', 'lost') &&
    is(record.written, 'after') &&
    record.parents.every(({ checksums }, at) => is(checksums, `keys${at + 1}`));
  return isSound ? { ...record, table: { oid, name } } : null;
}

/** Needed for the private tables that 0.4.0 has made: returns a function that reads their records. */
export async function commentReader(
  primary: Session,
  mistakes: readonly Mistake[],
): Promise<(holder: Holder, mistake: Mistake) => UndoRecord | null> {
  const present = await primary.rows<Present>(`
    select former::int8, c.oid::int8, c.oid::regclass as name, pg_get_userbyid(relowner) as owner
    from json_to_recordset(${jsonOf([...lastNames(mistakes)].map(([former, last]) => ({ former, last })))}) as t(former oid, last text)
    left join pg_class c on c.oid = coalesce((select oid from pg_class where oid = former), to_regclass(last))`);
  return (holder, mistake) => {
    const copy = copyIn(holder, mistake);
    const table = present.find(({ former }) => former === copy?.before.oid);
    return copy && bound(copy, holder, mistake, table);
  };
}
