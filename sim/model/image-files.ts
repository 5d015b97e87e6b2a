/**
 * An agent's access to the files in attached images. It waits while the storage host is out of
 * reach, and fails with EIO once the connection has ended.
 */
import { dirname } from 'node:path';
import type { DataDirectory } from '../../src/engine/data-directory.ts';
import type { Machine } from '../../src/members/machine.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { attachmentOf } from '../../src/volume/network/attachment.ts';
import type { Volume } from '../../src/volume/volume.ts';
import type { ModelAgent } from './agent.ts';
import { answers } from './attachments.ts';
import { folderAt, notSimulated, volumeOf } from './storage.ts';

/** `glance` reads small files, which may be cached. */
type Access = 'glance' | 'read' | 'write';

/** Does `work` on the member's folder `dir`. A failed write may have arrived all the same. */
async function using<T>(
  agent: ModelAgent,
  dir: string,
  access: Access,
  work: () => Promise<T>,
): Promise<T> {
  const mount = agent.world.disks.mounts.get(dir);
  if (mount === undefined) return work();
  if (!mount.hasFailed && access === 'glance' && (mount.caches || mount.state === 'works'))
    return work();
  const request = async (): Promise<void> => {
    if (!mount.hasFailed && (await answers(agent, mount))) return;
    mount.hasFailed ||= access === 'write';
    throw Object.assign(new Error(`input/output error in ${dir}`), { code: 'EIO' });
  };
  await request();
  const result = await work();
  await request();
  return result;
}

export function withImages(agent: ModelAgent, machine: Machine): Machine {
  const { disks } = agent.world;
  const inFolder =
    <A extends unknown[], T>(access: Access, work: (dir: string, ...rest: A) => Promise<T>) =>
    (dir: string, ...rest: A): Promise<T> =>
      using(agent, dir, access, () => work(dir, ...rest));
  return {
    ...machine,
    readMarker: inFolder('glance', machine.readMarker),
    readFenced: inFolder('glance', machine.readFenced),
    pollFenced: inFolder('glance', machine.pollFenced),
    writeMarker: inFolder('write', machine.writeMarker),
    acquireLock: inFolder('write', machine.acquireLock),
    transferLock: inFolder('write', machine.transferLock),
    releaseLock: inFolder('write', machine.releaseLock),
    clearLock: inFolder('write', machine.clearLock),
    disownClone: inFolder('write', machine.disownClone),
    list: async (parent) =>
      [...disks.mounts.keys()]
        .map(attachmentOf)
        .flatMap((path) => (dirname(path) === parent ? path.slice(parent.length + 1) : [])),
    openData: (account, path) => inImage(agent, dirname(path), machine.openData(account, path)),
  };
}

function inImage(agent: ModelAgent, dir: string, data: DataDirectory): DataDirectory {
  const inData =
    <A extends unknown[], T>(access: Access, work: (...all: A) => Promise<T>) =>
    (...all: A): Promise<T> =>
      using(agent, dir, access, () => work(...all));
  return {
    ...data,
    look: inData('glance', data.look),
    newestTimeline: inData('glance', data.newestTimeline),
    history: inData('glance', data.history),
    walEnd: inData('read', data.walEnd),
    leftWal: inData('read', data.leftWal),
    wholeWal: inData('read', data.wholeWal),
    requestPromotion: inData('write', data.requestPromotion),
    initdb: inData('write', data.initdb),
    copyFrom: inData('write', data.copyFrom),
    configure: inData('write', data.configure),
    reserveTimelines: inData('write', data.reserveTimelines),
    syncReservations: inData('write', data.syncReservations),
  };
}

/** The file system of a member's image. On a network volume, only the storage host deletes. */
export function imageVolumeOf(agent: ModelAgent): Volume {
  const { disks } = agent.world;
  return {
    ...volumeOf(agent),
    createMember: (dir, marker) =>
      using(agent, dir, 'write', async () => {
        await agent.pause();
        const mount = disks.mounts.get(dir);
        if (mount === undefined) return void folderAt(disks, dir);
        if (mount.folder !== undefined) throw new PgorbitError('unsafe', `${dir} exists already`);
        mount.setFolder({
          host: agent.host,
          marker: marker!,
          fenced: null,
          lock: null,
          data: null,
        });
      }),
    cloneMember: notSimulated,
    removeMember: (dir) =>
      using(agent, dir, 'write', async () => {
        const mount = disks.mounts.get(dir);
        if (agent.world.ceph === null) return notSimulated();
        if (mount?.folder === undefined) return;
        agent.world.invariants.deleted(mount.folder, dir);
        mount.setFolder(undefined);
      }),
    moveMember: notSimulated,
  };
}
