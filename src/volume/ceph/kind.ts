/** A pool of Ceph, in which each group has one RBD image. No host has a folder of the volume. */
import { imageName, type CephPool } from '../../model/ceph.ts';
import { PgorbitError } from '../../system/errors.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import type { VolumeKind } from '../kind.ts';
import { NETWORK } from '../network/kind.ts';
import { requireFencing } from './fence.ts';
import { openImage, type RbdImage } from './image.ts';
import { requireMeansForCeph, requireSecretKey } from './needs.ts';
import { refuseForeignImage, requireTakeable } from './ownership.ts';
import { Register } from './register.ts';

async function usableImage(pool: CephPool, name: string): Promise<RbdImage> {
  const postgres = await postgresOsUser();
  await requireMeansForCeph(pool, postgres);
  await requireSecretKey(pool, postgres);
  const image = openImage(pool, name);
  await requireFencing(image);
  return image;
}

/** @throws `not-ours` if the pool is that of another Ceph, and what keeps this machine from using it */
export async function requireOwnImage(
  pool: CephPool,
  name: string,
  clusterId: string,
): Promise<void> {
  const image = await usableImage(pool, name);
  if ((await Register.read(image)).owner?.clusterId !== clusterId)
    throw new PgorbitError(
      'not-ours',
      `the Ceph of ${pool.conf} does not have this cluster's image ${image.name}`,
      {
        hint: 'to move to another Ceph, set up a standby site there, and switch over to it',
      },
    );
}

export const CEPH: VolumeKind = {
  memberDir: NETWORK.memberDir,

  async checkMember({ ceph }, { cluster, clusterId, group }, data) {
    const image = await usableImage(ceph!, imageName(cluster, group));
    if (data === 'taken-over') return void (await requireTakeable(image));
    // The image of a datanode stays when that is removed.
    await refuseForeignImage(image, data === 'new-group' ? '' : clusterId);
  },

  prepare: ({ name }) =>
    Promise.reject(new PgorbitError('usage', `volume ${name} is on Ceph, and has no folder`)),
};
