/**
 * A volume in an image file on a loop device, for hosts whose file system cannot clone files. Needs
 * root.
 *
 * The image is fully allocated. If it were sparse and the host's disk filled up, writes would fail
 * with I/O errors, from which PostgreSQL does not recover. A full volume gives a clean "no space"
 * error instead.
 *
 * The record beside the image is written before the image itself, so that after a crash the files
 * are known to be pgorbit's: the next createImage replaces an incomplete image, and destroyImage
 * removes it.
 */
import { randomUUID } from 'node:crypto';
import { dirname, resolve } from 'node:path';
import { mkdir, readdir, rm, rmdir, stat, statfs, truncate } from '../system/paths/fs.ts';
import { errnoOf, PgorbitError } from '../system/errors.ts';
import { complaint, run, which } from './command.ts';
import { exists, syncFolder, withFile } from '../system/durable.ts';
import {
  imageRecordAt,
  readImageRecord,
  recordFile,
  requireImageRecord,
  writeImageRecord,
  type ImageFs,
} from './image-record.ts';
import { NEEDS_ROOT } from './image-fs.ts';
import { attachLoop, detachLoop, loopsOf, mountDevice, mustRun, unmount } from './loop.ts';
import type { ImageRecord } from '../contract/member-files.ts';
import { pathOf, withHeld, withOwn } from '../system/paths/held.ts';
import { listMounts } from '../system/mounts.ts';

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;

/**
 * The smallest sizes that mkfs accepts, rounded up: for btrfs with duplicated metadata, and for XFS
 * since xfsprogs 5.19.
 */
const SMALLEST_IMAGE: Record<ImageFs, number> = { btrfs: 128 * MIB, xfs: 300 * MIB };

export interface CreateImageOptions {
  imageFile: string;
  mountPoint: string;
  /** In bytes. */
  size: number;
  fs: ImageFs;
  signal?: AbortSignal | undefined;
}

/**
 * Creates an image and mounts it. If the image already exists with the same file system and mount
 * point, it is only mounted.
 * @throws `permission` without root; `volume-failed` if a program is missing or fails;
 * `volume-full` if the host's disk lacks the space (nothing is changed then); `not-ours` or
 * `unsafe` if other files are in the way.
 */
export async function createImage(options: CreateImageOptions): Promise<ImageRecord> {
  const image = resolve(options.imageFile);
  const mountPoint = resolve(options.mountPoint);
  const { size, fs } = options;
  await requireTools(fs);
  if (size < SMALLEST_IMAGE[fs]) {
    throw new PgorbitError('usage', `an image of ${size} bytes is too small for ${fs}`, {
      hint: `the minimum is ${SMALLEST_IMAGE[fs] / MIB} MB`,
    });
  }
  const before = await readImageRecord(image);
  const there = await exists(image);
  // A missing image may hold data, and come back. It is not replaced.
  if (before?.state === 'ready') return reuse(before, mountPoint, fs);
  if (before) await discardImage(before);
  else if (there) {
    throw new PgorbitError('not-ours', `${image} exists, and pgorbit did not make it`, {
      hint: 'name another image file',
    });
  }
  await mkdir(dirname(image), { recursive: true });
  await requireRoom(dirname(image), size);
  const madeMountPoint = await requireMountPoint(mountPoint);
  const record: ImageRecord = {
    format: 1,
    image,
    mountPoint,
    fs,
    size,
    uuid: randomUUID(),
    state: 'creating',
    madeMountPoint,
    madeAt: new Date().toISOString(),
  };
  await writeImageRecord(record);
  try {
    await withFile(image, 'wx', async (handle) => {
      await allocate(record, pathOf(handle), size, options.signal);
      await makeFileSystem(record, pathOf(handle), options.signal);
    });
    await attachAndMount(record);
    const ready: ImageRecord = { ...record, state: 'ready' };
    await writeImageRecord(ready);
    return ready;
  } catch (error) {
    await discardImage(record);
    throw error;
  }
}

/**
 * Mounts an image, for example after a reboot. Does nothing if it is mounted.
 * @throws `not-ours` if pgorbit did not create the image, or if it now contains a different file
 * system.
 */
