/**
 * A shared volume: the members of a group keep their data on one copy-on-write file system, and a
 * new replica starts from a clone.
 *
 *     <volume>/<cluster>/<group>/<member>/    the member's folder (a subvolume on btrfs)
 *       data/                                 the data directory, owned by PostgreSQL's account
 *       pgorbit.json                          the marker (marker.ts)
 *       lock.N, fenced                        the lock and the fence mark (lock.ts, fencemark.ts)
 */
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { chmod, realpath, statfs } from '../system/paths/fs.ts';
import type { Account } from '../system/account.ts';
import { realpathOfWhatExists, reach } from '../system/reach.ts';
import { errnoOf, PgorbitError } from '../system/errors.ts';
import type { DriverName } from '../model/spec.ts';
import { btrfsDriver } from './driver-btrfs.ts';
import { filesDriver } from './driver-files.ts';
import type { CloneOptions, CloneResult } from './driver.ts';
import { buildFolder, moveFolder, removeFolder } from './member-folder.ts';
import { chooseDriver } from './probe.ts';
import { dataIn, makeData } from './data-folder.ts';
import {
  lookAtTablespaces,
  measureTask,
  ownTablespacesTask,
  shareWalTask,
} from './folder-tasks.ts';
import type { UsageMember, VolumeUsage } from './usage.ts';
import type { ShareWalOptions, ShareWalResult } from './shared/wal-share.ts';
import type { Marker } from '../contract/member-files.ts';
import { requireWholeWal } from './wal-disk/marks.ts';
import { outsideWal, ownWal } from './wal-disk/tasks.ts';

export interface Volume {
  /** Absolute, with symbolic links resolved. */
  readonly path: string;
  readonly driver: DriverName;
  /** The reason for this driver, as a sentence for the user. */
  readonly why: string;
  /**
   * Whether a clone is atomic, as a btrfs snapshot is. No pg_backup_start() and pg_backup_stop()
   * are needed then, unless the source has tablespaces outside its data directory.
   */
  readonly atomicClone: boolean;
  /**
   * Creates an empty folder for a member. If a marker is given, the folder never exists without it.
   * @throws `unsafe` if the folder exists.
   */
  createMember(dir: string, marker?: Marker): Promise<void>;
  /** Creates an empty data directory, owned by PostgreSQL's account, in a member's folder. */
  makeData(dir: string): Promise<void>;
  /**
   * Clones a member's folder, except its marker, lock and fence mark. The target appears only when
   * it is complete and flushed to disk. The leftover of an earlier attempt is removed first. Unless
   * `atomicClone` is true, the caller calls pg_backup_start() before and pg_backup_stop() after
   * this, and writes backup_label into the copy. The copy contains all tablespaces, and WAL of its own.
   * @throws `unsafe` if the target exists; `setting-refused` if the source has tables outside its
   * folder; `volume-full`; the signal's reason when it aborts.
   */
  cloneMember(
    sourceDir: string,
    targetDir: string,
    options?: CloneOptions,
  ): Promise<CloneResult & { tablespaces: string[] }>;
  /** Replaces the links in pg_tblspc by copies of their targets. @returns the copied folders */
  ownTablespaces(dir: string): Promise<string[]>;
  /**
   * Deletes a member's folder that pgorbit created. Does nothing if it does not exist.
   * @throws `not-ours`
   */
  removeMember(dir: string): Promise<void>;
  /** Renames a member's folder within the volume, durably. @throws `unsafe` if `to` exists. */
  moveMember(from: string, to: string): Promise<void>;
  /**
   * Measures how much each member occupies. The first time, this takes seconds on a large volume.
   */
  usage(members: readonly UsageMember[], beside?: readonly string[]): Promise<VolumeUsage>;
  /**
   * Makes two members share the disk space of completed WAL segments that both have. Does nothing
   * on a volume that cannot clone.
   */
  shareWal(
    sourceWalDir: string,
    targetWalDir: string,
    options: ShareWalOptions,
  ): Promise<ShareWalResult>;
}

/**
 * Opens the volume at `path`, an existing folder, with the given driver or with the best one that
 * works there.
 * @param account owns the members' data
 * @throws `no-clone-support` if the given driver does not work there, `volume-failed` if the folder
 * is missing, `permission` if it is not writable.
 */
