/** Committed transactions that have destroyed data, and what bringing their tables back gives. */
import {
  boolean,
  described,
  flag,
  list,
  number,
  numberOrNull,
  nullable,
  object,
  optional,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';

/** The kinds, the gravest first, and their statements. */
export const STATEMENTS = {
  'drop-database': 'DROP DATABASE',
  'drop-schema': 'DROP SCHEMA',
  'drop-table': 'DROP TABLE',
  truncate: 'TRUNCATE',
  'drop-column': 'DROP COLUMN',
  'alter-type': 'ALTER COLUMN TYPE',
  delete: 'DELETE',
  update: 'UPDATE',
  'unlink-large-objects': 'lo_unlink',
} as const;
export type MistakeKind = keyof typeof STATEMENTS;

/** A DELETE or UPDATE of this many rows of one table is listed by default. */
export const LEAST_ROWS = 1_000;

/** Applications remove single large objects all the time. From this many on, they are listed. */
export const LEAST_LARGE_OBJECTS = 2;

/** An undo writes a logical message with this prefix: one of UNDONE_STATES, and the IDs. */
export const UNDO_MESSAGE = 'pgorbit undo';
/** `unmerged`: the former rows are in private tables. `partly`: conflicts or tables were left out. */
export const UNDONE_STATES = ['unmerged', 'partly', 'fully'] as const;
export type UndoneState = (typeof UNDONE_STATES)[number];

/** A database has a name with this beginning while it is brought back. Its drop is no mistake. */
export const UNFINISHED_DATABASE = 'pgorbit_undo_';

/** What has happened to a database, a schema or a table. A table stands for its partitions. */
const loss = object({
  kind: word<MistakeKind>(),
  oid: number,
  name: described(text, 'its name before the transaction, as in SQL: public."Orders"'),
  rows: described(numberOrNull, 'how many were deleted or updated'),
  columns: described(texts, 'those that were dropped, or whose type was changed'),
  unlogged: described(boolean, 'whether some of its rows are in no backup and no WAL'),
});
export type Loss = TypeOf<typeof loss>;

export const isOfTable = ({ kind }: Loss): boolean =>
  kind !== 'drop-database' && kind !== 'drop-schema' && kind !== 'unlink-large-objects';

export const mistake = object({
  id: described(text, 'the timeline and the position of its commit, such as 1-3000A28'),
  time: described(text, 'of its commit, ISO 8601'),
  database: text,
  kind: described(word<MistakeKind>(), 'that of the gravest loss for which it is listed'),
  tables: described(texts, 'as in SQL, with the names that they had before it'),
  rows: described(numberOrNull, 'the sum over its losses of that kind'),
  losses: list(loss),
  databaseOid: number,
  xid: number,
  subxids: optional(
    described(
      nullable(list(number)),
      'its subtransactions, if it has any; null if there are over 1,000',
    ),
  ),
  prepared: described(boolean, 'whether it is a prepared transaction at `before`'),
  before: described(text, 'the WAL position to which a restore leads that leaves it out'),
  inserted: optional(
    described(
      list(object({ oid: number, name: text })),
      'the other tables into which it has inserted rows',
    ),
  ),
  narrowed: flag,
  undone: optional(described(word<UndoneState>(), 'unmerged, partly or fully')),
  undoes: optional(described(texts, 'if it is itself a merge: the IDs that it has undone')),
});
export type Mistake = TypeOf<typeof mistake>;

export const mistakeList = object({
  mistakes: described(list(mistake), 'the newest first'),
  omitted: described(number, 'how many older ones are left out of a long list'),
  since: described(text, 'from when the WAL was searched, ISO 8601'),
  warnings: described(texts, 'what could not be searched, and why'),
});
export type MistakeList = TypeOf<typeof mistakeList>;

/** What a merge does to one table. */
const tableChanges = object({
  table: text,
  inserted: number,
  updated: number,
  deleted: number,
  gone: described(number, 'rows that the mistake has updated, and others have deleted since'),
  definitions: described(texts, 'the statements that give columns back their existence or type'),
  recast: described(
    list(object({ column: text, rows: number })),
    'values that others have written in the new type, and that only get a cast to the former one',
  ),
  sequences: optional(
    described(texts, "those that were not advanced, because the table's owner may not set them"),
  ),
  conflicts: list(
    object({ reason: text, rows: number, keys: described(texts, 'those of the first 100') }),
  ),
});
export type TableChanges = TypeOf<typeof tableChanges>;

export const merged = object({
  database: text,
  merged: described(boolean, 'false if it has only counted, or conflicts have stopped it'),
  changes: list(tableChanges),
  kept: described(texts, 'the private tables with the rows that it overwrites or deletes'),
  conflictTables: described(texts, 'the private tables with the keys of all skipped conflicts'),
  privateTables: described(texts, 'the tables of the undo, once all of them are merged'),
});
export type Merged = TypeOf<typeof merged>;

/** All names are written as in SQL. */
export const undone = object({
  database: text,
  restored: described(
    list(object({ kind: text, name: text, rows: numberOrNull })),
    'the database, schemas, tables and views that are back under their own names',
  ),
  beside: described(
    list(object({ table: text, name: text, rows: number, compare: text, merge: textOrNull })),
    'the new tables with the former rows of tables that exist, and the SQL to use them',
  ),
  missing: described(list(object({ name: text, reason: text })), 'what could not be brought back'),
  merge: optional(described(textOrNull, 'the SQL that merges all tables in one transaction')),
  commands: optional(described(texts, 'how pg_dump brings back other kinds of objects')),
});
export type Undone = TypeOf<typeof undone>;

/** A table that a mistake has updated, or to which its rows refer (engine/undo/parents.ts). */
export interface FormerParent {
  /** Its OID at the time of the mistake. */
  oid: number;
  /** The first transaction that may have given one of its keys to a new row. Null if any may have. */
  since: number | null;
}
