/** Reads the space of a file system. */
import { dirname } from 'node:path';
import { errnoOf } from './errors.ts';
import { statfs } from './paths/fs.ts';

/** `path` need not exist yet. Blocks that the file system keeps for root do not count as free. */
export async function diskSpace(path: string): Promise<{ freeBytes: number; totalBytes: number }> {
  try {
    const { bavail, blocks, bsize } = await statfs(path);
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  } catch (error) {
    if (errnoOf(error) !== 'ENOENT' || dirname(path) === path) throw error;
    return diskSpace(dirname(path));
  }
}
