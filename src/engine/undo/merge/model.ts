/** What a merge works on: today's tables, and what each mistake has done to them. Pure. */
import type { Recorded } from '../records.ts';
import type { Column, End, ForeignKey, Index, Table, Type } from './catalog.ts';

/** Rows `b` of a private table. */
export interface Rows {
  from: string;
  /** By the name of today's column, the value with its type. */
  values: Map<string, string>;
  /** After a merge that has left rows out: the table with their keys. Only those rows are meant. */
  among: string | null;
}

/** What one mistake has done to a table, or to one of its partitions. */
export interface Delta {
  recorded: Recorded;
  lost: Rows | null;
  written: Rows | null;
  /** If a key may have been reused: the columns by which an updated row is recognized. */
  identifying: string[];
  /** If the mistake may have put other rows under former keys: the columns that tell (../replacing.ts). */
  replacing: { columns: string[]; hasDeleted: boolean } | null;
  /** Checksums of its parents (../parents.ts), with the groups of columns that still exist. */
  parents: { oid: number; key: string[]; groups: string[][]; from: string; since?: number }[];
}

export interface TargetColumn extends Column {
  /** Its value in the row `t`, until the definitions have given it back its existence or type. */
  pending?: string;
}

/** It gives a column back its existence or its type. */
export interface Definition {
  statement: string;
  /** The OID of the type that it names. */
  type: number;
  /**
   * For a type: FROM and WHERE for the values that others have written, whether it changes one, and
   * whether the mistake may have done more than cast the former values.
   */
  recast?: { column: string; rows: string; isLossy: string; mayBeConverted: string };
}

export interface Target extends Table {
  columns: TargetColumn[];
  /** The temporary table with a row for each row that the mistakes have touched (plan.ts). */
  plan: string;
  /** From new to old. */
  deltas: Delta[];
  /** The relation that has all these rows: the table, or one of its partitions. */
  scope: number;
  key: Index | null;
  definitions: Definition[];
}

export interface PrivateTable {
  oid: number;
  name: string;
  label: string;
  schema: string;
  owner: string;
  isSuperusers: boolean;
  /** Whether it has anything by which reading or writing it can run a function. */
  hasCode: boolean;
  columns: { label: string; type: Type }[];
}

/** A private table that a merge reads. */
export interface Source extends PrivateTable {
  recorded: Recorded;
  /** The table whose owner reads it. */
  reader: Table;
  /** As pgorbit has left it. Null if no plan says so. */
  made: { owner: string; rows: number; seal: number } | null;
}

export interface Merge {
  targets: Target[];
  /** The targets and the tables at the other end of `foreignKeys`, by OID. */
  tables: Map<number, Table>;
  foreignKeys: ForeignKey[];
  /** Those whose names belong to relations that are no tables. */
  unmergeable: Recorded[];
  sources: Source[];
}

export const restores = ({ deltas }: Target): boolean => deltas.some(({ lost }) => lost !== null);
export const removes = ({ deltas }: Target): boolean =>
  deltas.some(({ written }) => written !== null);

export const targetAt = ({ targets }: Merge, { table }: End): Target | undefined =>
  targets.find(({ oid }) => oid === table);

/** Whether children may come that lack a parent, and whether parents may go that have children. */
export const mayOrphan = (merge: Merge, { child }: ForeignKey): boolean =>
  [targetAt(merge, child)].some((one) => one !== undefined && restores(one));
export const mayAbandon = (merge: Merge, { parent }: ForeignKey): boolean =>
  [targetAt(merge, parent)].some((one) => one !== undefined && removes(one));

export const columnOf = <T extends Column>({ columns }: { columns: T[] }, name: string): T =>
  columns.find((one) => one.name === name)!;

export const storedColumns = ({ columns }: Target): TargetColumn[] =>
  columns.filter(({ generated }) => generated === null);

/** The columns that a constraint uses, which the plan therefore has even if they are generated. */
export function constrainedColumns({ foreignKeys }: Merge, target: Target): Set<string> {
  const ends = foreignKeys
    .flatMap(({ child, parent }) => [child, parent])
    .filter(({ table }) => table === target.oid);
  return new Set([...target.checks, ...target.indexes, ...ends].flatMap(({ columns }) => columns));
}
