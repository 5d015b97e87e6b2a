/**
 * The visibility map of a table in a combined backup.
 *
 * When a change to a table clears bits in the visibility map, the WAL record does not reference the
 * block of the map (heap_insert(), heap_update(), heap_delete() and heap_lock_tuple() up to
 * PostgreSQL 18; replay clears the bits anyway). So WAL summaries do not list this block, and an
 * incremental backup keeps an old version of it. With the old map, the restored server would
 * wrongly treat pages as all-visible, and index-only scans would return deleted rows.
 *
 * The WAL record does reference the block of the table, though. So a bit is kept only if the block
 * of the map comes from the same backup as the block of the table, or from a newer one. Clearing a
 * bit is always safe, because the next vacuum sets it again. A WAL record that sets a bit
 * references both blocks. Pure.
 */
import { BLOCK_BYTES } from './header.ts';

const PAGE_HEADER_BYTES = 24;
/**
 * The map has two bits for each block of the table, all-visible and all-frozen: a byte covers four
 * blocks.
 */
const PER_BYTE = 4;

/** Number of table blocks that one page of the map covers. */
export const TABLE_BLOCKS = (BLOCK_BYTES - PAGE_HEADER_BYTES) * PER_BYTE;

/**
 * The table to whose visibility map the file `path` belongs, or null for any other file. The map
 * has only one segment, because a segment covers a table of 32 TB.
 */
export function tableOf(path: string): string | null {
  return /^(.*\/\d+)_vm$/.exec(path)?.[1] ?? null;
}

/**
 * @param page is the page of the map with the number `number`.
 * @param keeps returns whether the bits for a block of the table may stay.
 * @returns whether the page was changed.
 */
export function clearStale(
  page: Buffer,
  number: number,
  keeps: (block: number) => boolean,
): boolean {
  let changed = false;
  for (let at = PAGE_HEADER_BYTES; at < BLOCK_BYTES; at++) {
    const bits = page[at]!;
    if (bits === 0) continue;
    let kept = bits;
    for (let n = 0; n < PER_BYTE; n++)
      if (!keeps(number * TABLE_BLOCKS + (at - PAGE_HEADER_BYTES) * PER_BYTE + n))
        kept &= ~(3 << (2 * n));
    if (kept === bits) continue;
    page[at] = kept;
    changed = true;
  }
  return changed;
}