export async function mountImage(imageFile: string): Promise<ImageRecord> {
  const record = await requireImageRecord(imageFile);
  await requireTools(record.fs);
  if (record.state !== 'ready') {
    throw new PgorbitError('volume-failed', `${record.image} is incomplete`, {
      hint: 'run `pgorbit volume create` to create it again',
    });
  }
  if (!(await exists(record.image))) {
    throw new PgorbitError('volume-failed', `image ${record.image} does not exist`, {
      hint: `restore it, or remove ${recordFile(record.image)} to give its data up`,
    });
  }
  await attachAndMount(record);
  return record;
}

/** Calls mountImage() if the volume at `path` is an image. @returns whether it is one */
export async function mountIfImage(path: string): Promise<boolean> {
  const record = await imageRecordAt(path);
  if (record !== null) await mountImage(record.image);
  return record !== null;
}

/**
 * Unmounts the image, and deletes it with its record. The mount point is removed if createImage
 * created it.
 */
export async function destroyImage(imageFile: string): Promise<void> {
  await requireRoot();
  await discardImage(await requireImageRecord(imageFile));
}

/**
 * Enlarges the image and its file system while members run.
 * @throws `usage` if the image would shrink, `volume-full` if the host's disk lacks the space.
 * Nothing is changed then.
 */
export async function growImage(imageFile: string, size: number): Promise<ImageRecord> {
  const record = await mountImage(imageFile);
  const now = (await stat(record.image)).size;
  if (size < now)
    throw new PgorbitError(
      'usage',
      `${record.image} has ${now} bytes and cannot shrink to ${size}`,
    );
  await requireRoom(dirname(record.image), size - now);
  const device = await withImage(record, async (held) => {
    try {
      await allocate(record, held, size);
    } catch (error) {
      await truncate(held, now);
      throw error;
    }
    return attachLoop(held);
  });
  const { image, mountPoint, fs } = record;
  await mustRun(`could not resize the loop device of ${image}`, 'losetup', ['-c', device]);
  const failure = `could not grow the file system on ${mountPoint}`;
  if (fs === 'xfs') await withHeld(mountPoint, (held) => mustRun(failure, 'xfs_growfs', [held]));
  else
    await withHeld(mountPoint, (held) =>
      mustRun(failure, 'btrfs', ['filesystem', 'resize', 'max', held]),
    );
  const grown = { ...record, size };
  await writeImageRecord(grown);
  return grown;
}

export const notAnImage = (path: string): PgorbitError =>
  new PgorbitError(
    'not-ours',
    `${path} can't be grown, because it is not an image volume that pgorbit created`,
    {
      hint: "grow the file system with the machine's own tools; pgorbit sees the new size by itself",
    },
  );

export async function isMounted(record: ImageRecord): Promise<boolean> {
  const loops = await loopsOf(record.image);
  return (await listMounts()).some(
    ({ mountPoint, source }) => mountPoint === record.mountPoint && loops.includes(source),
  );
}

async function reuse(record: ImageRecord, mountPoint: string, fs: ImageFs): Promise<ImageRecord> {
  if (record.mountPoint === mountPoint && record.fs === fs) return mountImage(record.image);
  throw new PgorbitError(
    'unsafe',
    `${record.image} exists already: ${record.fs}, for ${record.mountPoint}`,
    {
      hint: 'name another image file, or destroy this one first',
    },
  );
}

/** Calls `work` with a held path to the image. @throws `unsafe`, `not-ours` if it is another file */
const withImage = <T>(record: ImageRecord, work: (held: string) => Promise<T>): Promise<T> =>
  withOwn(record.image, async (held) => {
    const { stdout } = await run('blkid', ['-p', '-s', 'UUID', '-o', 'value', held]);
    if (stdout.trim() === record.uuid) return work(held);
    throw new PgorbitError(
      'not-ours',
      `${record.image} holds another file system (${stdout.trim() || 'none'}) than pgorbit made in it (${record.uuid})`,
      { hint: 'restore the original image' },
    );
  });

async function attachAndMount(record: ImageRecord): Promise<void> {
  if (await isMounted(record)) return;
  await withImage(record, async (image) => {
    await requireMountPoint(record.mountPoint);
    await mkdir(record.mountPoint, { recursive: true });
    const fresh = (await loopsOf(image)).length === 0;
    const device = await attachLoop(image);
    try {
      await withHeld(record.mountPoint, async (held) => {
        await requireMountPoint(held);
        await mountDevice(device, held, record.fs);
      });
    } catch (error) {
      if (fresh) await detachLoop(device);
      throw error;
    }
  });
}

