/**
 * `pgorbit up --take-over`: a new cluster continues with the images on Ceph of one whose machines are
 * lost. Its agents do the rest, as for any new group (members/postgres/steps/take-image.ts). The
 * command can be repeated.
 */
import { historyOf, withSource } from '../../backup/archive/session.ts';
import { readOwner, type Writer } from '../../backup/owner.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { takePlaceOfSource } from '../../backup/take-over.ts';
import { fetchLogins } from '../../common/client/access.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control, Deadline } from '../../common/control.ts';
import { archivesOf } from '../../contract/repositories.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { repositoryOf } from '../../jobs/repository.ts';
import { imageName } from '../../model/ceph.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { until } from '../../system/wait.ts';
import { forgetCounters } from '../../volume/ceph/counter.ts';
import { openImage, type RbdImage } from '../../volume/ceph/image.ts';
import { requireTakeable, takeImageOver } from '../../volume/ceph/ownership.ts';
import { identifyServer } from '../../wal/receive.ts';
import { waitFor } from '../observe/wait.ts';

/** Ceph notices within 30 s that a client is dead. */
const SILENCE_MS = 40_000;
const POLL_MS = 1_000;

export interface TakeOver {
  /** Called before anything is created. */
  check(): Promise<void>;
  /** Called before the agents get the manifest. */
  images(clusterId: string): Promise<void>;
  /** Called before the cluster is expected to be healthy. */
  repositories(cluster: Cluster, deadline: Deadline): Promise<void>;
}

/** @param force whether to fence a primary that is still alive, and to accept an image that was rolled back @throws `usage` */
export function takeOverOf(control: Control, spec: ClusterSpec, force: boolean): TakeOver {
  const images = Object.values(spec.groups).map((group) => {
    const { ceph } = volumeNamed(spec, group.volume) ?? {};
    if (ceph === undefined)
      throw new PgorbitError(
        'usage',
        `group ${group.name} is not on Ceph, so it has no image to take over`,
        {
          hint: '`pgorbit restore --manifest FILE --take-over` continues with its backups',
        },
      );
    return openImage(ceph, imageName(spec.cluster, group.name), control.signal);
  });
  return {
    async check() {
      for (const image of images) await requireTakeable(image);
      if (!force) for (const image of images) await awaitSilence(control, image);
    },
    async images(clusterId) {
      for (const image of images) {
        control.progress.step(`take over ${image.name}, and fence its clients`);
        await takeImageOver(image, clusterId);
        if (force) await forgetCounters(image);
      }
    },
    async repositories(cluster, deadline) {
      for (const group of Object.values(spec.groups))
        if (archivesOf(group).length > 0) await takeRepositories(control, cluster, group, deadline);
    },
  };
}

async function awaitSilence({ progress, signal }: Control, image: RbdImage): Promise<void> {
  let writer: string | undefined;
  const isSilent = async (): Promise<boolean> => {
    writer = (await image.lock())?.address;
    if (writer === undefined || !(await image.watchers()).includes(writer)) return true;
    progress.detail(`Ceph has not yet missed ${writer}, which writes to ${image.name}`);
    return false;
  };
  if (await until(isSilent, SILENCE_MS, POLL_MS, signal)) return;
  signal.throwIfAborted();
  throw new PgorbitError(
    'unsafe',
    `the client ${writer} still writes to ${image.name}; nothing was changed`,
    {
      hint: 'its cluster is not lost. Stop it, or add --force to fence it for good',
    },
  );
}

async function takeRepositories(
  control: Control,
  cluster: Cluster,
  group: GroupSpec,
  deadline: Deadline,
): Promise<void> {
  const { progress, signal } = control;
  const isRunning = ({ role, state }: { role: string; state: string }): boolean =>
    role === 'primary' && state === 'running';
  progress.step(`recover group ${group.name}`);
  const { groups } = await waitFor(control, cluster, deadline, 'for a primary', (status) => {
    const { primary, members = [] } = status.groups.find(({ name }) => name === group.name) ?? {};
    return primary != null && members.some(isRunning) ? [] : [`${group.name} has no primary yet`];
  });
  const { name, address, port } = groups
    .find((one) => one.name === group.name)!
    .members.find(isRunning)!;
  const { replication } = await fetchLogins(control, cluster);
  const login = { member: name, host: address, port, ...replication };
  const identity = await withSource(login, signal, identifyServer);
  const writer: Writer = {
    clusterId: cluster.id,
    history: () => withSource(login, signal, (client) => historyOf(client, identity)),
  };
  for (const { to, packing } of archivesOf(group))
    try {
      const store = await repositoryOf(control, to, { keyFile: packing?.keyFile ?? undefined });
      const system = SystemFolder.of(store, cluster.name, group.name, identity.systemIdentifier);
      if (((await readOwner(system))?.clusterId ?? cluster.id) === cluster.id) continue;
      progress.step(`take over ${system.path()}`);
      await takePlaceOfSource(system, writer, { signal, onWait: (why) => progress.detail(why) });
    } catch (error) {
      // The archiver creates a repository that was lost together with the machines.
      if (!hasCode(error, 'no-such-backup')) throw error;
    }
}
