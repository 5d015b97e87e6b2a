/** Decides whether a commit is listed, and describes it. Pure. */
import {
  isOfTable,
  LEAST_LARGE_OBJECTS,
  UNFINISHED_DATABASE,
  type Loss,
  type Mistake,
} from '../../model/mistake.ts';
import { formatLsn } from '../../system/lsn.ts';
import { timelineAt, type TimelineHistory } from '../../wal/history.ts';
import { DATABASE, encodingOf, nameOf } from './catalogs/rows.ts';
import type { Commit } from './follower.ts';
import { formatId } from './id.ts';
import { lossesOf, plainLoss, removedFrom } from './losses.ts';
import { isNamed, sqlName } from './table-name.ts';
import { Tables } from './tables.ts';

export interface Filter {
  /** The least number of rows that a DELETE or UPDATE has to affect in one table. */
  rows: number;
  /** A table that has to be affected, itself or in a partition. */
  table?: string | undefined;
  /** Tables whose losses are no reason to list a transaction. */
  excluded?: string[] | undefined;
}

const MOST_SUBXIDS = 1_000;
/** Each run of pg_repack empties and drops such tables. */
const OF_REPACK = /^repack\.(?:log|table)_\d+$/;

export function judge(commit: Commit, history: TimelineHistory, wanted: Filter): Mistake | null {
  const { catalogs, changes, lsn } = commit;
  const [dropped] = removedFrom(DATABASE, changes);
  const databaseOid = dropped ?? commit.database;
  const row = catalogs.databases.get(databaseOid);
  if (row === undefined) return null;
  const database = nameOf(row);
  if (database.startsWith(UNFINISHED_DATABASE)) return null;
  const tables = new Tables(catalogs.of(databaseOid), encodingOf(row));
  const { losses, touched, inserted } =
    dropped === undefined
      ? lossesOf(tables, changes, commit.tallies)
      : {
          losses: [plainLoss('drop-database', dropped, sqlName(database))],
          touched: tables.all(),
          inserted: [],
        };
  const isIn = (oid: number, typed: string): boolean =>
    tables.upward(oid).some((one) => isNamed(tables.name(one), typed));
  const means = (loss: Loss, typed: string): boolean =>
    loss.kind === 'unlink-large-objects'
      ? isNamed(loss.name, typed)
      : isOfTable(loss) && isIn(loss.oid, typed);
  const { table, excluded = [] } = wanted;
  const gravest = losses.find(
    (loss) =>
      (loss.rows ?? Infinity) >=
        Math.min(
          wanted.rows,
          loss.kind === 'unlink-large-objects' ? LEAST_LARGE_OBJECTS : Infinity,
        ) &&
      !OF_REPACK.test(loss.name) &&
      !excluded.some((typed) => means(loss, typed)),
  );
  if (gravest === undefined) return null;
  if (
    table !== undefined &&
    !touched.some((oid) => isIn(oid, table)) &&
    !losses.some((loss) => means(loss, table))
  )
    return null;
  const undoes = commit.marks.flatMap(({ ids }) => ids);
  const names =
    dropped === undefined
      ? losses.filter(isOfTable).map(({ name }) => name)
      : tables
          .topmost(touched)
          .map((oid) => tables.name(oid))
          .sort();
  const [xid, ...subxids] = commit.xids;
  return {
    id: formatId({ timeline: timelineAt(history, lsn), lsn }),
    time: new Date(commit.at).toISOString(),
    database,
    kind: gravest.kind,
    tables: [...new Set(names)],
    rows:
      losses.reduce((sum, { kind, rows }) => sum + (kind === gravest.kind ? (rows ?? 0) : 0), 0) ||
      null,
    losses,
    databaseOid,
    xid: xid!,
    ...(subxids.length > 0 && {
      subxids: subxids.length > MOST_SUBXIDS ? null : subxids,
    }),
    prepared: commit.isPrepared,
    before: formatLsn(commit.doomed.get(dropped ?? 0) ?? lsn),
    ...(inserted.length > 0 && { inserted }),
    ...(undoes.length > 0 && { undoes }),
  };
}
