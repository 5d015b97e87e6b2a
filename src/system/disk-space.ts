/** Reads the space of a file system, and waits for it. */
import { dirname, join } from 'node:path';
import { errnoOf, isFull } from './errors.ts';
import { fileSystemOf } from './filesystem.ts';
import { listMounts } from './mounts.ts';
import { open, realpath, stat, statfs } from './paths/fs.ts';
import { bootId } from './proc.ts';
import { sleep } from './lifecycle.ts';

const RETRY_MS = 500;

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

/** Each subvolume of btrfs has a device number of its own, but all have that of their mount. */
async function fileSystemNumber(path: string): Promise<string> {
  const { dev } = await stat(path);
  if ((await fileSystemOf(path)) !== 'btrfs') return String(dev);
  const real = `${await realpath(path)}/`;
  const above = (await listMounts()).filter(({ mountPoint }) =>
    real.startsWith(join(mountPoint, '/')),
  );
  const nearest = above.toSorted((a, b) => a.mountPoint.length - b.mountPoint.length).at(-1);
  return nearest?.fs === 'btrfs' ? nearest.device : String(dev);
}

/** Like diskSpace(), with an `id` that two paths share only if they are on one file system. */
export async function measureDisk(
  path: string,
): Promise<{ id: string; freeBytes: number; totalBytes: number }> {
  try {
    return { id: `${bootId()}/${await fileSystemNumber(path)}`, ...(await diskSpace(path)) };
  } catch (error) {
    if (errnoOf(error) !== 'ENOENT' || dirname(path) === path) throw error;
    return measureDisk(dirname(path));
  }
}

/** For the account of space (model/space.ts). */
export const diskAt = async (
  path: string,
): Promise<Awaited<ReturnType<typeof measureDisk>> & { place: string }> => ({
  ...(await measureDisk(path)),
  place: `the disk of ${path}`,
});

/**
 * Whether the file system of an existing file is read-only. After an error, ext4 keeps the flags of
 * its mount, so only opening a file tells. That writes nothing, and does not wait for a frozen disk.
 */
export async function isOnReadOnlyDisk(file: string): Promise<boolean> {
  try {
    await (await open(file, 'r+')).close();
    return false;
  } catch (error) {
    return errnoOf(error) === 'EROFS';
  }
}

/** Repeats `write` for as long as it finds the disk full. */
export async function whenSpace(write: () => Promise<void>, signal: AbortSignal): Promise<void> {
  for (; ; await sleep(RETRY_MS, signal)) {
    try {
      return await write();
    } catch (error) {
      if (!isFull(error) || signal.aborted) throw error;
    }
  }
}
