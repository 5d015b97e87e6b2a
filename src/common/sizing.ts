/** Measures this machine for derived settings. Each size is read once, so that they stay. */
import type { Place } from './place.ts';
import { deriveSettings, sharingOf, withCephImage, type Capacity } from '../manifest/sizing.ts';
import type { DerivedSetting } from '../model/report.ts';
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { volumeNamed } from '../contract/volumes.ts';
import { diskSpace } from '../system/disk-space.ts';
import { usableMemory } from '../system/memory-limit.ts';

type Disk = Pick<Place, 'host' | 'storage' | 'dir'>;

export class HostSizing {
  #memory: number | undefined;
  readonly #disks = new WeakMap<Disk, number>();

  async of(
    spec: ClusterSpec,
    group: GroupSpec,
    place: Disk,
  ): Promise<{ derived: DerivedSetting[]; servers: number }> {
    this.#memory ??= usableMemory();
    const sharing = sharingOf(spec, place.host);
    const volume = place.storage === 'local' ? undefined : volumeNamed(spec, group.volume);
    if (volume?.kind === 'ceph') {
      const own = deriveSettings(group, sharing, { memory: this.#memory, disk: null });
      return { derived: withCephImage(own, group, volume.size), servers: sharing.servers };
    }
    // A volume has its own guards against filling up.
    if (group.memory === undefined && place.storage !== 'local')
      return { derived: [], servers: sharing.servers };
    // A volume with a size can grow, and a member's image does not show the volume's size.
    const bytes = volume?.size ?? (volume?.traits.hasMemberImages ? 0 : await this.#diskOf(place));
    const servers = volume === undefined ? sharing.servers : serversOn(spec, volume.name);
    const disk: Capacity['disk'] = bytes > 0 ? { bytes, servers } : null;
    const derived = deriveSettings(group, sharing, { memory: this.#memory, disk });
    return { derived, servers: sharing.servers };
  }

  async #diskOf(place: Disk): Promise<number> {
    const bytes = this.#disks.get(place) ?? (await sizeOfDisk(place.dir));
    this.#disks.set(place, bytes);
    return bytes;
  }
}

/** 0 for a broken disk, whose member still has to get its orders. */
export const sizeOfDisk = async (path: string): Promise<number> =>
  (await diskSpace(path).catch(() => null))?.totalBytes ?? 0;

const serversOn = ({ groups }: ClusterSpec, volume: string): number =>
  Object.values(groups)
    .flatMap((group) => (group.volume === volume ? Object.values(group.members) : []))
    .filter(({ role }) => role === 'primary' || role === 'replica').length || 1;
