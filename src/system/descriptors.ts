/** Tells whether a process is out of file descriptors. */
import { isOutOfDescriptors } from './errors.ts';
import { readdir, readFile, stat } from './paths/fs.ts';

/** Clients come and go, so a process at its limit is mostly seen a little below it. */
const USED_UP = 0.95;

/**
 * Also true if it is this process, and can't open the files that would tell. False for a process that
 * has ended or may not be examined.
 */
export async function lacksDescriptors(pid: number): Promise<boolean> {
  try {
    const limits = await readFile(`/proc/${pid}/limits`, 'utf8');
    const limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1]);
    const folder = `/proc/${pid}/fd`;
    // Since Linux 6.2, the size of this folder is the number of its entries.
    const used = (await stat(folder)).size || (await readdir(folder)).length;
    return used >= limit * USED_UP;
  } catch (error) {
    return pid === process.pid && isOutOfDescriptors(error);
  }
}
