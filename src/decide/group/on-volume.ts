import type { MemberRecord } from '../../model/record.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';

/** The name of the volume that the member's data are on; null if it has a folder of its own. */
export function volumeOf(
  group: GroupSpec,
  member: Pick<MemberRecord, 'name' | 'role'>,
): string | null {
  const wanted = group.members[member.name];
  if (wanted?.path != null) return null;
  if (wanted?.volume != null) return wanted.volume;
  // A logger has no data that a clone could share. A standby must survive the loss of the volume.
  return member.role === 'logger' || member.role === 'standby' ? null : group.volume;
}

/** The host that stores the member's image; undefined unless its volume is a network volume. */
export const storageHostOf = (
  spec: Pick<ClusterSpec, 'volumes'>,
  group: GroupSpec,
  member: Pick<MemberRecord, 'name' | 'role'>,
): string | undefined => spec.volumes[volumeOf(group, member) ?? '']?.host;
