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
import { settingsIn } from '../../engine/config.ts';
import { lastUseOf } from '../../engine/data-directory.ts';
import { repositoryOf } from '../../jobs/repository.ts';
import { imageName } from '../../model/ceph.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { postgresAccount } from '../../system/account.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { until } from '../../system/wait.ts';
import { forgetCounters } from '../../volume/ceph/counter.ts';
import { openImage, type RbdImage } from '../../volume/ceph/image.ts';
import { requireTakeable, takeImageOver } from '../../volume/ceph/ownership.ts';
import { identifyServer } from '../../wal/receive.ts';
import { mountImages } from '../machine/ceph.ts';
import { waitFor } from '../observe/wait.ts';
import { parseManifest, type Manifest } from './manifest.ts';
import { withNeedsOf, type InImage } from './older-manifest.ts';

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

class OlderManifest extends Error {
  readonly text: string;

  constructor(text: string) {
    super('the manifest lacks what the data need');
    this.text = text;
  }
}

/**
 * Applies the manifest. If the images show that it is older than their data, all begins again with an
 * edited one.
 * @param force whether to fence a primary that is still alive, and to accept an image that was rolled back
 * @throws `usage`
 */
export async function takingOver<T>(
  control: Control,
  manifest: Manifest,
  force: boolean,
  apply: (manifest: Manifest, takeOver: TakeOver) => Promise<T>,
): Promise<T> {
  const takeOver = takeOverOf(control, manifest.spec, force);
  const images = async (clusterId: string): Promise<void> => {
    await takeOver.images(clusterId);
    const { text, taken } = withNeedsOf(
      manifest,
      await readImages(control, manifest.spec, clusterId),
    );
    if (taken.length === 0) return;
    control.progress.warn(
      `${manifest.shown} lacks what the data were used with, so the cluster gets that from the image: ${taken.join('; ')}. Add it to the file before you apply that again`,
    );
    throw new OlderManifest(text);
  };
  try {
    return await apply(manifest, { ...takeOver, images });
  } catch (error) {
    if (!(error instanceof OlderManifest)) throw error;
    const newer = parseManifest({ ...manifest, text: error.text, edited: true });
    return apply(newer, takeOverOf(control, newer.spec, force));
  }
}

/** Leaves out an image without complete data, which its member is going to refuse. */
async function readImages(
  control: Control,
  spec: ClusterSpec,
  clusterId: string,
): Promise<InImage[]> {
  await using mounts = new AsyncDisposableStack();
  const account = await postgresAccount();
  const found: InImage[] = [];
  for (const [group, dataDir] of await mountImages(
    control,
    { spec, clusterId, areNew: false },
    mounts,
  )) {
    const used = await lastUseOf(account, dataDir);
    const { size } = (await imageOf(control, spec, spec.groups[group]!).info())!;
    if (used !== null)
      found.push({ group, size, major: used.major, settings: settingsIn(used.config) });
  }
  return found;
}

function imageOf({ signal }: Control, spec: ClusterSpec, group: GroupSpec): RbdImage {
  const { ceph } = volumeNamed(spec, group.volume) ?? {};
  if (ceph !== undefined) return openImage(ceph, imageName(spec.cluster, group.name), signal);
  throw new PgorbitError(
    'usage',
    `group ${group.name} is not on Ceph, so it has no image to take over`,
    { hint: '`pgorbit restore --manifest FILE --take-over` continues with its backups' },
  );
}

function takeOverOf(control: Control, spec: ClusterSpec, force: boolean): TakeOver {
  if (spec.standbyOf !== undefined)
    throw new PgorbitError('usage', `cluster ${spec.cluster} would be a standby site`, {
      hint: 'if it was the primary site, remove `standby_of`; otherwise remove its images, and `pgorbit up` copies them again',
    });
  const images = Object.values(spec.groups).map((group) => imageOf(control, spec, group));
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
