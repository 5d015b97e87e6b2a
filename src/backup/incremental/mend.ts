/**
 * Corrects the visibility map of a table while the map is rebuilt from several backups. Reads the
 * data that visibility.ts needs for this.
 */
import { BLOCK_BYTES, SEGMENT_BLOCKS } from './header.ts';
import type { Descent } from './lineage.ts';
import { isNewPage, setPageChecksum } from './page.ts';
import { partsOf, type Mend, planOf } from './rebuild.ts';
import type { FilePlan } from './plan.ts';
import { TABLE_BLOCKS, clearStale } from './visibility.ts';

/** Returns a function that clears the bits of table blocks that are newer than their map page. */
export function mendMap(
  all: readonly Pick<Descent, 'dir' | 'manifest' | 'control'>[],
  table: string,
): Mend {
  const checksums = all.at(-1)!.control.dataChecksumVersion !== 0;
  // A page of the map covers about a quarter of a 1 GB segment of the table, so the plans of at
  // most two segments are needed at a time.
  const plans = new Map<number, FilePlan>();
  const load = async (segment: number): Promise<void> => {
    if (plans.has(segment)) return;
    for (const one of plans.keys()) if (one < segment - 1) plans.delete(one);
    plans.set(segment, await planOf(partsOf(all, segment === 0 ? table : `${table}.${segment}`)));
  };
  return async (piece, first, layer) => {
    for (let at = 0; at < piece.length; at += BLOCK_BYTES) {
      const page = piece.subarray(at, at + BLOCK_BYTES);
      const number = first + at / BLOCK_BYTES;
      if (isNewPage(page)) continue;
      await load(Math.floor((number * TABLE_BLOCKS) / SEGMENT_BLOCKS));
      await load(Math.floor(((number + 1) * TABLE_BLOCKS - 1) / SEGMENT_BLOCKS));
      // Layers are counted from the newest backup: a higher number is an older backup.
      const keeps = (block: number): boolean =>
        (plans.get(Math.floor(block / SEGMENT_BLOCKS))!.layerOf(block % SEGMENT_BLOCKS) ?? -1) >=
        layer;
      if (clearStale(page, number, keeps) && checksums) setPageChecksum(page, number);
    }
  };
}
