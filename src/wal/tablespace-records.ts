/**
 * Finds the WAL records of CREATE TABLESPACE and DROP TABLESPACE (commands/tablespace.h), and
 * determines how to change a record of CREATE TABLESPACE so that its location is empty. With an
 * empty location, replay uses a folder in pg_tblspc instead of a link to the location (see
 * create_tablespace_directories() in src/backend/commands/tablespace.c).
 */
import { segmentOffset, type Lsn } from '../system/lsn.ts';
import { decodeRecord } from './blocks.ts';
import { CRC32C_INIT, crc32cFinish, crc32cUpdate } from './crc32c.ts';
import { LONG_HEADER, SHORT_HEADER, WAL_PAGE } from './page.ts';
import { RECORD_CRC_AT, RECORD_HEADER } from './record.ts';
import type { WalkedRecord } from './walker.ts';

const RM_TBLSPC_ID = 5;
const XLOG_TBLSPC_CREATE = 0x00;
/** The OID `ts_id` comes before the location `ts_path` in xl_tblspc_create_rec. */
const OID_BYTES = 4;

export interface ByteChange {
  at: Lsn;
  from: number;
  to: number;
}

export interface TablespaceRecord {
  /** The OID of the tablespace. */
  tablespace: number;
  /** The bytes to change. There are none if the record has no location. */
  changes: ByteChange[];
}

/** Decodes a record of CREATE TABLESPACE or DROP TABLESPACE. Returns null for any other record. */
export function tablespaceRecord(
  record: WalkedRecord,
  segmentSize: number,
): TablespaceRecord | null {
  const { head, start } = record;
  if (head[17] !== RM_TBLSPC_ID) return null;
  const { info, dataAt } = decodeRecord(record);
  const tablespace = new DataView(head.buffer, head.byteOffset).getUint32(dataAt, true);
  const pathAt = dataAt + OID_BYTES;
  if ((info & 0xf0) !== XLOG_TBLSPC_CREATE || head[pathAt] === 0)
    return { tablespace, changes: [] };
  // `head` contains the whole record, because PostgreSQL refuses longer locations.
  const changed = Buffer.from(head);
  changed[pathAt] = 0;
  const data = crc32cUpdate(CRC32C_INIT, changed, RECORD_HEADER);
  changed.writeUInt32LE(crc32cFinish(crc32cUpdate(data, changed, 0, RECORD_CRC_AT)), RECORD_CRC_AT);
  const changes = [
    RECORD_CRC_AT,
    RECORD_CRC_AT + 1,
    RECORD_CRC_AT + 2,
    RECORD_CRC_AT + 3,
    pathAt,
  ].map((offset) => ({
    at: positionIn(start, offset, segmentSize),
    from: head[offset]!,
    to: changed[offset]!,
  }));
  return { tablespace, changes };
}

/** The WAL position of byte `offset` of a record, allowing for a page header in between. */
function positionIn(start: Lsn, offset: number, segmentSize: number): Lsn {
  const room = WAL_PAGE - Number(start % BigInt(WAL_PAGE));
  if (offset < room) return start + BigInt(offset);
  const page = start + BigInt(room);
  const header = segmentOffset(page, segmentSize) === 0 ? LONG_HEADER : SHORT_HEADER;
  return page + BigInt(header + offset - room);
}
