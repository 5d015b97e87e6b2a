/**
 * The client through which a member reaches its data. It is an attachment (network/attachment.ts)
 * whose NBD server is qemu-nbd on the same machine:
 *
 *     primary: XFS → loop device → nbdfuse → qemu-nbd → the image
 *     replica: XFS → loop device → nbdfuse → qemu-nbd → its overlay → a snapshot of the image
 *
 * Beside the files of every attachment, the folder has `purpose`, and `private/` with Ceph's
 * configuration, log and admin socket.
 */
import { connect } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { CLIENT_PURPOSE, type ClientPurpose } from '../../contract/member-files.ts';
import { decodeIfSound, refuseNewer } from '../../contract/format.ts';
import type { CephPool } from '../../model/ceph.ts';
import { activityOf } from '../../system/activity.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { replaceFile } from '../../system/files.ts';
import type { OsUser } from '../../system/os-user.ts';
import { mkdir, readFile, readFileSync, writeFile } from '../../system/paths/fs.ts';
import { childrenOf } from '../../system/proc.ts';
import { run } from '../command.ts';
import { mustRun } from '../loop.ts';
import { mountAttachment, noted, startClient } from '../network/attachment.ts';
import { withoutNewFeatures } from '../network/xfs-features.ts';
import type { CounterFile } from './counter.ts';
import type { ClientIdentity } from './fence.ts';
import { keyDigestOf } from './key.ts';
import { requireMeansForCeph } from './needs.ts';

/** Commits wait for Ceph however long it takes. The agent ends a client that has to go. */
const NO_TIMEOUT_MS = 2 ** 40;
const CONNECT_MS = 20_000;
const ADMIN_MS = 5_000;
/** In the file counter/format. Without that, it is 1. */
const COUNTER_VERSION = 1;

export interface ClientTarget {
  folder: string;
  pool: CephPool;
  image: string;
  /** Absent for the writer. */
  overlay?: { file: string; snapshot: string };
  logFile: string;
  /** PostgreSQL's account, which must not be able to change Ceph's configuration. */
  user: OsUser | null;
}

/** The last section of a configuration wins, and the file overrides what the monitors say. */
const ownSection = ({ user, keyring }: CephPool): string =>
  [
    `\n[client.${user}]`,
    ...(keyring === undefined ? [] : [`keyring = ${keyring}`]),
    'admin_socket = private/admin',
    'log_file = private/log',
    'log_to_file = true',
    'log_to_stderr = false',
    'err_to_stderr = false',
    // At this level each request is logged, with the sender's address and its OSD map.
    'debug_ms = 1',
    'rbd_cache = false',
    // Only a primary OSD orders reads with the writes of a client that is being fenced. From Ceph 20
    // on, this overrides the image's own policy. Up to Ceph 19, it is ignored.
    'rados_replica_read_policy = default',
    // After a timeout, a write could still arrive behind a later one.
    'rados_osd_op_timeout = 0',
    'rados_mon_op_timeout = 0',
    // The primary must find Ceph again no later than the replicas' agents do.
    'ms_max_backoff = 2',
    'mon_client_hunt_interval_max_multiple = 1\n',
  ].join('\n');

/** The client's last request in Ceph's log. An earlier address only fetches the configuration. Pure. */
export function identityIn(log: string): ClientIdentity | null {
  const requests = log.matchAll(
    / -- (?:v[12]:)?(\S+:0\/\d+) --> .* osd_op\(.* e(\d+)\)(?: v\d+)? -- /g,
  );
  const [, address, epoch] = [...requests].at(-1) ?? [];
  return address === undefined ? null : { address, epoch: Number(epoch) };
}

/** A request that the client has for an OSD, and that has not been answered. */
export interface PendingRequest {
  id: number;
  object: string;
  isWatch: boolean;
}

/** Reads the answer to `objecter_requests`. The oldest comes first. Pure. */
function requestsIn(answer: string): PendingRequest[] {
  const { ops } = JSON.parse(answer) as {
    ops: { tid: number; object_id: string; osd_ops: string[] }[];
  };
  return ops
    .map(({ tid, object_id, osd_ops }) => ({
      id: tid,
      object: object_id,
      isWatch: osd_ops.some((one) => one.startsWith('watch')),
    }))
    .toSorted((a, b) => a.id - b.id);
}

/** Sends a command to librados in qemu-nbd. The path through /proc is short enough for a socket. */
function administer(folder: string, command: Record<string, unknown>): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(`/proc/${noted(folder, 'pid')}/cwd/private/admin`);
    const fail = (): void =>
      reject(new PgorbitError('host-unreachable', "Ceph's client does not answer"));
    socket.setTimeout(ADMIN_MS, () => socket.destroy());
    socket.on('error', fail).on('close', fail);
    let answer = Buffer.alloc(0);
    socket.on('data', (data: Buffer) => {
      answer = Buffer.concat([answer, data]);
      // It begins with its length.
      if (answer.length < 4 || answer.length < 4 + answer.readUInt32BE()) return;
      resolve(answer.toString('utf8', 4));
      socket.destroy();
    });
    socket.write(`${JSON.stringify(command)}\0`);
  });
}

