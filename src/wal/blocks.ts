/**
 * Decodes the headers inside a WAL record: the blocks that the record refers to, and the position
 * of its main data (access/xlogrecord.h).
 */
import { PgorbitError } from '../system/errors.ts';
import { formatLsn, type Lsn } from '../system/lsn.ts';
import { RECORD_HEADER } from './record.ts';
import type { WalkedRecord } from './walker.ts';
import { SUPPORTED } from '../model/versions.ts';

/** A reference to a block that the record changes or restores. */
export interface BlockRef {
  /**
   * The OIDs of the tablespace and the database (0 for a shared catalog), and the relfilenumber.
   */
  tablespace: number;
  database: number;
  relation: number;
  /** The fork: 0 is the main fork, 1 the free space map, 2 the visibility map, 3 the init fork. */
  fork: number;
  block: number;
}

export interface DecodedRecord {
  rmid: number;
  /** xl_info: the flags of the resource manager and of the WAL code. */
  info: number;
  blocks: BlockRef[];
  /** The offset of the main data within the record, and their length in bytes. */
  dataAt: number;
  dataLength: number;
}

const MAX_BLOCK_ID = 32;
const ID_TOPLEVEL_XID = 252;
const ID_ORIGIN = 253;
const ID_DATA_LONG = 254;
const ID_DATA_SHORT = 255;

const FORK_MASK = 0x0f;
const HAS_IMAGE = 0x10;
const SAME_RELATION = 0x80;

const IMAGE_HAS_HOLE = 0x01;
/** The image is compressed with pglz, lz4 or zstd. */
const IMAGE_COMPRESSED = 0x04 | 0x08 | 0x10;

/** A block of a record, and where its image and its data are. */
export class BlockPart implements BlockRef {
  id = 0;
  tablespace = 0;
  database = 0;
  relation = 0;
  fork = 0;
  block = 0;
  /** The offset of its image, which its data follow, from the end of the record's headers. */
  at = 0;
  imageLength = 0;
  /** bimg_info. */
  imageFlags = 0;
  /** Where unused space was left out of the image. */
  holeAt = 0;
  dataLength = 0;
}

/** The parts of one record after another, without allocating memory for each. */
export class RecordLayout {
  /** The first `count` of them are those of the record. */
  readonly blocks: BlockPart[] = [];
  count = 0;
  view: DataView = new DataView(new ArrayBuffer(0));
  /** The offsets in `view` of the end of the headers, and of the main data. */
  blocksAt = 0;
  dataAt = 0;
  dataLength = 0;

  /**
   * Decodes the headers as DecodeXLogRecord() does (backend/access/transam/xlogreader.c, 15 to 19).
   * @returns what is wrong with them, or null
   */
  read(view: DataView, start: number, totalLength: number): string | null {
    const end = start + totalLength;
    let at = start + RECORD_HEADER;
    let blockData = 0;
    let dataLength = 0;
    let count = 0;
    try {
      while (end - at > blockData) {
        const id = view.getUint8(at++);
        if (id >= ID_DATA_LONG) {
          dataLength = id === ID_DATA_SHORT ? view.getUint8(at) : view.getUint32(at, true);
          at += id === ID_DATA_SHORT ? 1 : 4;
          break;
        } else if (id >= ID_TOPLEVEL_XID) {
          at += id === ID_ORIGIN ? 2 : 4;
          continue;
        } else if (id > MAX_BLOCK_ID) return `a block number of ${id}`;
        const part = (this.blocks[count] ??= new BlockPart());
        const flags = view.getUint8(at);
        part.id = id;
        part.fork = flags & FORK_MASK;
        part.at = blockData;
        part.dataLength = view.getUint16(at + 1, true);
        part.imageLength = 0;
        at += 3;
        if ((flags & HAS_IMAGE) !== 0) {
          part.imageLength = view.getUint16(at, true);
          part.holeAt = view.getUint16(at + 2, true);
          const image = (part.imageFlags = view.getUint8(at + 4));
          at += (image & IMAGE_HAS_HOLE) !== 0 && (image & IMAGE_COMPRESSED) !== 0 ? 7 : 5;
        }
        blockData += part.imageLength + part.dataLength;
        if ((flags & SAME_RELATION) === 0) {
          part.tablespace = view.getUint32(at, true);
          part.database = view.getUint32(at + 4, true);
          part.relation = view.getUint32(at + 8, true);
          at += 12;
        } else {
          if (count === 0) return 'it names no relation';
          const before = this.blocks[count - 1]!;
          part.tablespace = before.tablespace;
          part.database = before.database;
          part.relation = before.relation;
        }
        part.block = view.getUint32(at, true);
        at += 4;
        count += 1;
      }
    } catch {
      return 'its headers go beyond its end';
    }
    this.view = view;
    this.count = count;
    this.blocksAt = at;
    this.dataAt = end - dataLength;
    this.dataLength = dataLength;
    return at + blockData === this.dataAt
      ? null
      : 'the lengths of its parts do not add up to its total length';
  }

  /** Like the next two, this is valid only as long as the bytes of the record are. */
  image(part: BlockPart): Buffer {
    return this.#bytes(this.blocksAt + part.at, part.imageLength);
  }

  data(part: BlockPart): Buffer {
    return this.#bytes(this.blocksAt + part.at + part.imageLength, part.dataLength);
  }

  main(): Buffer {
    return this.#bytes(this.dataAt, this.dataLength);
  }

  #bytes(at: number, length: number): Buffer {
    return Buffer.from(this.view.buffer, this.view.byteOffset + at, length);
  }
}

export const malformed = (start: Lsn, why: string, hint: string): PgorbitError =>
  new PgorbitError(
    'wal-invalid',
    `the WAL record at ${formatLsn(start)} is not laid out as one of PostgreSQL ${SUPPORTED}: ${why}`,
    { hint },
  );

const layout = new RecordLayout();

/**
 * @throws PgorbitError `wal-invalid` if the lengths in the headers do not add up to the length of
 * the record
 */
export function decodeRecord(
  record: Pick<WalkedRecord, 'start' | 'totalLength' | 'head'>,
): DecodedRecord {
  const { head, totalLength } = record;
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  const why = layout.read(view, 0, totalLength);
  if (why !== null) throw malformed(record.start, why, 'reinitialize this member');
  const blocks = layout.blocks
    .slice(0, layout.count)
    .map(({ tablespace, database, relation, fork, block }) => ({
      tablespace,
      database,
      relation,
      fork,
      block,
    }));
  const { dataAt, dataLength } = layout;
  return { rmid: view.getUint8(17), info: view.getUint8(16), blocks, dataAt, dataLength };
}
