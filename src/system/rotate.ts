/** Limits the size of logs. `FILE.1` is the newest rotated file, `FILE.2` the one before. */
import {
  chmod,
  chown,
  closeSync,
  constants,
  copyFile,
  existsSync,
  ftruncateSync,
  link,
  openSync,
  readSync,
  renameSync,
  rm,
  stat,
  statSync,
  writeFile,
  writeSync,
  type Stats,
} from './paths/fs.ts';
import { errnoOf, ifMissing, isFull } from './errors.ts';
import { diskSpace } from './disk-space.ts';

const LOG_LIMIT = 64 * 1024 * 1024;

/**
 * For a log whose writer has opened it with O_APPEND, and cannot reopen it. If `file` is larger than
 * `limit` bytes, copies it to `file.1` and truncates it. Returns whether it did. Most of the file is
 * copied first, and only the rest is copied synchronously, so that only lines written between the
 * last two system calls may be lost.
 * @param keep the number of rotated files
 */
export async function rotateLog(
  file: string,
  limit: number = LOG_LIMIT,
  keep: number = 1,
): Promise<boolean> {
  const found = await stat(file).catch(ifMissing(null));
  if (found === null || found.size <= limit) return false;
  // The copy must not be what fills the disk.
  if ((await diskSpace(file)).freeBytes < 2 * found.size) return false;
  const aside = `${file}.1.tmp`;
  try {
    await createLike(aside, found);
    await copyFile(file, aside, constants.COPYFILE_FICLONE);
    finish(file, aside);
  } catch (error) {
    await rm(aside, { force: true });
    if (isFull(error)) return false;
    throw error;
  }
  pushRotated(file, aside, keep);
  return true;
}

/**
 * Like rotateLog(), for a writer that is then told to reopen its file. No line is lost, not even for
 * a program that is reading the file.
 */
export async function renameLog(file: string, limit: number, keep: number): Promise<void> {
  const found = await stat(file).catch(ifMissing(null));
  if (found === null || found.size <= limit) return;
  const [fresh, aside] = [`${file}.tmp`, `${file}.1.tmp`];
  await createLike(fresh, found);
  // The name never disappears, because the writer may be unable to create the file.
  await rm(aside, { force: true });
  await link(file, aside);
  renameSync(fresh, file);
  pushRotated(file, aside, keep);
}

/** Deletes the rotated files that remain after `keep` was lowered. */
export async function dropOldLogs(file: string, keep: number): Promise<void> {
  for (let age = keep + 1; existsSync(`${file}.${age}`); age++) await rm(`${file}.${age}`);
}

function pushRotated(file: string, newest: string, keep: number): void {
  for (let age = keep - 1; age > 0; age--)
    if (existsSync(`${file}.${age}`)) renameSync(`${file}.${age}`, `${file}.${age + 1}`);
  renameSync(newest, `${file}.1`);
}

/** Creates an empty file for the same writer and readers as the log. */
async function createLike(file: string, { uid, gid, mode }: Stats): Promise<void> {
  await rm(file, { force: true });
  await writeFile(file, '', { flag: 'wx', mode: 0o600 });
  await chown(file, uid, gid).catch((error: unknown) => {
    // Only root can give a file to a group that it is not in.
    if (errnoOf(error) !== 'EPERM') throw error;
  });
  await chmod(file, mode & 0o666);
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