export async function openVolume(
  path: string,
  wanted: DriverName | 'auto',
  account: Account,
): Promise<Volume> {
  const root = await realpath(path).catch((error: unknown) => {
    if (errnoOf(error) !== 'ENOENT') throw error;
    throw new PgorbitError('volume-failed', `the volume's folder ${path} does not exist`, {
      hint: 'create the folder, mount its file system, or create a volume with `pgorbit volume create`',
      cause: error,
    });
  });
  return volumeAt(root, await chooseDriver(root, wanted), account);
}

/** Like openVolume(), without trying the driver. It need work only in file systems below `root`. */
export function volumeAt(
  root: string,
  { driver: chosen, why }: { driver: DriverName; why: string },
  account: Account,
): Volume {
  const driver = chosen === 'btrfs' ? btrfsDriver(account) : filesDriver(chosen, account);
  const inside = (dir: string): Promise<string> => insideOf(root, dir);
  const ownTablespaces = async (dir: string, signal?: AbortSignal): Promise<string[]> => {
    const input = { data: await dataIn(dir, account) };
    // Each start of a standby comes here, and should not wait for the process of bulk tasks.
    if (!(await account.run(lookAtTablespaces, input))) return [];
    return account.run(ownTablespacesTask, input, { signal });
  };
  /**
   * Resolves only the parent: PostgreSQL's account could have replaced pg_wal by a link, which root
   * must not follow.
   */
  const walIn = async (walDir: string): Promise<string> =>
    join(await reach(await inside(dirname(walDir)), account.user), basename(walDir));
  return {
    path: root,
    driver: driver.name,
    why,
    atomicClone: driver.name === 'btrfs',
    createMember: async (dir, marker) => {
      await buildFolder(driver, await inside(dir), marker, async (temporary) => {
        await driver.makeFolder(temporary);
        // PostgreSQL's account must reach its data in this folder, whatever the umask is.
        await chmod(temporary, 0o755);
      });
    },
    makeData: async (dir) => makeData(await inside(dir), account),
    cloneMember: async (sourceDir, targetDir, options = {}) => {
      const source = await inside(sourceDir);
      const target = await inside(targetDir);
      const { signal } = options;
      return buildFolder(driver, target, options.marker, async (temporary) => {
        await requireWholeWal(source);
        const data = await dataIn(source, account);
        const from = await account.run(outsideWal, { data });
        const result = await driver.cloneFolder(source, temporary, options);
        await account.run(
          ownWal,
          { source: data, data: await dataIn(temporary, account), from },
          { signal },
        );
        return { ...result, tablespaces: await ownTablespaces(temporary, signal) };
      });
    },
    ownTablespaces: async (dir) => ownTablespaces(await inside(dir)),
    removeMember: async (dir) => removeFolder(driver, await inside(dir)),
    moveMember: async (from, to) => moveFolder(await inside(from), await inside(to)),
    async usage(members, beside = []) {
      const fs = await statfs(root);
      const reached = await Promise.all(
        members.map(async ({ name, dir }) => ({ name, dir: await reach(dir, account.user) })),
      );
      return {
        total: fs.blocks * fs.bsize,
        free: fs.bavail * fs.bsize,
        occupied: (fs.blocks - fs.bfree) * fs.bsize,
        ...(await account.run(measureTask, {
          volume: root,
          driver: driver.name,
          members: reached,
          // These may be somebody else's, so only the group's folder is made reachable.
          beside: await Promise.all(
            beside.map(async (dir) => join(await reach(dirname(dir), account.user), basename(dir))),
          ),
        })),
      };
    },
    shareWal: async (sourceWalDir, targetWalDir, options) => {
      if (driver.name === 'copy') return { segments: 0, freed: 0 };
      const { signal, ...rest } = options;
      const [source, target] = [await walIn(sourceWalDir), await walIn(targetWalDir)];
      return account.run(shareWalTask, { source, target, ...rest }, { signal });
    },
  };
}

/**
 * The path of `dir` that begins with the volume's own path. Cloning works only within one mount,
 * and `dir` may reach the volume through another one.
 * @throws `unsafe` if it is not inside the volume.
 */
async function insideOf(root: string, dir: string): Promise<string> {
  const wanted = await realpathOfWhatExists(resolve(dir));
  const path = relative(root, wanted);
  if (path !== '' && path !== '..' && !path.startsWith(`..${sep}`)) return resolve(root, path);
  throw new PgorbitError('unsafe', `${dir} is not inside the volume ${root}`);
}
