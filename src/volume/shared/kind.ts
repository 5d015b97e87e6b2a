/** A volume on the machine of its members: a folder, or an image file that `pgorbit up` creates. */
import { volumeMemberDir } from '../../system/home.ts';
import { mkdir } from '../../system/paths/fs.ts';
import { mountIfImage } from '../image.ts';
import type { VolumeKind } from '../kind.ts';
import { readOwnMarker } from '../marker.ts';

export const SHARED: VolumeKind = {
  memberDir: (path, { cluster, group, member }) => volumeMemberDir(path, cluster, group, member),

  async checkMember({ path }, member) {
    await readOwnMarker(SHARED.memberDir(path, member), member);
  },

  async prepare({ path }) {
    if (!(await mountIfImage(path))) await mkdir(path, { recursive: true, mode: 0o755 });
  },
};
