/**
 * Follows the WAL from the start of a backup: replays the catalogs, counts the rows that each open
 * transaction writes, and hands over those that commit after the backup's end. It keeps
 * nothing of them. The numbers are those of PostgreSQL 15 to 19. Pure.
 */
import { formatLsn, type Lsn } from '../../system/lsn.ts';
import { malformed, RecordLayout } from '../../wal/blocks.ts';
import { Catalogs, LostTrack } from './catalogs/catalogs.ts';
import type { Change } from './catalogs/committed.ts';
import { oldBlockOf, type Action, type HeapFile } from './catalogs/heap-file.ts';
import type { Base } from './catalogs/load.ts';
import {
  ATTRIBUTE,
  CLASS,
  DATABASE,
  isInvalid,
  LARGE_OBJECT_METADATA,
  oidOf,
} from './catalogs/rows.ts';
import { CONCERNS_MORE, HAS_INFO, parseEnding, type Ending } from './ending.ts';
import { parseMark, type Mark } from './mark.ts';
import { Work, type Tally } from './work.ts';

export interface Commit extends Ending {
  lsn: Lsn;
  database: number;
  changes: Change[];
  tallies: Tally[];
  marks: Mark[];
  /** Whether it may have deleted or updated more rows before the backup began. */
  isPartial: boolean;
  /** As they were before it. */
  catalogs: Catalogs;
  /** For each database that is being dropped, the position of the first record that harms it. */
  doomed: ReadonlyMap<number, Lsn>;
}

export interface Following {
  base: Base;
  /** The end of the backup. */
  consistentAt: Lsn;
  /** The start of the current record. */
  position: () => Lsn;
  onCommit: (commit: Commit) => void;
}

const [XLOG, XACT, STORAGE, DBASE, RELMAP, HEAP2, HEAP, MESSAGE] = [0, 1, 2, 4, 7, 9, 10, 21];
const WANTED = Uint8Array.from({ length: 256 }, (_, rmid) =>
  Number([XLOG, XACT, STORAGE, DBASE, RELMAP, HEAP2, HEAP, MESSAGE].includes(rmid)),
);
/** These are the bits 4 to 6 of xl_info. */
const HEAP_ACTIONS: readonly Action[] = [
  'insert',
  'delete',
  'update',
  'other',
  'update',
  'other',
  'other',
  'in-place',
];
const MULTI_INSERT = 5;
const [COMMIT, PREPARE, COMMIT_PREPARED, ABORT_PREPARED] = [0, 1, 3, 4];
const [FILE_COPY, WAL_LOG] = [0, 1];
const STORAGE_TRUNCATE = 2;

const INIT_PAGE = 0x80;
/** An INSERT … ON CONFLICT takes back its own row; an UPDATE moves one to another partition. */
const [DELETE_IS_SUPER, DELETE_IS_MOVE] = [0x08, 0x10];
/** More than a page has. */
const ROWS_IN_BLOCK = 512;
const RENEWED_AFTER = 256;

export class Follower {
  /** Commits that touch fewer rows, and no catalog, are of no interest. */
  leastRows = Infinity;
  readonly #options: Following;
  readonly #base: Base;
  readonly #record = new RecordLayout();
  /** By `xid | 0`, which V8 need not box. Those that a crash has ended stay. */
  #open = new Map<number, Work>();
  #ended = 0;
  readonly #doomed = new Map<number, Lsn>();
  #catalogs: Catalogs | null = null;
  #order = 0;
  #latest = new Work(0);

  constructor(options: Following) {
    this.#options = options;
    this.#base = options.base;
  }

