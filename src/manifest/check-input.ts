import type { ClusterSpec, GroupSpec } from '../model/spec.ts';

/**
 * Checks whether a PostgreSQL setting is allowed. In the error message, `reason` follows a colon.
 * `major` is the PostgreSQL major version, or null if it is not known yet.
 */
export type CheckSetting = (
  name: string,
  value: string,
  major: number | null,
) => { ok: true } | { ok: false; reason: string; instead: string };

export interface CheckInput {
  spec: ClusterSpec;
  /** The manifest as written, which shows what was specified explicitly. */
  raw: unknown;
  /** Returns false if the schema check found an error at this path or at one of its parents. */
  isValid: (...path: string[]) => boolean;
  checkSetting: CheckSetting;
}

export interface GroupInput extends CheckInput {
  group: GroupSpec;
  /** The path of the group in the manifest. */
  at: string[];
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
