/**
 * An image that is attached to this machine. Like a server, it outlives the agent. Its folder is in
 * memory, and disappears with a reboot as the mount does:
 *
 *     mount/                 the image's file system
 *     etc/, patience         for the client (client.sh): the TLS key, and a limit in seconds
 *     pid, device, silent, why    from the client
 */
import { dirname, join } from 'node:path';
import {
  chmod,
  existsSync,
  lstat,
  mkdir,
  open,
  readdir,
  readFileSync,
  readlinkSync,
  rm,
  rmdir,
  stat,
  writeFile,
} from '../../system/paths/fs.ts';
import type { ImageExport } from '../../model/images.ts';
import { KILL_WITHIN_MS, notKilled } from '../../system/cgroup.ts';
import { errnoOf, ifMissing, PgorbitError } from '../../system/errors.ts';
import { readTail, replaceFile } from '../../system/files.ts';
import type { OsUser } from '../../system/os-user.ts';
import {
  allPids,
  childrenOf,
  commandOf,
  identify,
  isAlive,
  runsProgram,
  sendSignal,
} from '../../system/proc.ts';
import { launch } from '../../system/watched-process.ts';
import { run, searchPath, which } from '../command.ts';
import { shellProgram } from '../../system/shell-program.ts';
import { mustRun } from '../loop.ts';
import { hostPort } from '../../system/host-port.ts';
import { writeKey } from './exporter.ts';
import { requireMeansTo } from './needs.ts';
import { checkImageContent } from './image-content.ts';
import { until } from '../../system/wait.ts';
import { listMounts } from '../../system/mounts.ts';

const TOP = '/run/pgorbit/images';
const CLIENT_NAME = 'pgorbit-attach';
const CLOSE_MS = 500;
const CONNECT_MS = 5_000;
/** After this many seconds without an answer, client.sh creates the file `silent`. */
export const SILENT_S = 3;
/**
 * Clones have the UUID of their source. Freed blocks are discarded, which returns them to the
 * volume. Another machine has written the files, so they get no privileges here.
 */
const MOUNT_OPTIONS = 'noatime,nouuid,discard,nosuid,nodev,noexec';

/** The folder in which each attachment of a host has a subfolder. */
export const attachmentsDir = (cluster: string, clusterId: string, host: string): string =>
  join(TOP, `${cluster}-${clusterId.slice(0, 8)}-${host}`);

/**
 * The member's folder is not the mount point itself, so that nothing can be written there while the
 * image is not mounted.
 */
export const memberDirIn = (attachment: string): string => join(attachment, 'mount', 'member');
export const attachmentOf = (memberDir: string): string => dirname(dirname(memberDir));

export interface AttachOptions {
  folder: string;
  export: ImageExport;
  /** How long the storage host may be silent before the client ends. */
  patienceMs: number;
  /** PostgreSQL's account, which may have another number here than on other hosts. */
  user: OsUser | null;
  logFile: string;
}

/** `ended`: the client is gone, or the file system has failed, and only detach() helps. */
export type AttachmentState = { is: 'none' | 'working' | 'silent' } | { is: 'ended'; why: string };

