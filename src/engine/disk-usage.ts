/** Measures what a member's files take. It reads only folders and inodes, and needs no server. */
import { join } from 'node:path';
import type { DiskUsage } from '../model/disk.ts';
import { task } from '../system/account.ts';
import { lstat, opendir } from '../system/paths/fs.ts';

type Kind = keyof DiskUsage;

/** The folders of a data directory that have no tables. A logger's WAL is in `wal`. */
const KINDS = new Map<string, Kind>([
  ['pg_wal', 'wal'],
  ['wal', 'wal'],
  ['pgsql_tmp', 'temporary'],
  ['pg_replslot', 'temporary'],
  ['log', 'logs'],
]);
const TEMPORARY_TABLE = /^t\d+_\d+/;

export interface UsageFolders {
  dataDir: string;
  /** These folders are relative to `dataDir`, which the account may reach by another path. */
  logs: string[];
  asides: string[];
}

/** A folder may have a million names, so they are read in portions. */
async function* namesIn(dir: string): AsyncGenerator<string> {
  try {
    for await (const { name } of await opendir(dir, { bufferSize: 256 })) yield name;
  } catch {
    // The rest of the folder counts as empty.
  }
}

/** Files that vanish or can't be read count as empty. */
export const diskUsageTask = task(
  'disk-usage',
  async ({ dataDir, logs, asides }: UsageFolders, { signal }): Promise<DiskUsage> => {
    const usage: DiskUsage = { tables: 0, wal: 0, temporary: 0, logs: 0, aside: 0 };
    const add = async (dir: string, kind: Kind): Promise<void> => {
      for await (const name of namesIn(dir)) {
        signal.throwIfAborted();
        const path = join(dir, name);
        const stats = await lstat(path).catch(() => null);
        if (stats === null) continue;
        const special = TEMPORARY_TABLE.test(name) ? 'temporary' : KINDS.get(name);
        const own = kind === 'tables' ? (special ?? kind) : kind;
        const mayBeLink = path === join(dataDir, 'pg_wal') || dir === join(dataDir, 'pg_tblspc');
        if (stats.isDirectory() || mayBeLink) await add(path, own);
        else usage[own] += stats.size;
      }
    };
    await add(dataDir, 'tables');
    for (const dir of logs) await add(join(dataDir, dir), 'logs');
    for (const dir of asides) await add(join(dataDir, dir), 'aside');
    return usage;
  },
);
