/** Manages loop devices with losetup(8), and mounts with mount(8). */
import { basename, dirname } from 'node:path';
import { lstat, readdir, readFile, realpath, stat } from '../system/paths/fs.ts';
import { ifMissing, PgorbitError } from '../system/errors.ts';
import { complaint, run, type CommandResult } from './command.ts';
import type { ImageFs } from './image-record.ts';
import { isHeld, withHeldName } from '../system/paths/held.ts';

/**
 * The loop devices that the image is attached to: normally one or none. `losetup --associated`
 * examines the files of all devices, and so would hang with any of them, such as that of an NBD
 * client. sysfs has their names, but as the mount namespace of their creator sees them.
 */
export async function loopsOf(imageFile: string): Promise<string[]> {
  const path = await realpath(imageFile).catch(ifMissing(null));
  if (path === null) return [];
  const { dev, ino } = await stat(imageFile, { bigint: true });
  // See makedev(3).
  const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)];
  const loops: string[] = [];
  for (const name of await readdir('/sys/block')) {
    const file = await readFile(`/sys/block/${name}/loop/backing_file`, 'utf8').catch(() => '');
    if (!file.endsWith(`/${basename(path)}\n`)) continue;
    const { stdout } = await run('losetup', ['-n', '-O', 'BACK-MAJ:MIN,BACK-INO', `/dev/${name}`]);
    if (stdout.match(/\d+/g)?.join() === [major, minor, ino].join()) loops.push(`/dev/${name}`);
  }
  return loops;
}

/** Returns the image's loop device, and attaches the image first if it has none. */
export async function attachLoop(imageFile: string): Promise<string> {
  const [existing] = await loopsOf(imageFile);
  if (existing !== undefined) return existing;
  const args = ['--nooverlap', '-f', '--show', imageFile];
  const device = (
    await mustRun(`could not attach ${imageFile} to a loop device`, 'losetup', args)
  ).trim();
  // losetup(8) resolves a held path, and opens what has that name by then.
  if (!isHeld(imageFile) || (await loopsOf(imageFile)).includes(device)) return device;
  await detachLoop(device);
  throw new PgorbitError('unsafe', `${imageFile} was replaced while it was being attached`);
}

export async function detachLoop(device: string): Promise<void> {
  const detached = await run('losetup', ['-d', device]);
  if (detached.code === 0 || /No such device/i.test(detached.stderr)) return;
  throw failed(`could not detach ${device}`, detached);
}

/**
 * Reasons for the mount options:
 * - nodiscard: a discard on a loop device punches holes into the image file. If the host's disk
 *   then fills up, writes into the holes fail with I/O errors instead of "no space". btrfs discards
 *   by default since Linux 6.2.
 * - noatime: updating an access time is a write, and a write ends the sharing of that block.
 * - user_subvol_rm_allowed: lets an agent that does not run as root delete its members' subvolumes.
 * - commit: btrfs frees a deleted snapshot only with its periodic commit, by default every 30 s. The
 *   other replicas go on growing meanwhile.
 * - allocsize: without it, XFS preallocates up to a growing file's size beyond its end, and every
 *   replica occupies that space on its own.
 */
const MOUNT_OPTIONS = {
  btrfs: 'noatime,nodiscard,nosuid,nodev,user_subvol_rm_allowed,commit=10',
  xfs: 'noatime,nodiscard,nosuid,nodev,allocsize=1m',
} as const;

export async function mountDevice(device: string, mountPoint: string, fs: ImageFs): Promise<void> {
  const args = ['--no-canonicalize', '-t', fs, '-o', MOUNT_OPTIONS[fs], device, mountPoint];
  await mustRun(`could not mount ${device} on ${mountPoint}`, 'mount', args);
}

/** @throws `volume-failed` while the file system is in use. */
export async function unmount(mountPoint: string): Promise<void> {
  await withHeldName(mountPoint, async (held) => {
    // Nobody can replace a mount point, but its folder may have been replaced before it was held.
    if (isHeld(held) && (await lstat(held)).dev === (await stat(dirname(held))).dev)
      throw new PgorbitError('unsafe', `${mountPoint} was replaced while it was being unmounted`);
    const result = await run('umount', ['--no-canonicalize', held]);
    if (result.code === 0) return;
    throw new PgorbitError(
      'volume-failed',
      `could not unmount ${mountPoint}: ${complaint(result)}`,
      {
        hint: 'stop the members on it (`pgorbit down`) and close all shells that are in it',
      },
    );
  });
}

/** Runs a program and returns its output. @throws `volume-failed` with `what` if it fails */
export async function mustRun(what: string, ...command: Parameters<typeof run>): Promise<string> {
  const result = await run(...command);
  if (result.code !== 0) throw failed(what, result);
  return result.stdout;
}

function failed(what: string, result: CommandResult): PgorbitError {
  return new PgorbitError('volume-failed', `${what}: ${complaint(result)}`, {
    hint: 'run `pgorbit doctor` to see what this host lacks for volumes in image files',
  });
}
