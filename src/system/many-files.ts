/** Tells whether folders hold so many files that work on each of them takes long. */
import { join } from 'node:path';
import { type Account, task, type Task } from './account.ts';
import { opendir } from './paths/fs.ts';

/** About fifteen empty databases. */
const MANY_FILES = 5_000;

/** A folder that has vanished or can't be read, such as lost+found, counts as empty. */
export async function hasManyFiles(
  folders: readonly string[],
  limit: number = MANY_FILES,
): Promise<boolean> {
  const pending = [...folders];
  let count = 0;
  for (let folder; (folder = pending.pop()) !== undefined;)
    for await (const entry of await opendir(folder, { bufferSize: 512 }).catch(() => [])) {
      if ((count += 1) === limit) return true;
      if (entry.isDirectory()) pending.push(join(folder, entry.name));
    }
  return false;
}

const manyFilesTask = task('has-many-files', ({ dir }: { dir: string }) => hasManyFiles([dir]));

/** Makes frequent work a bulk task only where that is worth a process. */
export async function bulkIfLarge<I, O>(
  account: Account,
  work: Task<I, O>,
  dir: string,
): Promise<Task<I, O>> {
  return (await account.run(manyFilesTask, { dir })) ? { ...work, isBulk: true } : work;
}