export const ATTACHMENTS = {
  /** @throws `host-unreachable` if the connection fails, `volume-failed` if the mount does */
  async attach(options: AttachOptions): Promise<void> {
    const { folder } = options;
    await requireMeansTo('attach');
    await ATTACHMENTS.detach(folder);
    try {
      const { address, port, key } = options.export;
      const failure = (why: string): PgorbitError =>
        new PgorbitError(
          'host-unreachable',
          `could not attach the image from ${hostPort(address, port)}: ${why}`,
          { hint: 'the storage host must admit this host to its TCP ports from 10809 upwards' },
        );
      await mkdir(folder, { recursive: true });
      await writeKey(join(folder, 'etc', 'pki', 'libnbd'), 'client', key);
      const source = `nbds://${hostPort(address, port)}`;
      await startClient({ ...options, source, connectMs: CONNECT_MS, failure });
      await mountAttachment({ ...options, isUsed: () => true, failure });
    } catch (error) {
      await ATTACHMENTS.detach(folder);
      throw error;
    }
  },

  /** Does not touch the image, and so never waits for the storage host. */
  stateOf(folder: string): AttachmentState {
    if (noted(folder, 'pid') === null) return { is: 'none' };
    if (clientOf(folder) === null || noted(folder, 'complete') === null)
      return { is: 'ended', why: noted(folder, 'why') ?? 'its NBD client was killed' };
    return { is: existsSync(join(folder, 'silent')) ? 'silent' : 'working' };
  },

  /**
   * Whether the file system is still mounted, and has not failed.
   * @param reading whether the storage host must also answer a request
   */
  async works(folder: string, reading: boolean): Promise<boolean> {
    const device = noted(folder, 'device');
    if (device === null || (reading && !(await readsFrom(device)))) return false;
    try {
      return (await stat(join(folder, 'mount'))).dev === (await stat(device)).rdev;
    } catch {
      return false;
    }
  },

  /** The other members must have time to notice the silence, so that none of them is promoted. */
  async setPatience(folder: string, ms: number): Promise<void> {
    await replaceFile(
      join(folder, 'patience'),
      `${Math.max(SILENT_S + 2, Math.ceil(ms / 1000))}\n`,
    );
  },

  /** Ends the client as a power cut would. Whatever waits for the image fails. */
  disconnect: (folder: string): Promise<void> => endClient(folder),

  /** Kills the servers that use the image, and unmounts it. Does nothing if it is not attached. */
  async detach(folder: string): Promise<void> {
    const mount = join(folder, 'mount');
    const isMounted = (await listMounts()).some(({ mountPoint }) => mountPoint === mount);
    const isOrderly = ATTACHMENTS.stateOf(folder).is === 'working';
    // A server that waits for the disk can't exit before the client has.
    if (!isOrderly) await endClient(folder);
    await killServersIn(mount);
    if (isMounted) {
      // The kernel flushes the file system, unless some process still has a file open in it.
      const args = ['--lazy', '--no-canonicalize', mount];
      await mustRun(`could not unmount ${mount}`, 'umount', args);
    }
    await endClient(folder);
    // This also unmounts the copies that other mount namespaces have inherited.
    await rmdir(mount).catch(ifMissing(undefined));
    for (const name of await readdir(folder).catch(ifMissing([])))
      await rm(join(folder, name), { recursive: true, force: true });
  },

  /** Detaches the image, and removes its folder. */
  async forget(folder: string): Promise<void> {
    await ATTACHMENTS.detach(folder);
    for (const empty of [folder, dirname(folder)])
      await rmdir(empty).catch((error: unknown) => {
        if (errnoOf(error) !== 'ENOENT' && errnoOf(error) !== 'ENOTEMPTY') throw error;
      });
  },
};

interface ClientOptions extends Pick<AttachOptions, 'folder' | 'patienceMs' | 'logFile'> {
  /** The URI of an export, or a disk that qemu-nbd is to serve, as `json:…`. */
  source: string;
  connectMs: number;
  failure: (why: string) => PgorbitError;
}

/** Resolves when the client has its loop device. Nothing has been written then. */
export async function startClient(options: ClientOptions): Promise<void> {
  const { folder, source, logFile, connectMs, failure } = options;
  for (const name of ['fuse', 'mount']) await mkdir(join(folder, name), { recursive: true });
  // PostgreSQL's account must reach its data, whatever the umask is.
  for (let dir = folder; dir !== '/run'; dir = dirname(dir)) await chmod(dir, 0o755);
  await ATTACHMENTS.setPatience(folder, options.patienceMs);
  await mkdir(dirname(logFile), { recursive: true });
  const log = await open(logFile, 'a', 0o640);
  try {
    const logFrom = (await log.stat()).size;
    const { id } = await launch({
      command: [
        'unshare',
        '--mount',
        '--propagation=slave',
        'sh',
        '-c',
        shellProgram('volume/network/client.sh'),
        CLIENT_NAME,
        folder,
        source,
        // qemu-nbd needs its overlay and Ceph's key, which may be on any file system.
        ...(await needlessMounts()).filter(
          (one) => !source.startsWith('json:') || one.startsWith(TOP),
        ),
      ],
      user: null,
      cgroup: null,
      log: log.fd,
      environment: { PATH: searchPath() },
    });
    await until(() => noted(folder, 'device') !== null || !isAlive(id), connectMs, 3);
    if (noted(folder, 'device') !== null) return;
    if (!isAlive(id)) {
      const [said] = (await readTail(logFile, logFrom)).split('\n');
      throw failure(said || (noted(folder, 'why') ?? 'the client has exited'));
    }
    sendSignal(-id.pid, 'SIGKILL');
    throw failure(`no answer within ${connectMs / 1000} s`);
  } finally {
    await log.close();
  }
}

interface MountOptions extends Pick<AttachOptions, 'folder' | 'user'> {
  /** Whether a folder at the top of the file system may be used, and so has to be checked. */
  isUsed: (name: string) => boolean;
  failure: ClientOptions['failure'];
}

