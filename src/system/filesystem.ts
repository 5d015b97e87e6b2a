/** Recognises file systems by the magic numbers of statfs(2) (include/uapi/linux/magic.h). */
import { statfs } from './paths/fs.ts';

const NAMES = new Map<number, string>([
  [0x9123683e, 'btrfs'],
  [0x58465342, 'xfs'],
  [0xef53, 'ext4'],
  [0x01021994, 'tmpfs'],
  [0x794c7630, 'overlayfs'],
  [0x2fc12fc1, 'zfs'],
  [0xf2f52010, 'f2fs'],
  [0xca451a4e, 'bcachefs'],
  [0x6969, 'nfs'],
  [0x7461636f, 'ocfs2'],
  [0x01161970, 'gfs2'],
  [0xff534d42, 'cifs'],
  [0xfe534d42, 'smb2'],
  [0x65735546, 'fuse'],
  [0x01021997, '9p'],
  [0x00c36400, 'ceph'],
]);

/** File systems that only one machine at a time can mount. */
const ONE_MACHINE = new Set('btrfs xfs ext4 tmpfs overlayfs zfs f2fs bcachefs'.split(' '));

/**
 * The name of the file system that contains `path`. ext2 and ext3 have the same magic number as
 * ext4.
 */
export async function fileSystemOf(path: string): Promise<string> {
  const { type } = await statfs(path);
  return NAMES.get(type) ?? `file system 0x${type.toString(16)}`;
}

export async function isOneMachineOnly(path: string): Promise<boolean> {
  return ONE_MACHINE.has(await fileSystemOf(path));
}
