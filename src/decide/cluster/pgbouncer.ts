/** What a change of the manifest may do to a group's PgBouncer. Pure. */
import { isTrustingTcp } from '../../engine/pgbouncer-rules.ts';
import { writtenAt } from '../../manifest/edit.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';

export const isModeWritten = (manifest: string, group: string): boolean =>
  writtenAt(manifest, ['groups', group, 'pgbouncer', 'mode']) != null;

/**
 * Returns `wanted`, in which each PgBouncer keeps its mode unless `manifest` names one. In the
 * default mode, the clients that have shared a few connections would wait for each other.
 */
export function keepPoolModes(
  before: ClusterSpec,
  wanted: ClusterSpec,
  manifest: string,
): ClusterSpec {
  const spec = structuredClone(wanted);
  for (const { name, pgbouncer } of Object.values(spec.groups)) {
    const mode = before.groups[name]?.pgbouncer?.mode;
    if (pgbouncer && mode && pgbouncer.mode !== mode && !isModeWritten(manifest, name))
      pgbouncer.mode = mode;
  }
  return spec;
}

/**
 * The rules under which the server may ask the group's PgBouncer for no password. PgBouncer knows its
 * clients only by name, so those of a dropped role would act as the next role of that name.
 */
export const trustingRules = (group: GroupSpec | undefined): string[] =>
  group?.pgbouncer === undefined ? [] : (group.hba ?? []).filter(isTrustingTcp);

/** A group that has such a rule already keeps it, and is degraded. */
export function refuseTrustingRules(before: ClusterSpec | null, after: ClusterSpec): void {
  for (const group of Object.values(after.groups)) {
    const known = trustingRules(before?.groups[group.name]);
    const rule = trustingRules(group).find((one) => !known.includes(one));
    if (rule !== undefined)
      throw new PgorbitError(
        'unsafe',
        `in group ${group.name}, the rule \`${rule}\` would let PgBouncer's clients of a dropped role act as the next role of that name`,
        {
          hint: 'write `scram-sha-256` in place of `trust`, or use `router: true` in place of `pgbouncer`',
        },
      );
  }
}