/** @throws the `failure` if the connection has ended, and `volume-failed` if the mount has failed */
export async function mountAttachment({
  folder,
  user,
  isUsed,
  failure,
}: MountOptions): Promise<void> {
  const [device, top] = [noted(folder, 'device') ?? '', join(folder, 'mount')];
  try {
    const { code, stderr } = await run('mount', ['-t', 'xfs', '-o', MOUNT_OPTIONS, device, top]);
    const [, said = stderr] = /^mount: \S+: (.*?)\.?$/m.exec(stderr) ?? [];
    if (code !== 0)
      throw new PgorbitError('volume-failed', `the image can't be mounted (${said.trim()})`, {
        hint: '`dmesg` on this host says why',
      });
    for (const name of await checkImageContent(top, isUsed))
      await adaptOwner(join(top, name, 'data'), user);
  } catch (error) {
    // A device that its client has given up is empty, and so is read without an error.
    const isConnected = (await readsFrom(device)) && clientOf(folder) !== null;
    throw isConnected ? error : failure('the connection has ended');
  }
  await writeFile(join(folder, 'complete'), '');
}

/** The mounts of images, which the client's mount namespace would keep in use. */
async function needlessMounts(): Promise<string[]> {
  const programs = await Promise.all(['nbdfuse', 'sh'].map((name) => which(name)));
  const isNeeded = (point: string): boolean =>
    point === '/' || [TOP, ...programs].some((path) => path?.startsWith(`${point}/`));
  return (await listMounts())
    .filter(({ source, mountPoint }) => source.startsWith('/dev/loop') && !isNeeded(mountPoint))
    .map(({ mountPoint }) => mountPoint)
    .toReversed();
}

/** chown(1) follows no links, and changes the folder itself last. No server uses the image yet. */
async function adaptOwner(data: string, user: OsUser | null): Promise<void> {
  const found = await lstat(data).catch(ifMissing(null));
  if (user === null || found === null || (found.uid === user.uid && found.gid === user.gid)) return;
  const args = ['--recursive', '--no-dereference', `+${user.uid}:+${user.gid}`, data];
  await mustRun(`could not give the data to ${user.name}`, 'chown', args);
}

async function readsFrom(device: string): Promise<boolean> {
  const args = [`if=${device}`, 'of=/dev/null', 'bs=4096', 'count=1', 'iflag=direct'];
  return (await run('dd', args)).code === 0;
}

/** The folder is in memory. Node's few threads for files may all be waiting for the image. */
export function noted(folder: string, name: string): string | null {
  try {
    return readFileSync(join(folder, name), 'utf8').trim();
  } catch (error) {
    return ifMissing(null)(error);
  }
}

/** The process ID of the client's script, which is also that of its process group. */
function clientOf(folder: string): number | null {
  const pid = Number(noted(folder, 'pid'));
  const [name, argument] = commandOf(pid).slice(3);
  return name === CLIENT_NAME && argument === folder ? pid : null;
}

async function endClient(folder: string): Promise<void> {
  const pid = clientOf(folder);
  const id = pid === null ? null : identify(pid);
  if (id !== null) {
    await closeOwnServer(folder, id.pid);
    sendSignal(-id.pid, 'SIGKILL');
  }
  await untilNone(folder, () => (id !== null && isAlive(id) ? [id.pid] : []));
}

/** Ceph takes 30 s to forget a client that was killed. Meanwhile each snapshot waits for its answers. */
async function closeOwnServer(folder: string, script: number): Promise<void> {
  const pid = Number(noted(folder, 'private/pid') ?? NaN);
  const server = childrenOf(script).includes(pid) ? identify(pid) : null;
  if (server !== null && sendSignal(pid, 'SIGTERM'))
    await until(() => !isAlive(server), CLOSE_MS, 5);
}

/** The link is compared as text, because a file system that has failed answers no stat(2). */
function killServersIn(mount: string): Promise<void> {
  const isIn = (pid: number): boolean => {
    try {
      return readlinkSync(`/proc/${pid}/cwd`).startsWith(`${mount}/`);
    } catch {
      return false;
    }
  };
  return untilNone(mount, () =>
    allPids().filter(
      (pid) => runsProgram(pid, 'postgres') && isIn(pid) && sendSignal(pid, 'SIGKILL'),
    ),
  );
}

async function untilNone(where: string, left: () => number[]): Promise<void> {
  let pids: number[] = [];
  const isNone = (): boolean => (pids = left()).length === 0;
  if (!(await until(isNone, KILL_WITHIN_MS, 5))) throw notKilled(pids, where);
}
