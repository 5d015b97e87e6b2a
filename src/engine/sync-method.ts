/**
 * Chooses how a server flushes its data directory after a crash. PostgreSQL's default is one
 * fsync(2) for each file. syncfs(2) needs one call, but also waits for what other programs have
 * written to the same file system (recovery_init_sync_method in the manual).
 */
import { release } from 'node:os';
import { join } from 'node:path';
import { opendir, readdir } from '../system/paths/fs.ts';
import { fileSystemOf } from '../system/filesystem.ts';

/** About fifteen empty databases. With fewer, the default takes seconds at most. */
const MANY_FILES = 5_000;
const RECOUNT_MS = 10_000;

/** On others, such as FUSE, syncfs(2) may flush nothing. */
const FILE_SYSTEMS: ReadonlySet<string> = new Set(['ext4', 'xfs', 'btrfs']);

/**
 * Before Linux 5.8, syncfs(2) reports no I/O errors.
 * @param kernel as `uname -r` prints it
 * @param types the file systems that have the data, the WAL and the tablespaces
 */
export function isSyncfsSafe(kernel: string, types: readonly string[]): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  return (major > 5 || (major === 5 && minor >= 8)) && types.every((one) => FILE_SYSTEMS.has(one));
}

/** Counts the entries below the folders, but stops at `limit`. */
export async function countFiles(folders: readonly string[], limit: number): Promise<number> {
  const pending = [...folders];
  let count = 0;
  for (let folder; (folder = pending.pop()) !== undefined;)
    for await (const entry of await opendir(folder, { bufferSize: 512 })) {
      if ((count += 1) === limit) return count;
      if (entry.isDirectory()) pending.push(join(folder, entry.name));
    }
  return count;
}

async function examine(dataDir: string): Promise<boolean> {
  const links = join(dataDir, 'pg_tblspc');
  const folders = [join(dataDir, 'base'), ...(await readdir(links)).map((one) => join(links, one))];
  const types = await Promise.all([...folders, join(dataDir, 'pg_wal')].map(fileSystemOf));
  return isSyncfsSafe(release(), types) && (await countFiles(folders, MANY_FILES)) === MANY_FILES;
}

const examined = new Map<string, { until: number; prefers: boolean }>();

/**
 * Whether syncfs is safe and quicker for these data. The answer has to be in the configuration
 * before a crash, because the postmaster may recover without the agent.
 */
export async function prefersSyncfs(dataDir: string): Promise<boolean> {
  const now = performance.now();
  const last = examined.get(dataDir);
  if (last !== undefined && now < last.until) return last.prefers;
  // The data may be missing, or a database may be dropped during the count.
  const prefers = await examine(dataDir).catch(() => null);
  if (prefers === null) return last?.prefers ?? false;
  for (const [path, { until }] of examined) if (until + RECOUNT_MS < now) examined.delete(path);
  examined.set(dataDir, { until: now + RECOUNT_MS, prefers });
  return prefers;
}
