/**
 * Tests which driver (method of cloning) works in a folder. The type of the file system alone does
 * not determine this.
 */
import { join } from 'node:path';
import {
  constants,
  copyFile,
  mkdir,
  mkdtemp,
  readFile,
  rm,
  writeFile,
} from '../system/paths/fs.ts';
import { errnoOf, hasCode, isFull, PgorbitError } from '../system/errors.ts';
import type { DriverName } from '../model/spec.ts';
import { complaint, which } from './command.ts';
import { fileSystemOf } from '../system/filesystem.ts';
import { onSubvolumes } from './btrfs-command.ts';
import { withMemberFolder } from './marker.ts';
import { withReserve } from '../system/reserve.ts';

export interface Choice {
  driver: DriverName;
  /** The reason, as a sentence for the user. */
  why: string;
}

/** The results of the experiments: null if a driver works, otherwise the reason why it does not. */
export interface ProbeFacts {
  fileSystem: string;
  btrfs: string | null;
  reflink: string | null;
}

const COPIES: Choice = { driver: 'copy', why: 'the manifest requests ordinary copies' };

const CREATE_HINT =
  'create a volume that supports clones: `pgorbit volume create PATH --size 20GB` (as root), put it on XFS or btrfs, or use `driver: copy`, which needs space for a full copy per replica';

/** Chooses the driver. @throws `no-clone-support` if `wanted` does not work. */
export function decideDriver(path: string, wanted: DriverName | 'auto', facts: ProbeFacts): Choice {
  if (wanted === 'copy') return COPIES;
  if (wanted !== 'auto') {
    const obstacle = wanted === 'btrfs' ? facts.btrfs : facts.reflink;
    if (obstacle === null)
      return {
        driver: wanted,
        why: `the manifest requests it, and it works on this ${facts.fileSystem}`,
      };
    throw new PgorbitError(
      'no-clone-support',
      `driver ${wanted} cannot work in ${path}, which is ${facts.fileSystem}: ${obstacle}`,
      {
        hint:
          wanted === 'btrfs' && facts.reflink === null
            ? '`driver: reflink` works there'
            : CREATE_HINT,
      },
    );
  }
  if (facts.btrfs === null)
    return { driver: 'btrfs', why: 'the folder is on btrfs and snapshots work there' };
  if (facts.reflink === null) {
    const why = facts.fileSystem === 'btrfs' ? `, and snapshots do not: ${facts.btrfs}` : '';
    return { driver: 'reflink', why: `files can be cloned on this ${facts.fileSystem}${why}` };
  }
  return {
    driver: 'copy',
    why: `${facts.fileSystem} cannot clone files, so every replica is a full copy`,
  };
}

/** @throws `no-clone-support`, `permission` (the folder is not writable), `volume-full` */
export async function chooseDriver(path: string, wanted: DriverName | 'auto'): Promise<Choice> {
  try {
    return await withReserve(path, () => probe(path, wanted));
  } catch (error) {
    // An agent that starts has to take charge of a member whose disk is full.
    if (wanted === 'copy' && hasCode(error, 'volume-full')) return COPIES;
    throw error;
  }
}

async function probe(path: string, wanted: DriverName | 'auto'): Promise<Choice> {
  const fileSystem = await fileSystemOf(path);
  const folder = await mkdtemp(join(path, '.pgorbit-probe-')).catch((error: unknown) => {
    throw unwritable(path, error);
  });
  try {
    return await withMemberFolder(folder, async (held) => {
      const reflink = wanted === 'copy' ? null : await probeReflink(held);
      const btrfs = wanted === 'copy' ? null : await probeBtrfs(held, fileSystem);
      return decideDriver(path, wanted, { fileSystem, btrfs, reflink });
    });
  } catch (error) {
    throw isFull(error) ? unwritable(path, error) : error;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function probeReflink(folder: string): Promise<string | null> {
  const from = join(folder, 'from');
  const to = join(folder, 'to');
  const bytes = Buffer.alloc(65_536, 'pgorbit');
  try {
    await writeFile(from, bytes);
    await copyFile(from, to, constants.COPYFILE_FICLONE_FORCE);
    return (await readFile(to)).equals(bytes) ? null : 'a cloned file came out different';
  } catch (error) {
    if (isFull(error)) throw error;
    return 'a file cannot be cloned there';
  } finally {
    for (const file of [from, to]) await rm(file, { force: true });
  }
}

async function probeBtrfs(folder: string, fileSystem: string): Promise<string | null> {
  if (fileSystem !== 'btrfs') return 'it is not btrfs';
  if ((await which('btrfs')) === null)
    return 'the btrfs program is missing (apt install btrfs-progs)';
  const from = join(folder, 'subvolume');
  const to = join(folder, 'snapshot');
  try {
    const made = await onSubvolumes('create', from);
    if (made.code !== 0) return `no subvolume can be made there (${complaint(made)})`;
    await mkdir(join(from, 'inside'));
    const snapped = await onSubvolumes('snapshot', from, to);
    if (snapped.code !== 0) return `no snapshot can be made there (${complaint(snapped)})`;
    return null;
  } finally {
    for (const made of [to, from]) {
      const deleted = await onSubvolumes('delete', made);
      // An ordinary user may not delete a subvolume, but may remove it like a folder.
      if (deleted.code !== 0) await rm(made, { recursive: true, force: true });
    }
  }
}

function unwritable(path: string, error: unknown): unknown {
  const code = errnoOf(error);
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS') {
    return new PgorbitError(
      'permission',
      `the volume's folder ${path} cannot be written (${code})`,
      {
        hint: 'give it to the user that runs the agent (`chown`), or name another path',
        cause: error,
      },
    );
  }
  if (isFull(error)) {
    return new PgorbitError('volume-full', `the volume ${path} is full`, {
      hint: '`pgorbit volume grow` or `reclaim`',
      cause: error,
    });
  }
  return error;
}