/** Unmounts all mounts of the image's loop devices, and detaches the devices. */
export async function unmountImage(record: ImageRecord): Promise<void> {
  await requireRoot();
  const loops = await loopsOf(record.image);
  for (const { mountPoint, source } of (await listMounts()).toReversed()) {
    if (loops.includes(source)) await unmount(mountPoint);
  }
  for (const device of loops) await detachLoop(device);
}

async function discardImage(record: ImageRecord): Promise<void> {
  if (await exists(record.image)) await unmountImage(record);
  await rm(record.image, { force: true });
  if (record.madeMountPoint) {
    await rmdir(record.mountPoint).catch((error: unknown) => {
      if (!['ENOENT', 'ENOTEMPTY', 'EEXIST'].includes(errnoOf(error) ?? '')) throw error;
    });
  }
  await rm(recordFile(record.image), { force: true });
  await syncFolder(dirname(record.image));
}

/**
 * Returns true if the mount point does not exist yet. @throws `unsafe` if it is in use or not an
 * empty folder.
 */
async function requireMountPoint(mountPoint: string): Promise<boolean> {
  if ((await listMounts()).some((mount) => mount.mountPoint === mountPoint)) {
    throw new PgorbitError('unsafe', `something else is mounted on ${mountPoint}`, {
      hint: 'name another mount point, or unmount it',
    });
  }
  try {
    if ((await readdir(mountPoint)).length === 0) return false;
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return true;
    if (errnoOf(error) !== 'ENOTDIR') throw error;
  }
  throw new PgorbitError(
    'unsafe',
    `${mountPoint} is not an empty folder, and mounting would hide its contents`,
    { hint: 'name another mount point' },
  );
}

/** How much space an image must leave on the host's disk: 5 %, at least 512 MiB, at most 5 GiB. */
export function hostMargin(total: number): number {
  return Math.min(5 * GIB, Math.max(512 * MIB, total / 20));
}

const mib = (bytes: number): number => Math.floor(Math.max(0, bytes) / MIB);

/**
 * @throws `volume-full` if an image of this size would leave too little space on the host's disk.
 */
export async function requireRoom(folder: string, bytes: number): Promise<void> {
  const { blocks, bavail, bsize } = await statfs(folder);
  const room = bavail * bsize - hostMargin(blocks * bsize);
  if (bytes <= room) return;
  throw new PgorbitError(
    'volume-full',
    `${folder} has room for ${mib(room)} MB more, but the image needs ${mib(bytes)} MB`,
    {
      hint: 'choose a smaller size or another disk; some room is always left for the host',
    },
  );
}

async function allocate(
  { image }: ImageRecord,
  held: string,
  size: number,
  signal?: AbortSignal,
): Promise<void> {
  const result = await run('fallocate', ['-l', String(size), held], { signal });
  if (result.code === 0) return;
  const code = /no space|quota/i.test(result.stderr) ? 'volume-full' : 'volume-failed';
  throw new PgorbitError(
    code,
    `could not allocate ${size} bytes for ${image}: ${complaint(result)}`,
    {
      hint:
        code === 'volume-full'
          ? 'choose a smaller size or another disk'
          : 'the disk must support fallocate(2): ext4, XFS, btrfs',
    },
  );
}

async function makeFileSystem(
  { fs, uuid, image }: ImageRecord,
  held: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  // -K turns off the discard, which would undo the allocation.
  const args =
    fs === 'btrfs'
      ? ['-q', '-K', '-U', uuid, held]
      : ['-q', '-K', '-m', `crc=1,reflink=1,uuid=${uuid}`, held];
  await mustRun(`could not make ${fs} in ${image}`, `mkfs.${fs}`, args, { signal });
}

async function requireRoot(): Promise<void> {
  if (process.geteuid?.() !== 0) throw PgorbitError.fromReport(NEEDS_ROOT);
}

async function requireTools(fs: ImageFs): Promise<void> {
  await requireRoot();
  if ((await which(`mkfs.${fs}`)) === null) {
    const name = fs === 'btrfs' ? 'btrfs-progs' : 'xfsprogs';
    throw new PgorbitError('volume-failed', `mkfs.${fs} is missing`, {
      hint: `apt install ${name}`,
    });
  }
  if ((await which('losetup')) === null || (await which('mount')) === null) {
    throw new PgorbitError('volume-failed', 'losetup or mount is missing', {
      hint: 'apt install mount util-linux',
    });
  }
}
