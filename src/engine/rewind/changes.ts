/** Collects the blocks that WAL records have changed (like parsexlog.c of pg_rewind). */
import { type DecodedRecord, decodeRecord } from '../../wal/blocks.ts';
import { type Lsn, formatLsn } from '../../system/lsn.ts';
import { RM_XLOG_ID } from '../../wal/record.ts';
import type { WalkedRecord } from '../../wal/walker.ts';
import { blockFile } from './paths.ts';
import { refusal } from './refusal.ts';

/**
 * The position of a checkpoint record, and the required fields of CheckPoint (see
 * catalog/pg_control.h).
 */
export interface CheckpointRecord {
  start: Lsn;
  redo: Lsn;
  timeline: number;
  fullPageWrites: boolean;
}

/**
 * Resource managers (access/rmgrlist.h), and their record types with the flag
 * XLR_SPECIAL_REL_UPDATE.
 */
const RM_XACT = 1;
const RM_SMGR = 2;
const RM_DBASE = 4;
const MIN_CUSTOM_RMID = 128;
const SPECIAL_UPDATE = 0x01;
const SMGR_TRUNCATE = 0x20;
const KNOWN_SPECIAL: Readonly<Record<number, { mask: number; types: readonly number[] }>> = {
  // Commit, abort, commit prepared and abort prepared, which may drop relations.
  [RM_XACT]: { mask: 0x70, types: [0x00, 0x20, 0x30, 0x40] },
  // Create and truncate a relation.
  [RM_SMGR]: { mask: 0xf0, types: [0x10, SMGR_TRUNCATE] },
  // Create a database by copying files, create one by WAL, drop one.
  [RM_DBASE]: { mask: 0xf0, types: [0x00, 0x10, 0x20] },
};

const CHECKPOINT_SHUTDOWN = 0x00;
const CHECKPOINT_ONLINE = 0x10;
const FPW_CHANGE = 0x80;

/** Returns the checkpoint if this is a checkpoint record, otherwise null. */
export function checkpointOf(record: WalkedRecord): CheckpointRecord | null {
  if (record.head[17] !== RM_XLOG_ID) return null;
  const type = record.head[16]! & 0xf0;
  if (type !== CHECKPOINT_SHUTDOWN && type !== CHECKPOINT_ONLINE) return null;
  const { dataAt } = decodeRecord(record);
  const view = new DataView(record.head.buffer, record.head.byteOffset + dataAt);
  return {
    start: record.start,
    redo: view.getBigUint64(0, true),
    timeline: view.getUint32(8, true),
    fullPageWrites: view.getUint8(16) !== 0,
  };
}

export function turnsFullPageWritesOff(record: WalkedRecord): boolean {
  if (record.head[17] !== RM_XLOG_ID || (record.head[16]! & 0xf0) !== FPW_CHANGE) return false;
  return record.head[decodeRecord(record).dataAt] === 0;
}

/** The changes in the target's WAL that are needed to plan a rewind. */
export interface Changes {
  /**
   * The changed blocks of each segment file, by path relative to the data directory. Block numbers
   * are relative to the segment.
   */
  readonly files: ReadonlyMap<string, ReadonlySet<number>>;
  /**
   * The shortest length in blocks to which a relation was truncated, by the path of its first
   * segment.
   */
  readonly truncated: ReadonlyMap<string, number>;
}

export class ChangedBlocks implements Changes {
  readonly files = new Map<string, Set<number>>();
  readonly truncated = new Map<string, number>();
  /** The file of the previous record. Successive records often change the same relation. */
  #last: { path: string; blocks: Set<number> } = { path: '', blocks: new Set() };
  readonly #version: string;

  /** @param version the name of PostgreSQL's version folder in each tablespace */
  constructor(version: string) {
    this.#version = version;
  }

  /**
   * Adds the changes of `record`. Created and dropped files need no attention: they are found by
   * comparing the lists of files, as in pg_rewind. But a truncated file may have been extended to
   * its old length with empty blocks, which WAL does not mention. Throws `wal-invalid` for a record
   * that may change files in an unknown way.
   */
  add(record: WalkedRecord): void {
    const decoded = decodeRecord(record);
    refuseUnknown(record, decoded);
    if (decoded.rmid === RM_SMGR && (decoded.info & 0xf0) === SMGR_TRUNCATE)
      this.#truncate(record, decoded);
    for (const ref of decoded.blocks) {
      if (ref.fork !== 0) continue;
      const file = blockFile(ref, this.#version);
      if (this.#last.path !== file.path) {
        const blocks = this.files.get(file.path) ?? new Set();
        this.files.set(file.path, blocks);
        this.#last = { path: file.path, blocks };
      }
      this.#last.blocks.add(file.block);
    }
  }

  /** Reads the new length and the relation from xl_smgr_truncate (catalog/storage_xlog.h). */
  #truncate(record: WalkedRecord, { dataAt }: DecodedRecord): void {
    const view = new DataView(record.head.buffer, record.head.byteOffset + dataAt);
    const [length, tablespace, database, relation] = [0, 4, 8, 12].map((at) =>
      view.getUint32(at, true),
    ) as [number, number, number, number];
    const { path } = blockFile({ tablespace, database, relation, block: 0 }, this.#version);
    this.truncated.set(path, Math.min(length, this.truncated.get(path) ?? length));
  }
}

function refuseUnknown(record: WalkedRecord, { rmid, info }: DecodedRecord): void {
  const special = KNOWN_SPECIAL[rmid];
  const unknown = (info & SPECIAL_UPDATE) !== 0 && !special?.types.includes(info & special.mask);
  if (!unknown && rmid < MIN_CUSTOM_RMID) return;
  throw refusal(
    'wal-invalid',
    `the WAL record at ${formatLsn(record.start)} (resource manager ${rmid}, type ${info}) may change files in a way that pgorbit does not support`,
  );
}
