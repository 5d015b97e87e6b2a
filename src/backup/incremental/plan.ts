/**
 * Determines which backup provides each block of a relation file, when a full backup is combined
 * with incremental backups. Pure.
 */
import { BLOCK_BYTES, type Header } from './header.ts';

/** The file in one backup: an incremental file with its header, or a whole file with its size. */
export type Layer = { header: Header } | { bytes: number };

/**
 * `count` consecutive blocks of the rebuilt file. They are read from the file of layer `layer`, or
 * are zeroes if `layer` is null.
 */
export interface Run {
  layer: number | null;
  /** The offset in that file, in bytes. */
  at: number;
  count: number;
}

export interface FilePlan {
  /** Number of blocks in the rebuilt file. */
  blocks: number;
  /**
   * The layer from which a block comes; null for a block of zeroes, or beyond the end of the file.
   */
  layerOf: (block: number) => number | null;
  /** The layer with a whole file that is identical to the rebuilt file; null if there is none. */
  same: number | null;
  /** All blocks in order, in runs of at most `most` blocks. */
  runs: (most: number) => Generator<Run>;
}

/**
 * @param layers are the parts of one file, from the newest backup back to the one that has the
 * whole file.
 *
 * A block that an incremental file does not contain comes from the next older backup if its number
 * is lower than the truncation length. Otherwise the block is zero: an older backup may have a
 * block with this number, but from before the file was truncated. A block that no backup has is
 * zero, too: when a relation is extended, the new blocks do not appear in WAL before they are used.
 */
export function planFile(layers: readonly Layer[]): FilePlan {
  const [newest] = layers;
  const blocks = newest === undefined ? 0 : lengthOf(newest);
  const from = new Int32Array(blocks).fill(-1);
  const at = new Uint32Array(blocks);
  let limit = blocks;
  for (const [index, layer] of layers.entries()) {
    if ('bytes' in layer) {
      const end = Math.min(limit, lengthOf(layer));
      for (let block = 0; block < end; block++)
        if (from[block] === -1) [from[block], at[block]] = [index, block];
      break;
    }
    for (const [place, block] of layer.header.blocks.entries())
      if (block < limit && from[block] === -1) [from[block], at[block]] = [index, place];
    limit = Math.min(limit, layer.header.truncation);
  }
  const dataAt = layers.map((layer) => ('header' in layer ? layer.header.dataAt : 0));
  const last = layers.length - 1;
  const whole = layers[last];
  const same =
    whole !== undefined &&
    'bytes' in whole &&
    whole.bytes === blocks * BLOCK_BYTES &&
    from.every((layer) => layer === last)
      ? last
      : null;
  const layerOf = (block: number): number | null =>
    block < blocks && from[block] !== -1 ? from[block]! : null;
  return { blocks, layerOf, same, runs: (most) => runsOf(from, at, dataAt, most) };
}

function lengthOf(layer: Layer): number {
  if ('bytes' in layer) return Math.floor(layer.bytes / BLOCK_BYTES);
  return layer.header.blocks.reduce(
    (most, block) => Math.max(most, block + 1),
    layer.header.truncation,
  );
}

function* runsOf(
  from: Int32Array,
  at: Uint32Array,
  dataAt: readonly number[],
  most: number,
): Generator<Run> {
  for (let begin = 0; begin < from.length;) {
    const layer = from[begin]!;
    let end = begin + 1;
    while (
      end < from.length &&
      end - begin < most &&
      from[end] === layer &&
      (layer === -1 || at[end] === at[end - 1]! + 1)
    )
      end++;
    const count = end - begin;
    yield layer === -1
      ? { layer: null, at: 0, count }
      : { layer, at: dataAt[layer]! + at[begin]! * BLOCK_BYTES, count };
    begin = end;
  }
}
