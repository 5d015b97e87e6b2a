/** A volume on a storage host, which exports a disk image to the host of each member. */
import { join } from 'node:path';
import { volumeMemberDir } from '../../system/home.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { mkdir } from '../../system/paths/fs.ts';
import { createImage, mountIfImage } from '../image.ts';
import { imageFsHere } from '../image-fs.ts';
import { imageFileOf } from '../image-record.ts';
import type { VolumeKind } from '../kind.ts';
import { readOwnMarker } from '../marker.ts';
import { attachmentsDir, memberDirIn } from './attachment.ts';
import { refuseObstacleTo, requireOwnFolder } from './needs.ts';

export const NETWORK: VolumeKind = {
  memberDir: (_path, { cluster, clusterId, group, member, host }) =>
    memberDirIn(join(attachmentsDir(cluster, clusterId, host), `${group}_${member}`)),

  // The storage host checks the member's folder.
  checkMember: () => refuseObstacleTo('attach'),

  async checkStore(path, added) {
    await refuseObstacleTo('export');
    await requireOwnFolder(path, await postgresOsUser());
    for (const one of added)
      await readOwnMarker(volumeMemberDir(path, one.cluster, one.group, one.member), one);
  },

  async prepare({ path, driver, size }, opener) {
    await requireOwnFolder(path, opener.postgres);
    if (await mountIfImage(path)) return;
    if (opener.hasMembers()) return opener.requireImages();
    if (size === null) return mkdir(path, { recursive: true, mode: 0o755 });
    // The command line creates only the images of its own machine.
    const { fs } = await imageFsHere(driver);
    return createImage({ imageFile: imageFileOf(path), mountPoint: path, size, fs });
  },
};
