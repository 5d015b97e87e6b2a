/** What an agent answers about its own host while a change is planned. */
import { join } from 'node:path';
import { readdir, readFile } from '../../system/paths/fs.ts';
import { usedPorts } from '../../decide/cluster/ports.ts';
import { volumesOn } from '../../decide/group/on-volume.ts';
import type { HostCheck } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { adminDir, clusterDir } from '../../system/home.ts';
import { findPort, type PortWish } from '../../common/checks/ports.ts';
import { checkMachine } from '../../common/checks/machine.ts';
import { decodeText } from '../../contract/format.ts';
import { APPLIED_FILE, type AppliedFile } from '../../contract/home.ts';
import type { Needs } from '../needs.ts';

type Own = Needs<'home' | 'config'>;

export async function checkOwnHost(
  { home, config }: Own,
  { before, after }: { before: ClusterSpec; after: ClusterSpec },
): Promise<HostCheck> {
  const { host, cluster, clusterId } = config;
  const volumes = volumesOn(after, host);
  return checkMachine({
    home,
    clusterId,
    before,
    after,
    hosts: [host],
    // Each host of this machine has a folder.
    neighbours: await readdir(clusterDir(home, cluster)),
    running: [host],
    volumes,
    // `pgorbit up` checks and creates images, except those of a storage host.
    mountedLater: volumes.flatMap(({ path, size, traits }) =>
      size !== null && traits.isOnMembersMachine ? path : [],
    ),
  });
}

/**
 * Like findPort(), but avoids the ports of the other clusters in this PGORBIT_HOME. A port of a
 * stopped cluster seems to be free, but that cluster needs it to start again.
 */
export async function findOwnPort({ home, config }: Own, wish: PortWish): Promise<number | null> {
  const except = [...wish.except];
  for (const name of wish.exactly ? [] : await readdir(home)) {
    // Damaged files of another cluster must not prevent a change of this one.
    const other = name === config.cluster ? null : await readApplied(home, name).catch(() => null);
    if (other?.spec) except.push(...usedPorts(other.spec, wish.address));
  }
  return findPort({ ...wish, except });
}

async function readApplied(home: string, cluster: string): Promise<AppliedFile> {
  const file = join(adminDir(home, cluster), 'applied.json');
  return decodeText(APPLIED_FILE, await readFile(file), file);
}
