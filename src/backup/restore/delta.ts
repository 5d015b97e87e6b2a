/**
 * Turns a data directory into that of a backup, and keeps the files that are equal already. Root
 * must not work in a folder of PostgreSQL's account, which must not read the repository. So that
 * account deletes the files that differ, this process writes the missing ones beside the data
 * directory, and the account moves them in.
 */
import { join } from 'node:path';
import { makeChecksum } from '../../engine/basebackup/checksum.ts';
import type { Manifest, ManifestFile } from '../../engine/basebackup/manifest.ts';
import { type Account, openAccount } from '../../system/account.ts';
import { allEnded } from '../../system/all-ended.ts';
import { exists } from '../../system/durable.ts';
import { makePassable, removeTree, syncTree } from '../../system/files.ts';
import { withOwn } from '../../system/paths/held.ts';
import { reach } from '../../system/reach.ts';
import { dataIn, makeData } from '../../volume/data-folder.ts';
import { BLOCK_BYTES, incrementalOf, unchangedFile } from '../incremental/header.ts';
import { checkLineage, type Generation } from '../incremental/lineage.ts';
import { tableOf } from '../incremental/visibility.ts';
import { jobCount } from '../pack/pool.ts';
import { type Expected, equalFiles, keepOnly, listFiles, moveInto } from './delta-tasks.ts';

interface Place {
  /** The member's folder. */
  dir: string;
  account: Account;
  signal: AbortSignal;
}

interface Comparison extends Place {
  lineage: readonly Generation[];
  /** Called with the bytes that were compared, and their total. */
  onProgress: (done: number, total: number) => void;
}

/**
 * Only the files of relations are compared. Others, such as pg_control and pg_filenode.map, end with
 * the CRC-32C of their content, so that the CRC-32C of the whole file is the same for any content.
 */
const RELATION_FILE =
  /^(global|base\/\d+|pg_tblspc\/\d+\/PG_\w+\/\d+)\/\d+(_(fsm|vm|init))?(\.\d+)?$/;

/**
 * The size and checksum that a file has in the restored data, if the manifests tell them. For a file
 * that incremental backups have changed, they do not. Pure.
 * @param manifests oldest first
 */
export function restoredFile(
  manifests: readonly Pick<Manifest, 'files'>[],
  path: string,
): ManifestFile | null {
  if (!RELATION_FILE.test(path)) return null;
  const at = manifests.findLastIndex(({ files }) => files.has(path));
  const whole = manifests[at]?.files.get(path);
  if (whole === undefined) return null;
  if (at === manifests.length - 1) return whole;
  // Combining backups mends visibility maps, and drops an incomplete last block.
  if (tableOf(path) !== null || whole.size % BLOCK_BYTES !== 0) return null;
  const unchanged = unchangedFile(whole.size);
  const isUnchanged = ({ files }: Pick<Manifest, 'files'>): boolean => {
    const { size, checksum } = files.get(incrementalOf(path)) ?? {};
    if (size !== unchanged.length || checksum == null) return false;
    const sum = makeChecksum(checksum.algorithm);
    sum.update(unchanged);
    return sum.hex() === checksum.hex;
  };
  return manifests.slice(at + 1).every(isUnchanged) ? whole : null;
}

/** The sizes of the files in the data directory, which may be missing. */
export async function listData({ dir, account, signal }: Place): Promise<Map<string, number>> {
  if (!(await exists(join(dir, 'data')))) return new Map();
  return new Map(await account.run(listFiles, { data: await dataIn(dir, account) }, { signal }));
}

/** Less data than this are not worth the start of a process. */
const SHARE_BYTES = 256 * 1024 * 1024;

const sizeOf = (files: readonly Expected[]): number =>
  files.reduce((sum, { size }) => sum + size, 0);

/** Deals the files out by their sizes, so that the shares are about equal. */
function sharesOf(files: readonly Expected[], count: number): Expected[][] {
  const sorted = files.toSorted((a, b) => b.size - a.size);
  return Array.from({ length: count }, (_, lane) => sorted.filter((__, at) => at % count === lane));
}

/** Finds the files among `present` that equal those of the backup, and their total size. */
export async function compareData(
  { dir, account, signal, lineage, onProgress }: Comparison,
  present: ReadonlyMap<string, number>,
): Promise<{ kept: Set<string>; bytes: number }> {
  const manifests = (await checkLineage(lineage)).map(({ manifest }) => manifest);
  const files: Expected[] = [];
  for (const [path, size] of present) {
    const file = restoredFile(manifests, path);
    if (file?.size === size && file.checksum !== null) files.push({ path, size, ...file.checksum });
  }
  const total = sizeOf(files);
  const count = Math.min(jobCount(), Math.ceil(total / SHARE_BYTES));
  const done = Array.from({ length: count }, () => 0);
  const shares = await allEnded(
    sharesOf(files, count).map(async (share, lane) => {
      // Each further account is a further process.
      const own = lane === 0 ? account : openAccount(account.user);
      const tell = (bytes: number): void => {
        done[lane] = bytes;
        onProgress(
          done.reduce((sum, one) => sum + one),
          total,
        );
      };
      const input = {
        data: await dataIn(dir, own),
        files: share,
        end: lineage.at(-1)!.info.stopLsn,
      };
      const isEqual = await own
        .run(equalFiles, input, { signal, onProgress: tell })
        .finally(() => (own === account ? undefined : own.close()));
      return share.filter((_, at) => isEqual[at] === true);
    }),
  );
  const equal = shares.flat();
  return { kept: new Set(equal.map(({ path }) => path)), bytes: sizeOf(equal) };
}

/**
 * Can be repeated after an interruption. No server may run on the data.
 * @param fill creates the folder `to` with all files of the backup except `kept`, and gives it to
 * PostgreSQL's account
 */
export async function overwriteData(
  options: Comparison,
  fill: (to: string, kept: ReadonlySet<string>, keptBytes: number) => Promise<void>,
): Promise<void> {
  const { dir, account, signal } = options;
  // The deletion of a member's folder knows this name.
  const removeWork = (): Promise<void> => withOwn(dir, (held) => removeTree(join(held, 'restore')));
  await removeWork();
  await makeData(dir, account);
  const data = await dataIn(dir, account);
  const { kept, bytes } = await compareData(options, await listData(options));
  await account.run(keepOnly, { data, kept: [...kept] }, { signal });
  await withOwn(dir, async (held) => {
    await makePassable(join(held, 'restore'));
    await fill(join(held, 'restore', 'data'), kept, bytes);
  });
  const from = await reach(join(dir, 'restore', 'data'), account.user);
  await account.run(moveInto, { from, data }, { signal });
  await removeWork();
  await syncTree(dir);
}
