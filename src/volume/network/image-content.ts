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
 * What pgorbit opens at the top of an image: the member's folder, its other versions with their
 * leftovers, and the counter on Ceph. Anything else there is a person's, and must not cause an outage.
 */
const OWN_NAME = /^(?:\.?member(?:\.aside-.*|\.drill)?(?:\.pgorbit-.*)?|counter)$/s;

/**
 * @param top the mount point
 * @param isUsed selects among pgorbit's folders there
 * @returns the names of the folders that it has checked
 * @throws `unsafe`
 */
export async function checkImageContent(
  top: string,
  isUsed = (_name: string): boolean => true,
): Promise<string[]> {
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
    if (depth === 0 || isData) return;
    for (const name of await readdir(path)) await check(join(path, name), depth + 1);
  };
  await check(top, 0);
  const names = (await readdir(top)).filter((name) => OWN_NAME.test(name) && isUsed(name));
  for (const name of names) await check(join(top, name), 1);
  return names;
}
