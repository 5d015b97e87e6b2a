import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import type { CheckSetting } from './settings.ts';

export interface CheckInput {
  spec: ClusterSpec;
  /** The manifest as written, which shows what was specified explicitly. */
  raw: unknown;
  /** Returns false if the structure at the path, or at one of its parents, is already wrong. */
  isValid: (...path: string[]) => boolean;
  checkSetting: CheckSetting;
}

/** All members with their paths in the manifest. */
export function membersOf(
  spec: ClusterSpec,
): { path: string[]; member: GroupSpec['members'][string] }[] {
  return Object.values(spec.groups).flatMap((group) =>
    Object.values(group.members).map((member) => ({
      path: ['groups', group.name, 'members', member.name],
      member,
    })),
  );
}
