/** A pool of Ceph, in which each group has one RBD image. No host has a folder of the volume. */
import { imageName } from '../../model/ceph.ts';
import { PgorbitError } from '../../system/errors.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import type { VolumeKind } from '../kind.ts';
import { NETWORK } from '../network/kind.ts';
import { requireFencing } from './fence.ts';
import { openImage } from './image.ts';
import { requireMeansForCeph, requireSecretKey } from './needs.ts';
import { refuseForeignImage, requireTakeable } from './ownership.ts';

export const CEPH: VolumeKind = {
  memberDir: NETWORK.memberDir,

  async checkMember({ ceph }, { cluster, clusterId, group }, data) {
    const postgres = await postgresOsUser();
    await requireMeansForCeph(ceph!, postgres);
    await requireSecretKey(ceph!, postgres);
    const image = openImage(ceph!, imageName(cluster, group));
    await requireFencing(image);
    if (data === 'taken-over') return void (await requireTakeable(image));
    // The image of a datanode stays when that is removed.
    await refuseForeignImage(image, data === 'new-group' ? '' : clusterId);
  },

  prepare: ({ name }) =>
    Promise.reject(new PgorbitError('usage', `volume ${name} is on Ceph, and has no folder`)),
};
