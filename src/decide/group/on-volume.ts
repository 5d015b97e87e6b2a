import type { MemberRecord } from '../../model/record.ts';
import type { ClusterSpec, GroupSpec, VolumeSpec } from '../../model/spec.ts';
import { volumeNamed, volumesOf } from '../../contract/volumes.ts';

/** A member as the manifest or the group's record has it. */
export type Located = Pick<MemberRecord, 'name' | 'role' | 'host'>;

/** The name of the volume that the member's data are on; null if it has a folder of its own. */
export function volumeOf(group: GroupSpec, member: Omit<Located, 'host'>): string | null {
  const wanted = group.members[member.name];
  if (wanted?.path != null) return null;
  if (wanted?.volume != null) return wanted.volume;
  // A logger has no data that a clone could share. A standby must survive the loss of the volume.
  return member.role === 'logger' || member.role === 'standby' ? null : group.volume;
}

/** The volume that volumeOf() names. */
export const volumeSpecOf = (
  spec: ClusterSpec | null,
  group: GroupSpec,
  member: Located,
): VolumeSpec | undefined => volumeNamed(spec, volumeOf(group, member));

/** The volumes whose `path` is on the host: it is their storage host, or its members use them there. */
export function volumesOn(
  spec: ClusterSpec,
  host: string,
  membersOf = (group: GroupSpec): Record<string, Located> => group.members,
): VolumeSpec[] {
  const used = new Set<string | null>();
  for (const group of Object.values(spec.groups))
    for (const member of Object.values(membersOf(group)))
      if (member.host === host) used.add(volumeOf(group, member));
  return volumesOf(spec).filter((volume) =>
    volume.traits.isOnMembersMachine ? used.has(volume.name) : volume.host === host,
  );
}
