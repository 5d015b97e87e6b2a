/**
 * Copies a member's tablespaces into its data directory. The primary that runs CREATE TABLESPACE
 * keeps the files in the tablespace's location, to which pg_tblspc has a link. A clone inherits
 * that link, and after a failover the new primary may use the same location. So that no two servers
 * write to the same files, all others keep theirs in pg_tblspc itself (engine/tablespaces.ts).
 */
import { join } from 'node:path';
import { chmod, mkdir, readdir, readFile, readlink, rename, rm } from '../system/paths/fs.ts';
import { ifMissing, PgorbitError } from '../system/errors.ts';
import { removeTree, syncTree } from '../system/files.ts';
import { cloneFiles } from './clone-files.ts';
import { planClone } from './plan-clone.ts';

const UNFINISHED = '.pgorbit-new';

/** Whether ownTablespaces() has anything to do. */
export const hasForeignTablespaces = async (data: string): Promise<boolean> =>
  (await readdir(join(data, 'pg_tblspc'), { withFileTypes: true }).catch(ifMissing([]))).some(
    (entry) => entry.isSymbolicLink() || entry.name.endsWith(UNFINISHED),
  );

/**
 * Replaces each link in pg_tblspc by a copy of the files to which it leads. The server must not be
 * running. The original files are kept, because another server may be using them.
 *
 * @returns the folders that were copied
 * @throws `unsafe` if the files are missing
 */
export async function ownTablespaces(data: string, signal: AbortSignal): Promise<string[]> {
  const folder = join(data, 'pg_tblspc');
  const entries = await readdir(folder, { withFileTypes: true });
  const names = new Set(entries.map(({ name }) => name));
  const links = entries.filter((entry) => entry.isSymbolicLink()).map(({ name }) => name);
  const unfinished = [...names].filter((name) => name.endsWith(UNFINISHED));
  await chmod(folder, 0o700);
  for (const name of unfinished) {
    const final = name.slice(0, -UNFINISHED.length);
    // The link is removed only after copying, so a copy whose link still exists may be incomplete.
    if (names.has(final)) await removeTree(join(folder, name));
    else await rename(join(folder, name), join(folder, final));
  }
  const copied: string[] = [];
  for (const name of links) {
    const source = await versionFolder(data, name);
    const aside = join(folder, name + UNFINISHED);
    const target = join(aside, source.name);
    await mkdir(target, { recursive: true, mode: 0o700 });
    await cloneFiles(source.path, target, await planClone(source.path), { signal, reflink: true });
    await syncTree(folder);
    await rm(join(folder, name));
    await rename(aside, join(folder, name));
    copied.push(source.path);
  }
  await syncTree(folder);
  return copied;
}

/** The folder of this version of PostgreSQL in a location (TABLESPACE_VERSION_DIRECTORY). */
async function versionFolder(data: string, link: string): Promise<{ name: string; path: string }> {
  const location = await readlink(join(data, 'pg_tblspc', link));
  const major = (await readFile(join(data, 'PG_VERSION'), 'utf8')).trim();
  const names = await readdir(location).catch(ifMissing<string[]>([]));
  const name = names.find((one) => one.startsWith(`PG_${major}_`));
  if (name !== undefined) return { name, path: join(location, name) };
  throw new PgorbitError('unsafe', `the files of a tablespace are missing in ${location}`, {
    hint: 'if they are on another disk, mount it; otherwise reinitialize the member',
  });
}
