/** What a host needs to store the images of a network volume, and to attach them. */
import { exists } from '../../system/durable.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import type { OsUser } from '../../system/os-user.ts';
import { run, which } from '../command.ts';
import { volumeFacts } from '../facts.ts';
import { partChangedBy } from '../../system/paths/exposure.ts';

/** The programs of each side, with their Debian packages. */
const PROGRAMS = {
  export: { nbdkit: 'nbdkit', 'mkfs.xfs': 'xfsprogs', flock: 'util-linux' },
  attach: { nbdfuse: 'libnbd-bin', losetup: 'mount', unshare: 'util-linux' },
  ceph: {
    rbd: 'ceph-common',
    rados: 'ceph-common',
    ceph: 'ceph-common',
    'qemu-nbd': 'qemu-utils qemu-block-extra',
    'qemu-img': 'qemu-utils qemu-block-extra',
    nbdfuse: 'libnbd-bin',
    'mkfs.xfs': 'xfsprogs',
    losetup: 'mount',
    unshare: 'util-linux',
  },
};

const DOING = {
  export: 'storing a network volume',
  attach: 'attaching a network volume',
  ceph: 'a volume on Ceph',
};

type Side = keyof typeof PROGRAMS;

/** In earlier versions, the filter `cow` needs gigabytes of memory for a large image. */
const OLDEST_NBDKIT = '1.32';

/** Why this machine can't export or attach images, or null. */
export async function obstacleTo(side: Side): Promise<ErrorReport | null> {
  const what = DOING[side];
  const missing = new Map<string, string>();
  for (const [program, owner] of Object.entries(PROGRAMS[side]))
    if ((await which(program)) === null) missing.set(program, owner);
  if (missing.size > 0)
    return {
      code: 'program-missing',
      message: `${what} needs ${[...missing.keys()].join(' and ')}, which ${missing.size === 1 ? 'is' : 'are'} not installed`,
      hint: `apt-get install ${[...new Set(missing.values())].join(' ')}`,
    };
  if (side === 'export') return nbdkitTooOld(what);
  // QEMU lists only the drivers whose modules it finds.
  if (side === 'ceph' && !/ rbd\b/.test((await run('qemu-img', ['--help'])).stdout))
    return {
      code: 'program-missing',
      message: `${what} needs QEMU's driver rbd, which is not installed`,
      hint: 'apt-get install qemu-block-extra',
    };
  const { root, loop, kernelXfs } = await volumeFacts();
  if (!root)
    return {
      code: 'permission',
      message: `${what} needs root, because it mounts a file system`,
      hint: "run this host's agent as root",
    };
  const modules = Object.entries({ fuse: await exists('/dev/fuse'), loop, xfs: kernelXfs })
    .filter(([, present]) => !present)
    .map(([name]) => name);
  return modules.length === 0
    ? null
    : {
        code: 'volume-failed',
        message: `${what} needs ${modules.join(' and ')} in the kernel`,
        hint: `modprobe -a ${modules.join(' ')}; in a container, start it with --privileged`,
      };
}

async function nbdkitTooOld(what: string): Promise<ErrorReport | null> {
  const version = /\d+\.\d+\S*/.exec((await run('nbdkit', ['--version'])).stdout)?.[0] ?? '0';
  if (version.localeCompare(OLDEST_NBDKIT, 'en', { numeric: true }) >= 0) return null;
  return {
    code: 'program-missing',
    message: `${what} needs nbdkit ${OLDEST_NBDKIT} or later, but ${version} is installed`,
    hint: 'use a newer distribution, such as Debian 12, Ubuntu 24.04 or RHEL 9',
  };
}

/** Throws the result of obstacleTo(). */
export async function refuseObstacleTo(side: Side): Promise<void> {
  const obstacle = await obstacleTo(side);
  if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
}

const able = new Set<Side>();

/** Like refuseObstacleTo(), but a success is remembered, because failovers wait for this. */
export async function requireMeansTo(side: Side): Promise<void> {
  if (!able.has(side)) await refuseObstacleTo(side);
  able.add(side);
}

/**
 * Root exports the images, and other hosts mount them as root. PostgreSQL's account must therefore
 * not be able to put another file in their place.
 * @throws `unsafe`
 */
export async function requireOwnFolder(path: string, postgres: OsUser | null): Promise<void> {
  const part = await partChangedBy(postgres, path);
  if (postgres !== null && part !== null)
    throw new PgorbitError(
      'unsafe',
      `${postgres.name} can change ${part}, and so could replace the images of the network volume ${path}`,
      { hint: 'give that folder to root and let nobody else write to it, or name another `path`' },
    );
}
