/** What an undo notes in the database, so that its rows can be merged later, and only once. */
import {
  boolean,
  integer,
  list,
  matching,
  nullable,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  type TypeOf,
} from '../model/schema.ts';
import { format, type Decoded } from './format.ts';

/** A table at one moment. The names of its columns are without quotes. */
const version = object({
  oid: integer,
  columns: list(object({ number: integer, label: text, type: text, modifier: integer })),
});
export type TableVersion = TypeOf<typeof version>;

/**
 * What a mistake has done to a table. The private tables that it names are in one schema. A copy is in
 * the comment of the first one, where the owner can change it, and where earlier releases look for it.
 */
export const UNDO_RECORD = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    /** The table into which the rows go. */
    table: object({ oid: integer, name: text }),
    wasDropped: boolean,
    before: version,
    /** Null if the mistake has left no table, or has only emptied it. */
    after: nullable(version),
    /** The rows that the mistake has deleted or replaced, and those that it has written. */
    lost: textOrNull,
    written: textOrNull,
    /** If a key may have been reused: the numbers of the columns of `after` that tell rows apart. */
    identifying: list(integer),
    /** Null unless the mistake may have put other rows under former keys (engine/undo/replacing.ts). */
    replacing: nullable(object({ columns: list(integer), hasDeleted: boolean })),
    /**
     * Checksums of the rows to which the lost ones referred (engine/undo/parents.ts). With `since`, they
     * count only for the rows that this transaction or a later one has written.
     */
    parents: list(
      object({
        oid: integer,
        key: texts,
        groups: list(texts),
        checksums: text,
        since: optional(integer),
      }),
    ),
    /** How far its sequences were before the mistake. */
    sequences: list(object({ oid: integer, value: matching(/^-?\d{1,19}$/) })),
    /** The former OIDs of the dropped tables that the same undo has brought back. */
    returned: list(integer),
  }),
  damaged: { hint: 'drop the private tables of that undo, and run it again' },
});
export type UndoRecord = Decoded<typeof UNDO_RECORD>;

/** How far one table of a mistake is undone. Only a superuser can change it (engine/undo/plans.ts). */
export const UNDO_PLAN = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    /** The mistake's ID and its transaction. */
    mistake: text,
    xid: integer,
    /** The OIDs of the table before the mistake, and of the one that gets its rows. */
    table: integer,
    target: integer,
    /** Whether `target` has returned as a whole, which counts as a merge. */
    hasReturned: boolean,
    /** Null if there are no private tables, or an earlier release has made them. */
    made: nullable(
      object({
        record: UNDO_RECORD.schema,
        tables: list(
          object({ oid: integer, label: text, owner: text, rows: integer, seal: integer }),
        ),
      }),
    ),
    /** From old to new. Conflicts are final if no later merge can find their rows. */
    merges: list(
      object({
        xid: integer,
        conflicts: nullable(
          object({ oid: integer, rows: integer, seal: integer, isFinal: boolean }),
        ),
      }),
    ),
    /** Whether some of the rows were merged from private tables that have been dropped since. */
    wasPartlyMerged: boolean,
  }),
  damaged: {
    hint: 'drop that function and the private tables of its undo, and run the undo again',
  },
});
export type UndoPlan = Decoded<typeof UNDO_PLAN>;
