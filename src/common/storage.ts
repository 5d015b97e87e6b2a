/** Determines where a member's data are stored. Pure. */
import type { ClusterSpec, GroupSpec, VolumeSpec } from '../model/spec.ts';
import { folderVolumesOf } from '../contract/volumes.ts';
import { volumeSpecOf, type Located } from '../decide/group/on-volume.ts';
import { type Place, placeOf } from './place.ts';

/**
 * Returns the paths of a member's folders and files on its host.
 * @param openedAt the resolved path of the member's volume; the default is the manifest's path
 */
export function placeIn(
  home: string,
  clusterId: string,
  spec: ClusterSpec,
  group: GroupSpec,
  member: Located,
  openedAt?: string,
): Place {
  const { name, host } = member;
  const input = { home, cluster: spec.cluster, clusterId, group: group.name, member: name, host };
  const local = (own: string | null): Place => placeOf({ ...input, volume: null, own });
  const wanted = group.members[name];
  const volume = volumeSpecOf(spec, group, member);
  if (volume === undefined) return local(wanted?.path ?? null);
  const place = placeOf({ ...input, volume: openedAt ?? volume.path, kind: volume.kind });
  // A standby shares nothing on a volume of its own, so its storage counts as local.
  return wanted?.volume == null ? place : local(place.dir);
}

/** Returns the `path` of every member that has one in the manifest. */
export function ownFolders(spec: ClusterSpec): string[] {
  return Object.values(spec.groups).flatMap((group) =>
    Object.values(group.members).flatMap((member) => member.path ?? []),
  );
}

/**
 * Returns the network volumes that this machine stores, the other volumes that its members use, and
 * those that no member uses.
 */
export function volumesHere(spec: ClusterSpec, remote: readonly string[]): VolumeSpec[] {
  const members = Object.values(spec.groups).flatMap((group) =>
    Object.values(group.members).map((member) => ({
      host: member.host,
      volume: member.volume ?? group.volume,
    })),
  );
  return folderVolumesOf(spec).filter((volume) => {
    if (volume.host !== null) return !remote.includes(volume.host);
    const users = members.filter((member) => member.volume === volume.name);
    return users.length === 0 || users.some((member) => !remote.includes(member.host));
  });
}
