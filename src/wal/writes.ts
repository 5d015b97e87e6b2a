/**
 * Tells the commits of clients from those of maintenance, in a sequence of WAL records. The numbers
 * are those of access/rmgrlist.h, xact.h and heapam_xlog.h in PostgreSQL 15 to 19. Pure.
 *
 * A commit is a client's unless something shows otherwise, because a transaction that changes only
 * unlogged tables leaves nothing in the WAL but its commit. It is maintenance only if all records of
 * its transaction were seen: a client may have loaded a table long before it runs ANALYZE.
 */
import { decodeRecord } from './blocks.ts';
import type { WalkedRecord } from './walker.ts';

const [XLOG, XACT, STORAGE, STANDBY, HEAP2, HEAP] = [0, 1, 2, 8, 9, 10];
/** CLOG, MultiXact, Standby, the indexes and CommitTs: they only accompany other records. */
const ACCOMPANYING = new Set([3, 6, 8, 11, 12, 13, 14, 16, 17, 18]);

const CHECKPOINT_SHUTDOWN = 0x00;
const RUNNING_XACTS = 0x10;
/** The size of xl_running_xacts without its ids, and the offset of the next id in it. */
const RUNNING = { size: 24, nextXid: 12 };
const RESTORE_POINT = 0x70;
const STORAGE_TRUNCATE = 0x20;
const HEAP2_MULTI_INSERT = 0x50;
const HEAP_INPLACE = 0x70;
const [COMMIT, PREPARE, ABORT, COMMIT_PREPARED] = [0x00, 0x10, 0x20, 0x30];
/** Of heap and transaction records: the bit above is a flag. */
const OPERATION = 0x70;
const XACT_HAS_INFO = 0x80;
const XINFO_HAS_SUBXACTS = 0x02;

/** pg_statistic, pg_statistic_ext_data and their TOAST tables, unless VACUUM FULL has moved them. */
const STATISTICS = new Set([2619, 2840, 3429, 3430]);

/** The offsets of the time in xl_xact_prepare, and of what follows it in other records. */
const PREPARED_AT = 16;
const AFTER_TIME = 8;
/** PostgreSQL counts microseconds from this moment. */
const EPOCH_MS = Date.UTC(2000, 0, 1);

/** What the records of a transaction show. Each kind overrides those before it. */
const KINDS = ['maintenance', 'change', 'own'] as const;
type Kind = (typeof KINDS)[number];

type WalRecord = Pick<WalkedRecord, 'start' | 'totalLength' | 'head'>;

export class ClientCommits {
  /** When the transactions that count as maintenance have committed. They may have changed unlogged tables too. */
  readonly maintenance = new Map<number, Date>();
  readonly #mark: Buffer;
  readonly #open = new Map<number, Kind>();
  /** The transactions of which no record precedes the first one taken: all, or those from this id on. */
  #whole: 'all' | number | null;

  /**
   * @param mark the name of the restore point that pgorbit's own transactions create
   * @param isQuiet whether no transaction is open at the first record
   */
  constructor(mark: string, isQuiet = false) {
    this.#whole = isQuiet ? 'all' : null;
    this.#mark = Buffer.from(`${mark}\0`);
  }

  /** @returns the time at which a client has committed or prepared, if this record says so */
  take(record: WalRecord): Date | null {
    const bytes = Buffer.from(record.head.buffer, record.head.byteOffset, record.head.length);
    const xid = bytes.readUInt32LE(4);
    if (bytes[17] === XACT) return this.#end(record, bytes, xid);
    if (bytes[17] === XLOG || bytes[17] === STANDBY) this.#noteWhole(record, bytes);
    const kind = xid === 0 ? null : this.#kindOf(record, bytes);
    const before = this.#open.get(xid) ?? 'maintenance';
    if (kind !== null && KINDS.indexOf(kind) >= KINDS.indexOf(before)) this.#open.set(xid, kind);
    return null;
  }

  #noteWhole(record: WalRecord, bytes: Buffer): void {
    const [rmid, info] = [bytes[17], bytes[16]! & 0xf0];
    if (rmid === XLOG && info === CHECKPOINT_SHUTDOWN) this.#whole = 'all';
    if (rmid !== STANDBY || info !== RUNNING_XACTS || this.#whole === 'all') return;
    // No id is assigned while this record is written.
    const { dataAt, dataLength } = decodeRecord(record);
    const ids = bytes.readUInt32LE(dataAt) + bytes.readUInt32LE(dataAt + 4);
    if (dataLength === RUNNING.size + 4 * ids)
      this.#whole ??= bytes.readUInt32LE(dataAt + RUNNING.nextXid);
  }

  #kindOf(record: WalRecord, bytes: Buffer): Kind | null {
    const { rmid, info, blocks, dataAt } = decodeRecord(record);
    const operation = info & OPERATION;
    const ofRows = STATISTICS.has(blocks[0]?.relation ?? 0) ? 'maintenance' : 'change';
    switch (rmid) {
      case XLOG: {
        const name = bytes.subarray(dataAt + AFTER_TIME, dataAt + AFTER_TIME + this.#mark.length);
        return (info & 0xf0) === RESTORE_POINT && name.equals(this.#mark) ? 'own' : null;
      }
      // VACUUM needs a transaction id to cut off empty pages.
      case STORAGE:
        return operation === STORAGE_TRUNCATE ? 'maintenance' : 'change';
      case HEAP2:
        return operation === HEAP2_MULTI_INSERT ? ofRows : null;
      case HEAP:
        return operation === HEAP_INPLACE ? null : ofRows;
      default:
        return ACCOMPANYING.has(rmid) ? null : 'change';
    }
  }

  #end(record: WalRecord, bytes: Buffer, xid: number): Date | null {
    const { info, dataAt } = decodeRecord(record);
    const timeAt = (offset: number): Date =>
      new Date(EPOCH_MS + Number(bytes.readBigInt64LE(dataAt + offset) / 1000n));
    const operation = info & OPERATION;
    if (operation === PREPARE) return timeAt(PREPARED_AT);
    if (operation === COMMIT_PREPARED) return timeAt(0);
    if (operation !== COMMIT && operation !== ABORT) return null;
    const kind = this.#open.get(xid);
    this.#open.delete(xid);
    if (operation === ABORT || kind === 'own') return null;
    // The records of subtransactions have other ids. Maintenance uses none.
    const hasSubtransactions =
      (info & XACT_HAS_INFO) !== 0 &&
      (bytes.readUInt32LE(dataAt + AFTER_TIME) & XINFO_HAS_SUBXACTS) !== 0;
    // Ids wrap around.
    const isWhole =
      this.#whole === 'all' || (this.#whole !== null && ((xid - this.#whole) | 0) >= 0);
    if (kind !== 'maintenance' || !isWhole || hasSubtransactions) return timeAt(0);
    this.maintenance.set(xid, timeAt(0));
    return null;
  }
}