  /** @throws LostTrack; PgorbitError `wal-invalid` */
  take(view: DataView, at: number): void {
    const rmid = view.getUint8(at + 17);
    if (WANTED[rmid] === 0) return;
    const record = this.#record;
    const why = record.read(view, at, view.getUint32(at, true));
    if (why !== null) throw malformed(this.#options.position(), why, 'run `pgorbit backup verify`');
    const xid = view.getUint32(at + 4, true);
    const info = view.getUint8(at + 16);
    const kind = (info >> 4) & 7;
    if (rmid === XACT) {
      if (kind !== PREPARE && kind <= ABORT_PREPARED)
        this.#end(xid, info, kind === COMMIT || kind === COMMIT_PREPARED);
    } else if (record.count > 0) {
      const { database, relation } = record.blocks[0]!;
      const isMany = rmid === HEAP2 && kind === MULTI_INSERT;
      const action = rmid === HEAP ? HEAP_ACTIONS[kind]! : isMany ? 'multi-insert' : 'other';
      const file = this.#base.files.get(database, relation);
      if (file !== undefined)
        this.#replay(file, action, xid, action !== 'other' && (info & INIT_PAGE) !== 0);
      else if ((action === 'delete' || action === 'update') && database !== 0)
        this.#count(xid, action);
      else if ((action === 'insert' || isMany) && database !== 0)
        this.#work(xid).tally(database, relation).inserted += 1;
    } else if (rmid === MESSAGE) {
      const mark = parseMark(record.main());
      if (mark !== null) (this.#work(xid).marks ??= []).push(mark);
    } else this.#noteFiles(rmid, kind, xid);
  }

  #work(xid: number): Work {
    if (this.#latest.xid === (xid | 0)) return this.#latest;
    let work = this.#open.get(xid | 0);
    if (work === undefined) this.#open.set(xid | 0, (work = new Work(xid | 0)));
    return (this.#latest = work);
  }

  #count(xid: number, action: 'delete' | 'update'): void {
    const record = this.#record;
    const { view, dataAt } = record;
    const { database, relation, block } = record.blocks[0]!;
    const work = this.#work(xid);
    const tally = work.tally(database, relation);
    const flags = view.getUint8(dataAt + 7);
    work.rows += 1;
    if (action === 'update')
      tally.update(
        oldBlockOf(record) * ROWS_IN_BLOCK + view.getUint16(dataAt + 4, true),
        block * ROWS_IN_BLOCK + view.getUint16(dataAt + 12, true),
      );
    else if (flags & DELETE_IS_MOVE) tally.moved += 1;
    else if ((flags & DELETE_IS_SUPER) === 0) tally.deleted += 1;
  }

  #noteFiles(rmid: number, kind: number, xid: number): void {
    const { files } = this.#base;
    const { view, dataAt } = this.#record;
    const field = (index: number): number => view.getUint32(dataAt + 4 * index, true);
    if (rmid === RELMAP) files.noteMap(field(0), this.#record.main().subarray(12));
    else if (rmid === DBASE && kind === WAL_LOG) files.createDatabase(field(0), null);
    // ALTER DATABASE … SET TABLESPACE copies a database onto itself.
    else if (rmid === DBASE && kind === FILE_COPY && field(0) !== field(2))
      files.createDatabase(field(0), field(2));
    else if (rmid === STORAGE && kind === STORAGE_TRUNCATE && field(0) === 0) {
      const work = this.#open.get(xid | 0);
      if (work?.changes) work.tally(field(2), field(3)).isEmptied = true;
    }
  }

  #replay(file: HeapFile, action: Action, xid: number, isNewPage: boolean): void {
    const { database, catalog } = file;
    const { position, consistentAt } = this.#options;
    const rows = file.replay(this.#record, action, xid, isNewPage);
    if (rows === null) {
      // The backup may lack a file that was deleted while it was taken.
      if (position() < consistentAt) return;
      throw new LostTrack(`the record at ${formatLsn(position())} changes an unknown row`);
    }
    const { removed, added } = rows;
    if (catalog === DATABASE) {
      // Before 15.4, the row is deleted without having been marked.
      const row = action === 'delete' ? removed! : added.find(isInvalid);
      if (row && !this.#doomed.has(oidOf(row))) this.#doomed.set(oidOf(row), position());
    }
    if (action === 'other' || action === 'in-place') return;
    if (catalog === ATTRIBUTE && action !== 'update') return;
    this.#base.uncommitted.add(xid);
    for (const row of removed === null ? added : [removed, ...added]) {
      if (catalog === CLASS && row !== removed) this.#base.files.noteRelation(database, row);
      this.#note(xid, { order: this.#order++, database, catalog, row, isAdded: row !== removed });
    }
  }

  #note(xid: number, change: Change): void {
    const work = this.#work(xid);
    work.database ||= change.database;
    (work.changes ??= []).push(change);
  }

  /** Whether its commit is of interest however few rows it has touched. */
  #isNotable({ changes, marks, database, tallies }: Work): boolean {
    if (changes !== null || marks !== null) return true;
    for (const { deleted, file } of tallies)
      if (deleted > 0 && this.#catalogs?.of(database).ownerOf(file) === LARGE_OBJECT_METADATA)
        return true;
    return false;
  }

  #isOlderThanBackup(xid: number): boolean {
    return (this.#base.nextXid - 1 - xid) >>> 30 === 0;
  }

  #end(xid: number, info: number, commits: boolean): void {
    // An old Map rebuilds its table in V8's old generation, where the former ones pile up.
    if (++this.#ended > RENEWED_AFTER + this.#open.size)
      [this.#open, this.#ended] = [new Map(this.#open), 0];
    const { view, dataAt } = this.#record;
    const xinfo = info & HAS_INFO ? view.getUint32(dataAt + 8, true) : 0;
    const work = this.#open.get(xid | 0);
    const isSmall = work === undefined || (!this.#isNotable(work) && work.rows < this.leastRows);
    if (
      isSmall &&
      (xinfo & CONCERNS_MORE) === 0 &&
      this.#catalogs !== null &&
      !this.#isOlderThanBackup(xid)
    )
      this.#open.delete(xid | 0);
    else
      this.#conclude(parseEnding(this.#record.main(), xinfo, xid, this.#base.files.major), commits);
  }

  #conclude(ending: Ending, commits: boolean): void {
    const { files, uncommitted } = this.#base;
    const { position, consistentAt, onCommit } = this.#options;
    if (this.#catalogs === null && position() >= consistentAt)
      this.#catalogs = new Catalogs(files, uncommitted, (xid, change) => {
        if (this.#isOlderThanBackup(xid)) this.#note(xid, change);
      });
    const works: Work[] = [];
    let [rows, isNotable] = [0, false];
    for (const xid of ending.xids) {
      const work = this.#open.get(xid | 0);
      if (commits) uncommitted.delete(xid);
      if (work === undefined) continue;
      this.#open.delete(xid | 0);
      works.push(work);
      rows += work.rows;
      isNotable ||= this.#isNotable(work);
    }
    for (const { database, number } of ending.unlinked) files.forget(database, number);
    const [catalogs, isPartial] = [this.#catalogs, this.#isOlderThanBackup(ending.xids[0]!)];
    if (!commits || catalogs === null || !(isNotable || isPartial || rows >= this.leastRows))
      return;
    const changes = works.flatMap((work) => work.changes ?? []).sort((a, b) => a.order - b.order);
    onCommit({
      ...ending,
      lsn: position(),
      database: works.find(({ database }) => database !== 0)?.database ?? 0,
      changes,
      tallies: works.flatMap(({ tallies }) => tallies),
      marks: works.flatMap(({ marks }) => marks ?? []),
      isPartial,
      catalogs,
      doomed: this.#doomed,
    });
    catalogs.commit(changes);
    for (const oid of this.#doomed.keys())
      if (!catalogs.databases.has(oid)) this.#doomed.delete(oid);
  }
}
