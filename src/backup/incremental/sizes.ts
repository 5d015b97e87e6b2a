/** The sizes that the files of a backup have when it is combined with those on which it builds. */
import { eachOf } from '../../system/each-of.ts';
import { errnoOf } from '../../system/errors.ts';
import { damaged } from '../info.ts';
import type { SystemFolder } from '../repository.ts';
import {
  BLOCK_BYTES,
  checkHeader,
  incrementalOf,
  MOST_HEADER_BYTES,
  SEGMENT_BLOCKS,
  standsFor,
} from './header.ts';
import type { Descent } from './lineage.ts';

/** A file is not opened to rule out fewer bytes than this. */
const WORTH_READING = 256 * 1024;
/** So many starts of files are in memory at a time. */
const HEADERS_AT_ONCE = 128;

/**
 * Upper bounds. A manifest does not say which blocks of an incremental file are new, so all of them
 * count, unless they are so many that the newest header is read.
 * @param lineage oldest first
 */
export async function restoredSizes(
  system: SystemFolder,
  lineage: readonly Descent[],
  signal: AbortSignal,
): Promise<Map<string, number>> {
  let files = new Map<string, { size: number; uncertain: number }>();
  for (const { manifest } of lineage) {
    const before = files;
    files = new Map();
    for (const { path, size } of manifest.files.values()) {
      const whole = standsFor(path);
      const earlier = whole === null ? undefined : before.get(whole);
      const blocks = size - (size % BLOCK_BYTES);
      if (earlier === undefined) files.set(path, { size, uncertain: 0 });
      else
        files.set(whole!, {
          size: Math.min(earlier.size + blocks, SEGMENT_BLOCKS * BLOCK_BYTES),
          uncertain: earlier.uncertain + blocks,
        });
    }
  }
  const sizes = new Map([...files].map(([path, { size }]) => [path, size]));
  const { manifest, info, bundle, dir } = lineage.at(-1)!;
  const paths = [...files].flatMap(([path, { uncertain }]) =>
    uncertain > WORTH_READING ? incrementalOf(path) : [],
  );
  const take = (path: string, start: Buffer | null | undefined): void => {
    if (start == null) throw damaged(`${dir}/${path} is missing`);
    const { blocks, truncation } = checkHeader(
      start,
      manifest.files.get(path)!.size,
      `${dir}/${path}`,
    );
    sizes.set(
      standsFor(path)!,
      blocks.reduce((most, block) => Math.max(most, block + 1), truncation) * BLOCK_BYTES,
    );
  };
  if (bundle === undefined)
    await eachOf(paths, system.store.atOnce, async (path) =>
      take(path, await startOf(system.store.read(`${system.dataKey(info.label)}/${path}`, signal))),
    );
  else
    for (let at = 0; at < paths.length; at += HEADERS_AT_ONCE) {
      const some = paths.slice(at, at + HEADERS_AT_ONCE);
      const starts = await bundle.pick(new Set(some), signal, MOST_HEADER_BYTES);
      for (const path of some) take(path, starts.get(path));
    }
  return sizes;
}

/** Null if the file is missing. */
async function startOf(file: AsyncIterable<Buffer>): Promise<Buffer | null> {
  let start = Buffer.alloc(0);
  try {
    for await (const piece of file) {
      start = Buffer.concat([start, piece]);
      if (start.length >= MOST_HEADER_BYTES) break;
    }
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return null;
    throw error;
  }
  return start;
}
