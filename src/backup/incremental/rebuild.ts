/** Rebuilds one file from its full copy and later incremental files, with bounded memory. */
import { open, type FileHandle } from '../../system/paths/fs.ts';
import { type ChecksumAlgorithm, makeChecksum } from '../../engine/basebackup/checksum.ts';
import { BLOCK_BYTES, readExactly, readHeader, incrementalOf } from './header.ts';
import { type FilePlan, type Layer, planFile } from './plan.ts';
import { inside } from '../../system/files.ts';
import type { Descent } from './lineage.ts';
import { withFile } from '../../system/durable.ts';

/** The file is written in pieces of at most 1 MB. */
const RUN_BLOCKS = 128;

/** The file in one backup. `shown` is its name in messages. */
export interface Part {
  file: Buffer;
  shown: string;
  whole: boolean;
  /** The size in the backup's manifest. */
  size?: number;
}

export type Rebuilt = { copyOf: number } | { size: number; hex: string };

/**
 * Changes blocks before they are written. `piece` contains the blocks from number `block` on, all
 * of them from layer `layer`.
 */
export type Mend = (piece: Buffer, block: number, layer: number) => Promise<void>;

/**
 * @param parts from the newest backup back to the one that has the whole file.
 * @param mend corrects the blocks; null if they need no correction.
 * @returns `copyOf` if one of the parts is identical to the rebuilt file: the index of that part.
 * Then nothing is written. Otherwise returns the size and the checksum of the file that was written
 * to `to`.
 * Throws PgorbitError `backup-damaged` with the name of the part, system errors, or the reason with
 * which the signal was aborted.
 */
export async function rebuildFile(
  parts: readonly Part[],
  to: Buffer,
  algorithm: ChecksumAlgorithm,
  signal: AbortSignal,
  mend: Mend | null = null,
): Promise<Rebuilt> {
  return withPlan(parts, async (plan, handles) => {
    if (plan.same !== null && mend === null) return { copyOf: plan.same };
    return withFile(to, 'wx', async (target) => {
      const checksum = makeChecksum(algorithm);
      const buffer = Buffer.allocUnsafe(RUN_BLOCKS * BLOCK_BYTES);
      let block = 0;
      for (const { layer, at, count } of plan.runs(RUN_BLOCKS)) {
        signal.throwIfAborted();
        const bytes = count * BLOCK_BYTES;
        const piece =
          layer === null
            ? buffer.fill(0, 0, bytes).subarray(0, bytes)
            : await readExactly(handles[layer]!, at, bytes, parts[layer]!.shown, buffer);
        if (layer !== null) await mend?.(piece, block, layer);
        await target.writeFile(piece);
        checksum.update(piece);
        block += count;
      }
      return { size: plan.blocks * BLOCK_BYTES, hex: checksum.hex() };
    });
  });
}

/**
 * Determines where each block of a file comes from. It does not open a whole file of known size,
 * which a delta restore may not have fetched. Throws the same errors as rebuildFile.
 */
export async function planOf(parts: readonly Part[]): Promise<FilePlan> {
  const layers: Layer[] = [];
  for (const part of parts)
    layers.push(
      part.whole && part.size !== undefined
        ? { bytes: part.size }
        : await withFile(part.file, 'r', (handle) => layerIn(handle, part)),
    );
  return planFile(layers);
}

const layerIn = async (handle: FileHandle, { shown, whole }: Part): Promise<Layer> =>
  whole ? { bytes: (await handle.stat()).size } : { header: await readHeader(handle, shown) };

async function withPlan<T>(
  parts: readonly Part[],
  work: (plan: FilePlan, handles: FileHandle[]) => Promise<T>,
): Promise<T> {
  const handles: FileHandle[] = [];
  try {
    const layers: Layer[] = [];
    for (const part of parts) {
      const handle = await open(part.file, 'r');
      handles.push(handle);
      layers.push(await layerIn(handle, part));
    }
    return await work(planFile(layers), handles);
  } finally {
    for (const handle of handles) await handle.close();
  }
}

/**
 * The parts of a file in a lineage of backups, from the newest back to the one that has the whole
 * file. Empty if no backup has the file.
 */
export function partsOf(all: readonly Pick<Descent, 'dir' | 'manifest'>[], path: string): Part[] {
  const parts: Part[] = [];
  for (const { dir, manifest } of all.toReversed()) {
    const whole = manifest.files.has(path);
    const name = whole ? path : incrementalOf(path);
    const size = manifest.files.get(name)?.size;
    if (size === undefined) return parts;
    parts.push({ file: inside(dir, name), shown: `${dir}/${name}`, whole, size });
    if (whole) return parts;
  }
  return parts;
}
