/**
 * Reads the WAL around the mistakes of an undo, to find where the copy has to stop, which of its files
 * are read there, and in which tables a key may have got a new owner since.
 */
import { FIRST_OID } from '../../engine/privileged.ts';
import { isOfTable, type FormerParent, type Mistake } from '../../model/mistake.ts';
import { parseLsn, type Lsn } from '../../system/lsn.ts';
import type { SystemFolder } from '../repository.ts';
import type { Search } from '../restore/locate.ts';
import { LostTrack } from './catalogs/catalogs.ts';
import { ATTRIBUTE, CLASS, LARGE_OBJECT, nameOf, oidOf, encodingOf } from './catalogs/rows.ts';
import type { Commit } from './follower.ts';
import { parseId } from './id.ts';
import { awaitArchived, goingBack, legFor, lineOf, unknownId } from './line.ts';
import { removedFrom, versionsOf } from './losses.ts';
import { readLeg } from './pass.ts';
import { sqlName } from './table-name.ts';
import { Tables } from './tables.ts';

/** A table that the mistakes have updated, or to which foreign keys of their tables refer today. */
export interface Parent {
  oid: number;
  schema: string;
  table: string;
}

export interface Stop {
  /** Replay ends before the first record from here on. */
  lsn: Lsn;
  /** For the databases that are opened there, the files that are not read. */
  unread: Map<number, Set<number>>;
}

export interface Surveyed {
  mistake: Mistake;
  before: Stop;
  /** Null if the mistake has only dropped and truncated, so that what it left is known. */
  after: Stop | null;
  /** By today's OID. */
  parents: Map<number, FormerParent>;
}

export interface Question {
  /** From new to old. */
  mistakes: readonly Mistake[];
  /** The IDs of those for which nothing but rows is read. */
  rowsOnly: ReadonlySet<string>;
  parents: readonly Parent[];
  /** The OIDs of extensions' tables and indexes, which their hooks may read at any statement. */
  extensionTables: readonly number[];
  /** The primary's position. */
  flushed: Lsn;
  /** All earlier transactions had ended at that position. */
  xmin: number;
}

/** The tables into whose files a commit has written. Those that it has created have no OID before. */
function writesOf({ changes, tallies }: Commit, tables: Tables): [number, Commit['tallies'][0]][] {
  const { catalogs } = tables;
  const versions = versionsOf(changes, catalogs.major).filter(({ kind }) => kind === 'r');
  const owners = new Map(versions.map(({ file, oid, rewrites }) => [file, rewrites || oid]));
  return tallies.flatMap((tally) => {
    const known = catalogs.ownerOf(tally.file);
    const oid = tables.has(known) ? known : owners.get(tally.file);
    return oid === undefined || oid < FIRST_OID ? [] : [[oid, tally]];
  });
}

const definedBy = ({ changes }: Commit): number[] =>
  changes.flatMap(({ catalog, row }) =>
    catalog === CLASS || catalog === ATTRIBUTE ? oidOf(row) : [],
  );

/** The files that a scan of these tables reads, with their partitions and TOAST tables. */
function filesOf(tables: Tables, read: readonly number[]): number[] {
  const { catalogs } = tables;
  const leaves = read.flatMap((oid) => [oid, ...tables.leaves(oid)]);
  const toasts = leaves.flatMap((oid) => catalogs.relation(oid)?.toast || []);
  const indexes = toasts.map((oid) => tables.toastIndex(oid));
  return [...leaves, ...toasts, ...indexes].flatMap((oid) => catalogs.relation(oid)?.file || []);
}

/** The files of users' relations and of large objects, except those of sequences and of `read`. */
function unreadFiles(tables: Tables, read: readonly number[]): Set<number> {
  const { catalogs } = tables;
  const unread = new Set<number>();
  for (const oid of catalogs.rows(CLASS).keys()) {
    const { file, kind } = catalogs.relation(oid)!;
    if (kind !== 'S' && (oid >= FIRST_OID || oid === LARGE_OBJECT)) unread.add(file);
  }
  for (const file of filesOf(tables, read)) unread.delete(file);
  return unread;
}

/** Follows the commits of one database from the first mistake on. */
class Surveyor {
  readonly found: Surveyed[] = [];
  readonly #question: Question;
  readonly #named: Map<Lsn, Mistake>;
  /** The tables that were written or altered since the last stop. */
  readonly #changed = new Set<number>();
  /** The roots of the tables from which others have removed rows, and of those that got rows then. */
  readonly #thinned = new Set<number>();
  readonly #refilled = new Set<number>();
  /** For each mistake, its parents at that time. */
  readonly #parents = new Map<
    Surveyed,
    { today: number; former: number; root: number; files: number[] }[]
  >();

  constructor(question: Question) {
    this.#question = question;
    this.#named = new Map(question.mistakes.map((one) => [parseId(one.id).lsn, one]));
  }