export const CEPH_CLIENTS = {
  /** Starts the client, which opens the image and writes nothing. The folder must be detached. */
  async start({
    folder,
    pool,
    image,
    overlay,
    logFile,
    user,
  }: ClientTarget): Promise<ClientIdentity & Pick<ClientPurpose, 'keyDigest'>> {
    await requireMeansForCeph(pool, user);
    // If the key is replaced right now, the client counts as having the former one.
    const keyDigest = await keyDigestOf(pool);
    await mkdir(folder, { recursive: true });
    await mkdir(join(folder, 'private'), { mode: 0o700 });
    // Ceph takes the name of its cluster, and so that of the keyring, from the name of this file.
    const conf = join(folder, 'private', basename(pool.conf));
    await writeFile(conf, (await readFile(pool.conf, 'utf8')) + ownSection(pool));
    const rbd = { driver: 'rbd', pool: pool.pool, image, conf, user: pool.user };
    const cache = { direct: true };
    const disk =
      overlay === undefined
        ? { driver: 'raw', cache, file: rbd }
        : {
            driver: 'qcow2',
            file: { driver: 'file', filename: overlay.file },
            backing: { driver: 'raw', cache, file: { ...rbd, snapshot: overlay.snapshot } },
          };
    await startClient({
      folder,
      source: `json:${JSON.stringify(disk)}`,
      patienceMs: NO_TIMEOUT_MS,
      connectMs: CONNECT_MS,
      logFile,
      failure: (why) =>
        new PgorbitError('host-unreachable', `could not open ${pool.pool}/${image}: ${why}`, {
          hint: '`pgorbit doctor` on this host checks what Ceph needs',
        }),
    });
    await administer(folder, { prefix: 'config set', var: 'debug_ms', val: ['0'] });
    await administer(folder, { prefix: 'log flush' });
    const identity = identityIn(await readFile(join(folder, 'private', 'log'), 'utf8'));
    // The log is in memory.
    await administer(folder, { prefix: 'config set', var: 'log_to_file', val: ['false'] });
    if (identity !== null) return { ...identity, ...(keyDigest && { keyDigest }) };
    throw new PgorbitError('program-missing', "Ceph's client has not logged its address", {
      hint: 'pgorbit does not know this release of Ceph',
    });
  },

  async format(folder: string): Promise<void> {
    const options = ['-q', '-f', '-K', '-m', 'reflink=1', '-s', 'size=4096'];
    options.push(...withoutNewFeatures((await run('mkfs.xfs', [])).stderr));
    const device = noted(folder, 'device') ?? '';
    await mustRun('could not make a file system in the image', 'mkfs.xfs', [...options, device]);
  },

  /**
   * Mounts the file system, and grows it to the size of the device.
   * @param isUsed whether a folder at its top may be used, and so has to be checked
   */
  async mount(
    folder: string,
    user: OsUser | null,
    isUsed: (name: string) => boolean,
  ): Promise<void> {
    const failure = (why: string): PgorbitError =>
      new PgorbitError('host-unreachable', `could not mount the image: ${why}`);
    await mountAttachment({ folder, user, isUsed, failure });
    await mustRun('could not grow the file system', 'xfs_growfs', ['-d', join(folder, 'mount')]);
    await mkdir(join(folder, 'mount', 'counter'), { recursive: true, mode: 0o755 });
  },

  /** @param address that of the writer. The folder may have another client by the time of a write. */
  counterOf(folder: string, address: string | undefined): CounterFile {
    const file = join(folder, 'mount', 'counter', 'value');
    const format = join(dirname(file), 'format');
    const requireSame = (): void => {
      if (CEPH_CLIENTS.purposeOf(folder)?.address !== address)
        throw new PgorbitError('host-unreachable', 'the image has been detached');
    };
    return {
      async read() {
        const version = Number((await readText(format)) ?? 1);
        refuseNewer("the image's counter", version, COUNTER_VERSION);
        return Number((await readText(file)) ?? 0);
      },
      async write(value) {
        requireSame();
        if ((await readText(format)) === null) await writeDurably(format, `${COUNTER_VERSION}\n`);
        await writeDurably(file, `${value}\n`);
        requireSame();
      },
    };
  },

  purposeOf(folder: string): ClientPurpose | null {
    const text = noted(folder, 'purpose');
    return text === null ? null : decodeIfSound(CLIENT_PURPOSE, text, join(folder, 'purpose'));
  },

  notePurpose: (folder: string, purpose: ClientPurpose): Promise<void> =>
    replaceFile(join(folder, 'purpose'), JSON.stringify(purpose)),

  /** A number that stays the same while writes wait, and none is completed; null if none waits. */
  backlogOf(folder: string): number | null {
    try {
      const of = `/sys/block/${basename(noted(folder, 'device') ?? '')}`;
      const fields = (file: string): number[] =>
        readFileSync(`${of}/${file}`, 'latin1').trim().split(/\s+/).map(Number);
      return fields('inflight')[1] === 0 ? null : fields('stat')[4]!;
    } catch {
      return null;
    }
  },

  /** Null if the client does not answer. */
  requestsOf: (folder: string): Promise<PendingRequest[] | null> =>
    administer(folder, { prefix: 'objecter_requests', format: 'json' })
      .then(requestsIn)
      .catch(() => null),

  /** The epoch of the client's map of the OSDs. Null if the client does not answer. */
  epochOf: (folder: string): Promise<number | null> =>
    administer(folder, { prefix: 'perf dump', logger: 'objecter', format: 'json' })
      .then((text) => (JSON.parse(text) as { objecter: { map_epoch: number } }).objecter.map_epoch)
      .catch(() => null),

  keyDigestOf,

  /** Whether a signal has stopped one of the client's processes. */
  isStopped: (folder: string): boolean =>
    childrenOf(Number(noted(folder, 'pid') ?? NaN)).some(
      (pid) => activityOf(pid)?.state === 'stopped',
    ),
};
