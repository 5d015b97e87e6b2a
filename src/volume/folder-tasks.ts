/**
 * The volume operations that access files inside data directories. They run as the account that
 * owns those files (system/account.ts), so all paths must be accessible to that account.
 */
import { join } from 'node:path';
import { lstat, readdir, rm } from '../system/paths/fs.ts';
import { bulkTask, task } from '../system/account.ts';
import { syncFolder } from '../system/durable.ts';
import { removeTree } from '../system/files.ts';
import { cloneFiles } from './clone-files.ts';
import { SNAPSHOT_DROPS } from './exclusion.ts';
import { ifMissing, PgorbitError } from '../system/errors.ts';
import { hasForeignTablespaces, ownTablespaces } from './own-tablespaces.ts';
import { planClone } from './plan-clone.ts';
import { measureFiles } from './usage.ts';
import { shareWal, type ShareWalOptions } from './shared/wal-share.ts';

export const cloneDataTask = bulkTask(
  'clone-data',
  async (
    { source, target, reflink }: { source: string; target: string; reflink: boolean },
    { signal, progress },
  ) => {
    let told = -1;
    return cloneFiles(source, target, await planClone(source), {
      signal,
      reflink,
      onProgress(done, total) {
        // A message for each file would keep the agent busy.
        const percent = Math.floor((100 * done) / Math.max(1, total));
        if (percent > told) progress({ done, total });
        told = percent;
      },
    });
  },
);

/**
 * Removes the files from a snapshot that concern only the source, such as replication slots. Each
 * folder is flushed: after a crash, btrfs replays the log of each subvolume separately, and the
 * slots must not reappear once the copy has its final name.
 */
export const dropSourcesOwn = task('drop-sources-own', async ({ data }: { data: string }) => {
  const changed: string[] = [data];
  for (const name of SNAPSHOT_DROPS.contents) {
    const folder = join(data, name);
    for (const entry of await namesIn(folder))
      await rm(join(folder, entry), { recursive: true, force: true });
    changed.push(folder);
  }
  for (const name of SNAPSHOT_DROPS.files) await rm(join(data, name), { force: true });
  for (const folder of changed) await syncFolder(folder);
  const tablespaces = join(data, 'pg_tblspc');
  return (await readdir(tablespaces, { withFileTypes: true }).catch(ifMissing([])))
    .filter((entry) => entry.isSymbolicLink())
    .map(({ name }) => name);
});

export const lookAtTablespaces = task('look-at-tablespaces', ({ data }: { data: string }) =>
  hasForeignTablespaces(data),
);

export const ownTablespacesTask = bulkTask(
  'own-tablespaces',
  ({ data }: { data: string }, { signal }) => ownTablespaces(data, signal),
);

/** Deletes the contents of a data directory. */
export const emptyData = task('empty-data', async ({ data }: { data: string }) => {
  for (const entry of await readdir(data, { withFileTypes: true }).catch(ifMissing([]))) {
    const path = join(data, entry.name);
    // Node's recursive rm() begins to delete all files at once, and needs memory for each.
    await (entry.isDirectory() ? removeTree(path) : rm(path, { force: true }));
  }
});

export const measureTask = bulkTask('measure-files', measureFiles);

export const shareWalTask = task(
  'share-wal',
  (input: ShareWalOptions & { source: string; target: string }, { signal }) =>
    shareWal(input.source, input.target, { ...input, signal }),
);

const namesIn = (folder: string): Promise<string[]> =>
  readdir(folder).catch(ifMissing<string[]>([]));

/**
 * Checks that all data of a member are inside its folder, except tablespaces and WAL. Otherwise the clone
 * would contain links to the source's files, and two servers would write to them.
 * @throws `setting-refused` if a folder such as `base` is elsewhere.
 */
export const checkSource = task('check-clone-source', async ({ data }: { data: string }) => {
  for (const name of ['base', 'global', 'pg_tblspc']) {
    const info = await lstat(join(data, name)).catch(ifMissing(null));
    if (!info?.isSymbolicLink()) continue;
    throw new PgorbitError(
      'setting-refused',
      `${data} cannot be cloned: ${name} is a symbolic link out of it`,
      { hint: 'stop the member and move the folder back into its place' },
    );
  }
});