  take(commit: Commit): void {
    const { catalogs, database, lsn, changes } = commit;
    const mistake = this.#named.get(lsn);
    if (database !== this.#question.mistakes[0]!.databaseOid) return;
    if (mistake === undefined && this.found.length === 0) return;
    const tables = new Tables(catalogs.of(database), encodingOf(catalogs.databases.get(database)!));
    const writes = writesOf(commit, tables);
    const written = writes.map(([oid]) => oid);
    if (mistake !== undefined) this.#stopFor(mistake, commit, tables, written);
    for (const oid of [...written, ...definedBy(commit)]) this.#changed.add(oid);

    const rootOf = (oid: number): number => tables.upward(oid).at(-1)!;
    if (mistake === undefined) {
      const replaced = versionsOf(changes, tables.catalogs.major)
        .filter(({ oid, file }) => tables.has(oid) && tables.catalogs.relation(oid)!.file !== file)
        .map(({ oid }) => oid);
      const deleted = writes.flatMap(([oid, tally]) => (tally.deleted > 0 ? oid : []));
      for (const oid of [...deleted, ...replaced, ...removedFrom(CLASS, changes)])
        this.#thinned.add(rootOf(oid));
    }
    for (const [oid, { inserted }] of writes)
      if (inserted > 0 && this.#thinned.has(rootOf(oid))) this.#refilled.add(rootOf(oid));
  }

  /** @param isComplete whether all commits up to now were seen */
  finish(isComplete: boolean): Surveyed[] {
    const { mistakes, xmin } = this.#question;
    // The merge itself finds the new owners of their keys.
    const emptied = new Set(
      mistakes
        .flatMap(({ losses }) => losses)
        .flatMap(({ kind, oid }) => (kind === 'drop-table' || kind === 'truncate' ? oid : [])),
    );
    for (const [one, parents] of this.#parents)
      for (const { today, former, root, files } of parents) {
        if (emptied.has(former)) continue;
        const isSound = isComplete && today === former && !this.#refilled.has(root);
        one.parents.set(today, { oid: former, since: isSound ? xmin : null });
        for (const file of files) one.before.unread.get(one.mistake.databaseOid)!.delete(file);
      }
    return this.found.toReversed();
  }

  #stopFor(mistake: Mistake, commit: Commit, tables: Tables, written: number[]): void {
    const { catalogs, database, lsn } = commit;
    const own = mistake.losses.filter(isOfTable).map(({ oid }) => oid);
    const hasKind = (...kinds: string[]): boolean =>
      mistake.losses.some(({ kind }) => kinds.includes(kind));
    const read = [
      ...own,
      ...(mistake.inserted ?? []).map(({ oid }) => oid),
      ...this.#question.extensionTables,
      ...written,
      ...definedBy(commit),
      ...(hasKind('unlink-large-objects') ? [LARGE_OBJECT] : []),
    ];
    const unread = unreadFiles(tables, read);
    const [maintenance] = [...catalogs.databases].find(([, row]) => nameOf(row) === 'postgres') ?? [
      database,
    ];
    const stopAt = (at: Lsn): Stop => ({
      lsn: at,
      unread: new Map([
        [maintenance, unreadFiles(new Tables(catalogs.of(maintenance), 0), [])],
        [database, new Set(unread)],
      ]),
    });
    const needsAfter = written.length > 0 || hasKind('drop-column', 'alter-type');
    const last = this.found.at(-1);
    // A schema that is loaded again drops many tables, most of which are as they were at its start.
    const shares =
      last?.after === null &&
      !needsAfter &&
      this.#question.rowsOnly.has(mistake.id) &&
      !own.some((oid) => [oid, ...tables.leaves(oid)].some((one) => this.#changed.has(one)));
    const before = shares ? last.before : stopAt(parseLsn(mistake.before));
    if (shares) {
      const files = before.unread.get(database)!;
      for (const file of files) if (!unread.has(file)) files.delete(file);
    } else this.#changed.clear();
    const one = {
      mistake,
      before,
      after: needsAfter ? stopAt(lsn + 1n) : null,
      parents: new Map(),
    };
    this.found.push(one);

    const byName = new Map(tables.all().map((oid) => [tables.name(oid), oid]));
    this.#parents.set(
      one,
      this.#question.parents.flatMap(({ oid, schema, table }) => {
        const former = tables.has(oid) ? oid : byName.get(sqlName(schema, table));
        if (former === undefined) return [];
        const files = filesOf(tables, [former]);
        return { today: oid, former, root: tables.upward(former).at(-1)!, files };
      }),
    );
  }
}

/**
 * @returns the mistakes from new to old, and by how many bytes the copy grows until the last one
 * @throws the errors of findMistakes()
 */
export async function survey(
  system: SystemFolder,
  question: Question,
  search: Search,
): Promise<Surveyed[]> {
  const { mistakes, parents, flushed } = question;
  const ids = mistakes.map(({ id }) => id).toReversed();
  const [from, last] = [parseId(ids[0]!).lsn, parseId(ids.at(-1)!).lsn];
  const line = await lineOf(system);
  if (parents.length > 0) await awaitArchived(line, flushed, search);
  const first = await legFor(line, ids);
  return goingBack(line, first, async (leg, canGoBack) => {
    const surveyor = new Surveyor(question);
    const onCommit = (commit: Commit): void => {
      if (commit.lsn >= from && commit.isPartial && canGoBack) throw new LostTrack();
      surveyor.take(commit);
    };
    const to = parents.length > 0 ? undefined : last;
    const end = await readLeg(system, leg, { from, to, leastRows: 0, onCommit }, search);
    const surveyed = surveyor.finish(end >= flushed);
    const absent = ids.find((id) => !surveyed.some(({ mistake }) => mistake.id === id));
    if (absent !== undefined) throw unknownId(absent);
    return surveyed;
  });
}
