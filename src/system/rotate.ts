/**
 * Limits the size of a log whose writer cannot reopen it. The writer has opened the file with
 * O_APPEND, so that it continues at position 0 after the file has been truncated.
 */
import {
  closeSync,
  constants,
  copyFile,
  ftruncateSync,
  openSync,
  readSync,
  renameSync,
  rm,
  stat,
  statSync,
  writeSync,
} from './paths/fs.ts';
import { ifMissing, isFull } from './errors.ts';
import { diskSpace } from './disk-space.ts';

const LOG_LIMIT = 64 * 1024 * 1024;

/**
 * If `file` is larger than `limit` bytes, copies it to `file.1`, replacing the previous copy, and
 * truncates it. Returns whether it did. Most of the file is copied first, and only the rest is
 * copied synchronously, so that only lines written within the last microseconds may be lost.
 */
export async function rotateLog(file: string, limit: number = LOG_LIMIT): Promise<boolean> {
  const found = await stat(file).catch(ifMissing(null));
  if (found === null || found.size <= limit) return false;
  // The copy must not be what fills the disk.
  if ((await diskSpace(file)).freeBytes < 2 * found.size) return false;
  const aside = `${file}.1.tmp`;
  try {
    await copyFile(file, aside, constants.COPYFILE_FICLONE);
    finish(file, aside);
  } catch (error) {
    await rm(aside, { force: true });
    if (isFull(error)) return false;
    throw error;
  }
  renameSync(aside, `${file}.1`);
  return true;
}

/** Copies the lines added in the meantime, and truncates the log. */
function finish(file: string, aside: string): void {
  const from = openSync(file, 'r+');
  const to = openSync(aside, 'a');
  try {
    const buffer = Buffer.alloc(64 * 1024);
    let at = statSync(aside).size;
    for (;;) {
      const length = readSync(from, buffer, 0, buffer.length, at);
      if (length === 0) break;
      at += writeSync(to, buffer, 0, length);
    }
    ftruncateSync(from, 0);
  } finally {
    closeSync(from);
    closeSync(to);
  }
}
