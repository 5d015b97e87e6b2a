/**
 * The driver `btrfs`: a member's folder is a subvolume, and a clone is a snapshot, which is atomic
 * and takes no longer for a large folder.
 */
import { join } from 'node:path';
import { lstat, rm } from '../system/paths/fs.ts';
import type { Account } from '../system/account.ts';
import { PgorbitError } from '../system/errors.ts';
import { complaint } from './command.ts';
import { dataIn, deleteMemberFolder, disownClone } from './data-folder.ts';
import type { Driver } from './driver.ts';
import { checkSource } from './folder-tasks.ts';
import { MARKER_FILE } from './marker.ts';
import { onSubvolumes } from './btrfs-command.ts';
import { isLooseName } from '../system/paths/held.ts';

export const btrfsDriver = (account: Account): Driver => ({
  name: 'btrfs',

  async makeFolder(path) {
    const made = await onSubvolumes('create', path);
    if (made.code !== 0) throw failed(`could not create subvolume ${path}`, complaint(made));
  },

  async cloneFolder(source, target, { signal, onProgress }) {
    signal?.throwIfAborted();
    await account.run(checkSource, { data: await dataIn(source, account) });
    await snapshot(source, target);
    await disownClone(target, account);
    await rm(join(target, MARKER_FILE), { force: true });
    signal?.throwIfAborted();
    onProgress?.(1, 1);
    return { copiedBytes: 0, notes: [] };
  },

  /**
   * An ordinary user may not delete subvolumes unless the mount has the option
   * user_subvol_rm_allowed. Since Linux 4.18 the user may empty a subvolume and remove it with
   * rmdir(2).
   */
  async deleteFolder(path) {
    // btrfs(8) would delete the subvolume to which a link leads.
    const isCertain = (await lstat(path)).isDirectory() && !(await isLooseName(path));
    if (!isCertain || (await onSubvolumes('delete', path)).code !== 0)
      await deleteMemberFolder(path, account);
  },
});

export async function snapshot(source: string, target: string): Promise<void> {
  const snapped = await onSubvolumes('snapshot', source, target);
  if (snapped.code !== 0)
    throw failed(`could not create a snapshot of ${source}`, complaint(snapped));
}

function failed(what: string, why: string): PgorbitError {
  if (/no space|quota/i.test(why)) {
    return new PgorbitError('volume-full', `${what}: ${why}`, {
      hint: '`pgorbit volume grow`, `pgorbit volume reclaim`, or remove a member',
    });
  }
  return new PgorbitError('volume-failed', `${what}: ${why}`, {
    hint: 'run `pgorbit volume check` to look for errors in the file system',
  });
}
