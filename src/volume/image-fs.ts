/** Chooses the file system of an image volume, and checks whether this machine can create it. */
import type { ErrorReport } from '../system/errors.ts';
import type { DriverName } from '../model/spec.ts';
import type { ImageFs } from './image-record.ts';
import { volumeFacts, type VolumeFacts } from './facts.ts';

export const NEEDS_ROOT: ErrorReport = {
  code: 'permission',
  message: 'a volume in an image file needs root, because it uses a loop device',
  hint: 'run it with sudo, or give the volume a folder on XFS or btrfs',
};

/** The file system of a new image on this machine, and the reason if it can't be created. */
export async function imageFsHere(
  driver: DriverName | 'auto',
  wanted?: ImageFs,
): Promise<{ fs: ImageFs; obstacle: ErrorReport | null }> {
  const facts = await volumeFacts();
  const fs = wanted ?? chooseImageFs(driver, facts);
  return { fs, obstacle: imageObstacle(fs, facts) };
}

/**
 * Prefers btrfs, whose snapshots take the same short time for any amount of data. XFS is used for
 * the driver `reflink`, and if btrfs is not available.
 */
export function chooseImageFs(driver: DriverName | 'auto', facts: VolumeFacts): ImageFs {
  if (driver === 'reflink') return 'xfs';
  if (driver === 'btrfs') return 'btrfs';
  const hasBtrfs = facts.btrfsProgs && facts.kernelBtrfs;
  return !hasBtrfs && facts.xfsProgs && facts.kernelXfs ? 'xfs' : 'btrfs';
}

/**
 * Returns the reason why this machine can't create an image volume with this file system, or null.
 */
export function imageObstacle(fs: ImageFs, facts: VolumeFacts): ErrorReport | null {
  if (!facts.root) return NEEDS_ROOT;
  if (!facts.loop)
    return {
      code: 'volume-failed',
      message: 'this machine has no loop devices (/dev/loop-control is missing)',
      hint: 'modprobe loop; in a container, start it with --privileged',
    };
  const programs = fs === 'btrfs' ? facts.btrfsProgs : facts.xfsProgs;
  const kernel = fs === 'btrfs' ? facts.kernelBtrfs : facts.kernelXfs;
  if (!programs)
    return {
      code: 'volume-failed',
      message: `the programs of ${fs} are missing`,
      hint: `apt-get install ${fs === 'btrfs' ? 'btrfs-progs' : 'xfsprogs'}`,
    };
  if (!kernel)
    return {
      code: 'volume-failed',
      message: `this kernel does not know ${fs}`,
      hint:
        fs === 'btrfs'
          ? 'use XFS: --fs xfs, or `driver: reflink`'
          : 'use btrfs: --fs btrfs, or `driver: btrfs`',
    };
  return null;
}

const MB = 1024 ** 2;
const DEMO_SIZES = [2048 * MB, 1024 * MB, 768 * MB];

/**
 * Returns the size for the demo's volume: at most 2 GB, and at most a quarter of the free space.
 * Returns null if there is too little space.
 */
export function demoSize(free: number): number | null {
  return DEMO_SIZES.find((size) => size <= free / 4) ?? null;
}
