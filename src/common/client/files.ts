/** Reads and writes the administrator's small files, with error messages for the user. */
import { dirname } from 'node:path';
import { mkdir, readdir, readFile, stat } from '../../system/paths/fs.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { writeDurably } from '../../system/durable.ts';
import { decodeText, type Format } from '../../contract/format.ts';
import { withReserve } from '../../system/reserve.ts';

/** Writes a file with mode 0600 atomically. Creates its folder with mode 0700 if it is missing. */
export async function writeWhole(file: string, text: string): Promise<void> {
  try {
    const dir = dirname(file);
    await withReserve(dirname(dir), () => mkdir(dir, { recursive: true, mode: 0o700 }));
    await writeDurably(file, text);
  } catch (cause) {
    throw writeError(file, cause);
  }
}

export const writeJson = (file: string, value: unknown): Promise<void> =>
  writeWhole(file, `${JSON.stringify(value, null, 2)}\n`);

/** Returns the text of the file, or null if the file does not exist. */
export async function readText(file: string): Promise<string | null> {
  try {
    return await readFile(file, 'utf8');
  } catch (cause) {
    if (errnoOf(cause) === 'ENOENT' || errnoOf(cause) === 'ENOTDIR') return null;
    if (errnoOf(cause) === 'EACCES')
      throw new PgorbitError('permission', `${file} may not be read by this user`, {
        hint: 'run pgorbit as the user who made the cluster',
        cause,
      });
    throw cause;
  }
}

/** Returns null if the file does not exist. Throws the errors of readText() and decode(). */
export async function readJson<T>(of: Format<T>, file: string): Promise<T | null> {
  const text = await readText(file);
  return text === null ? null : decodeText(of, text, file);
}

/** Converts the error of a failed write into one with an explanation for the user. */
export function writeError(file: string, cause: unknown): unknown {
  const code = errnoOf(cause);
  if (code === 'ENOSPC' || code === 'EDQUOT')
    return new PgorbitError('volume-full', `there is no room left to write ${file}`, {
      hint: `see \`df ${dirname(file)}\`, and \`df -i\` for the number of files`,
      cause,
    });
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS')
    return new PgorbitError('permission', `${file} may not be written by this user`, {
      hint: 'run pgorbit as the user who owns the folder, or set PGORBIT_HOME to another',
      cause,
    });
  return cause;
}

/** Returns whether `path` is a folder, or a link to one. */
export const isFolder = (path: string): Promise<boolean> =>
  stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  );

/** Returns the names of the subfolders of `dir`; empty if `dir` does not exist. */
export async function names(dir: string): Promise<string[]> {
  const entries = await readdir(dir, { withFileTypes: true }).catch(() => []);
  return entries
    .filter((entry) => entry.isDirectory())
    .map((entry) => entry.name)
    .sort();
}
