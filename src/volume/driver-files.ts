/**
 * The drivers `reflink` and `copy`: a member's folder is an ordinary folder, which is cloned or
 * copied file by file.
 */
import { mkdir } from '../system/paths/fs.ts';
import type { Account } from '../system/account.ts';
import { PgorbitError } from '../system/errors.ts';
import { complaint, run } from './command.ts';
import { dataIn, deleteMemberFolder, makeData } from './data-folder.ts';
import type { Driver } from './driver.ts';
import { checkSource, cloneDataTask } from './folder-tasks.ts';
import { withHeld } from '../system/paths/held.ts';

export const filesDriver = (name: 'reflink' | 'copy', account: Account): Driver => ({
  name,

  async makeFolder(path) {
    await mkdir(path, { mode: 0o755 });
  },

  async cloneFolder(source, target, { signal, onProgress }) {
    const data = await dataIn(source, account);
    await account.run(checkSource, { data });
    await mkdir(target, { mode: 0o755 });
    await makeData(target, account);
    const result = await account.run(
      cloneDataTask,
      { source: data, target: await dataIn(target, account), reflink: name === 'reflink' },
      {
        signal,
        onProgress: ({ done, total }: { done: number; total: number }) => onProgress?.(done, total),
      },
    );
    // One syncfs(2) replaces thousands of fsync(2) calls, as with PostgreSQL's
    // recovery_init_sync_method = syncfs.
    const synced = await withHeld(target, (held) => run('sync', ['-f', held]));
    if (synced.code !== 0)
      throw new PgorbitError('volume-failed', `could not flush ${target}: ${complaint(synced)}`);
    return result;
  },

  deleteFolder: (path) => deleteMemberFolder(path, account),
});
