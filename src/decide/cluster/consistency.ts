/**
 * The router's consistency if the manifest names none: `global` on `split`, and `session` on `ro`.
 * A spec has `session` in both cases, so only the manifest's text can tell. Pure.
 */
import { writtenAt } from '../../manifest/edit.ts';
import type { ClusterSpec, GroupSpec, RouterSettings } from '../../model/spec.ts';

/** An agent asks at each change of any document, and parsing a large manifest takes long. */
let last: { manifest: string; groups: unknown } | undefined;

function writtenGroups(manifest: string): unknown {
  try {
    return writtenAt(manifest, ['groups']);
  } catch {
    // A stored text that can't be read must not keep a router from running.
    return undefined;
  }
}

/** Coordinators have no `split`. */
export function hasDefaultConsistency(manifest: string, group: GroupSpec): boolean {
  if (group.router?.consistency !== 'session' || group.sharding !== undefined) return false;
  if (last?.manifest !== manifest) last = { manifest, groups: writtenGroups(manifest) };
  const groups = last.groups as Record<string, { router?: { consistency?: unknown } }> | undefined;
  return groups?.[group.name]?.router?.consistency == null;
}

const SHOWN = 'default' as RouterSettings['consistency'];

/** A spec in which the default differs from each written value. It is only to be compared. */
export const withShownConsistency = (spec: ClusterSpec, manifest: string): ClusterSpec => ({
  ...spec,
  groups: Object.fromEntries(
    Object.entries(spec.groups).map(([name, group]) => [
      name,
      hasDefaultConsistency(manifest, group)
        ? { ...group, router: { ...group.router!, consistency: SHOWN } }
        : group,
    ]),
  ),
});
