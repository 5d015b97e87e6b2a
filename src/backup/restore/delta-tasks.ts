/**
 * The work of a delta restore inside the data directory, which PostgreSQL's account does. It follows
 * no link: what lies outside, such as the location of a tablespace, is not pgorbit's to change.
 * Paths are relative, with one character for each byte (Latin-1).
 */
import { setImmediate } from 'node:timers/promises';
import { type ChecksumAlgorithm, makeChecksum } from '../../engine/basebackup/checksum.ts';
import { task } from '../../system/account.ts';
import { eachOf } from '../../system/each-of.ts';
import { ifMissing, PgorbitError } from '../../system/errors.ts';
import { inside } from '../../system/files.ts';
import { parseLsn } from '../../system/lsn.ts';
import {
  chmod,
  closeSync,
  openSync,
  readSync,
  type Dirent,
  lstat,
  readdir,
  rename,
  rmdir,
  unlink,
} from '../../system/paths/fs.ts';
import { BLOCK_BYTES } from '../incremental/header.ts';

export interface Expected {
  path: string;
  size: number;
  algorithm: ChecksumAlgorithm;
  hex: string;
}

/** As many as Node has threads for files. */
const AT_ONCE = 4;
/** A chunk is still in the core's cache when its checksum is calculated. */
const CHUNK_BYTES = 16 * BLOCK_BYTES;
const PROGRESS_BYTES = 64 * 1024 * 1024;

async function entriesOf(top: string, folder: string): Promise<{ path: string; entry: Dirent }[]> {
  const entries = await readdir(inside(top, folder), {
    withFileTypes: true,
    encoding: 'latin1',
  }).catch(ifMissing([]));
  return entries.map((entry) => ({
    path: folder === '' ? entry.name : `${folder}/${entry.name}`,
    entry,
  }));
}

/** The regular files and their sizes. The server may be running. */
export const listFiles = task('list-files', async ({ data }: { data: string }, { signal }) => {
  const files: [path: string, size: number][] = [];
  const { dev } = await lstat(`${data}/..`);
  const walk = async (folder: string): Promise<void> => {
    signal.throwIfAborted();
    const here = await lstat(inside(data, folder)).catch(ifMissing(null));
    if (here !== null && (here.dev !== dev || !here.isDirectory()))
      throw new PgorbitError(
        'unsafe',
        `${data}/${folder} is not on the file system of the member's folder`,
        { hint: 'restore without --delta' },
      );
    const entries = await entriesOf(data, folder);
    await eachOf(entries, AT_ONCE, async ({ path, entry }) => {
      const info = entry.isFile() ? await lstat(inside(data, path)).catch(ifMissing(null)) : null;
      if (info !== null) files.push([path, info.size]);
    });
    for (const { path, entry } of entries) if (entry.isDirectory()) await walk(path);
  };
  await walk('');
  return files;
});

/**
 * Whether each file has its checksum, and no page that was changed after the position `end`. A CRC
 * alone would miss one change in four billion, and a client could choose rows that it misses.
 */
export const equalFiles = task(
  'equal-files',
  async (
    { data, files, end }: { data: string; files: Expected[]; end: string },
    { signal, progress },
  ) => {
    const last = parseLsn(end);
    const [high, low] = [Number(last >> 32n), Number(last & 0xffff_ffffn)];
    const hasLaterPage = (chunk: Buffer): boolean => {
      for (let at = 0; at + 8 <= chunk.length; at += BLOCK_BYTES)
        if ((chunk.readUInt32LE(at) - high || chunk.readUInt32LE(at + 4) - low) > 0) return true;
      return false;
    };
    const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES);
    const isEqual = ({ path, size, algorithm, hex }: Expected): boolean => {
      const fd = openSync(inside(data, path), 'r');
      try {
        const sum = makeChecksum(algorithm);
        for (let at = 0; at < size; at += CHUNK_BYTES) {
          const chunk = buffer.subarray(0, Math.min(CHUNK_BYTES, size - at));
          if (readSync(fd, chunk, 0, chunk.length, at) < chunk.length) return false;
          if (hasLaterPage(chunk)) return false;
          sum.update(chunk);
        }
        return sum.hex() === hex;
      } finally {
        closeSync(fd);
      }
    };
    const equal: boolean[] = [];
    let [done, told] = [0, 0];
    for (const file of files) {
      try {
        equal.push(isEqual(file));
      } catch {
        // A file that can't be read is rewritten.
        equal.push(false);
      }
      done += file.size;
      if (done - told < PROGRESS_BYTES) continue;
      progress((told = done));
      await setImmediate(undefined, { signal });
    }
    return equal;
  },
);

/** Deletes everything but these files and the folders above them. */
export const keepOnly = task(
  'keep-only',
  async ({ data, kept }: { data: string; kept: string[] }, { signal }) => {
    const wanted = new Set(kept);
    /** @returns whether the folder is empty now */
    const clear = async (folder: string): Promise<boolean> => {
      // pg_tblspc is read-only in a standby.
      await chmod(inside(data, folder), 0o700);
      let isEmpty = true;
      await eachOf(await entriesOf(data, folder), AT_ONCE, async ({ path, entry }) => {
        signal.throwIfAborted();
        const stays = entry.isDirectory() ? !(await clear(path)) : wanted.has(path);
        if (stays) isEmpty = false;
        else await (entry.isDirectory() ? rmdir : unlink)(inside(data, path));
      });
      return isEmpty;
    };
    await clear('');
  },
);

/** Moves everything in `from` to the same place in `data`. */
export const moveInto = task(
  'move-into',
  async ({ from, data }: { from: string; data: string }, { signal }) => {
    const move = async (folder: string): Promise<void> =>
      eachOf(await entriesOf(from, folder), AT_ONCE, async ({ path, entry }) => {
        signal.throwIfAborted();
        const [source, target] = [inside(from, path), inside(data, path)];
        const merges = entry.isDirectory() && (await lstat(target).catch(ifMissing(null))) !== null;
        await (merges ? move(path) : rename(source, target));
      });
    await move('');
  },
);
