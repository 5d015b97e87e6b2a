/**
 * Root on another host has written an image, so even what belongs to root in it proves nothing.
 * Outside the data directory, which only PostgreSQL's account opens, it may have nothing that leads
 * root out of the image or makes it wait.
 */
import { join, relative } from 'node:path';
import { ifMissing, PgorbitError } from '../../system/errors.ts';
import { lstat, readdir } from '../../system/paths/fs.ts';
import { isRootsOwn } from '../../system/paths/trust.ts';

/**
 * @param top the mount point, whose folders are members' folders
 * @param isUsed selects among those
 * @throws `unsafe`
 */
export async function checkImageContent(
  top: string,
  isUsed = (_name: string): boolean => true,
): Promise<void> {
  const refuse = (path: string, what: string): never => {
    throw new PgorbitError(
      'unsafe',
      `the image is not used, because /${relative(top, path)} in it ${what}`,
      {
        hint: 'pgorbit does not write this: check the host that had the image last; `pgorbit reinit MEMBER` replaces the image of a replica',
      },
    );
  };
  const check = async (path: string, depth: number): Promise<void> => {
    const found = await lstat(path).catch(ifMissing(null));
    if (found === null) return;
    const isData = depth === 2 && path.endsWith('/data');
    if (!found.isDirectory()) {
      if (isData || depth < 2) refuse(path, 'is not a folder');
      // An interrupted restore leaves the socket of its server.
      if (!found.isFile() && !found.isSocket()) refuse(path, 'is not a regular file');
      return;
    }
    if (depth < 2 && !isRootsOwn(found)) refuse(path, 'can be changed by others than root');
    for (const name of isData ? [] : await readdir(path))
      if (depth > 0 || isUsed(name)) await check(join(path, name), depth + 1);
  };
  await check(top, 0);
}
