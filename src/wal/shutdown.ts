/** Finds out whether WAL ends with a shutdown checkpoint, by reading only its last pages. */
import type { Lsn } from '../system/lsn.ts';
import { decodePageHeader, firstRecordOffset, WAL_PAGE } from './page.ts';
import { RM_XLOG_ID } from './record.ts';
import { RecordWalker } from './walker.ts';

/** The offsets of xl_info and xl_rmid. XLOG_CHECKPOINT_SHUTDOWN is 0 in the high bits of xl_info. */
const INFO_AT = 16;
const RMID_AT = 17;
const PAGE = BigInt(WAL_PAGE);

export interface WalPages {
  systemIdentifier: bigint;
  segmentSize: number;
  timeline: number;
  /** The page at this position; null if its segment is missing. */
  read(page: Lsn): Promise<Uint8Array | null>;
}

/**
 * The start of the record that ends at `end`, if that is a shutdown checkpoint and no valid record
 * follows on its page. A checkpoint is shorter than a page, so it begins on that page or the one
 * before.
 */
export async function shutdownCheckpointAt(wal: WalPages, end: Lsn): Promise<Lsn | null> {
  const lastPage = ((end - 1n) / PAGE) * PAGE;
  const pages: Uint8Array[] = [];
  for (const address of [lastPage, lastPage - PAGE]) {
    const page = await wal.read(address);
    if (page?.length !== WAL_PAGE) return null;
    pages.unshift(page);
    const header = decodePageHeader(page);
    const offset = firstRecordOffset(header);
    const start = address + BigInt(offset);
    if (offset === WAL_PAGE || start >= end) continue;
    let found: Lsn | null = null;
    const walker = new RecordWalker({
      ...wal,
      start,
      magic: header.magic,
      timelines: new Set(Array.from({ length: wal.timeline }, (_, i) => i + 1)),
      onRecord({ start: at, head }) {
        found = head[RMID_AT] === RM_XLOG_ID && (head[INFO_AT]! & 0xf0) === 0 ? at : null;
      },
    });
    for (const one of pages) walker.feed(one);
    return walker.end === end ? found : null;
  }
  return null;
}
