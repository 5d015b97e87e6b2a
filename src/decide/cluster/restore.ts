/** Which groups can be restored in place, and which changes the kept data rule out. Pure. */
import type { GroupRecord } from '../../model/record.ts';
import { keeps } from '../../model/repair.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { PgorbitError } from '../../system/errors.ts';

/** @returns null if the group can be restored in place */
export function whyNotInPlace(
  spec: ClusterSpec,
  name: string,
  hasOtherSite: boolean,
): PgorbitError | null {
  const group = spec.groups[name];
  const refusal = (why: string, more = ''): PgorbitError =>
    new PgorbitError('unsafe', `group ${name} can't be restored in place: ${why}`, {
      hint: `\`pgorbit restore --as NAME\` restores it as a new cluster${more}`,
    });
  if (group?.sharding !== undefined || group?.isDatanode === true)
    return refusal('the groups of a sharded cluster have to go back together');
  return hasOtherSite
    ? refusal('the other site has the later data', ', which can get a second site again')
    : null;
}

/** @returns null if a restore in place may overwrite the group's data */
export function whyNoDelta(spec: ClusterSpec, name: string): PgorbitError | null {
  const refusal = volumeNamed(spec, spec.groups[name]?.volume)?.traits.refusals.deltaRestore;
  if (refusal === undefined) return null;
  return new PgorbitError('unsafe', `--delta can't restore group ${name}: ${refusal}`, {
    hint: 'omit --delta; `pgorbit volume grow` makes room for the restored data',
  });
}

/** @returns null if the groups can be upgraded to another major version */
export function whyNoUpgrade(spec: ClusterSpec, hasOtherSite: boolean): PgorbitError | null {
  const refusal = (why: string, hint: string): PgorbitError =>
    new PgorbitError('unsafe', `cluster ${spec.cluster} can't be upgraded in place: ${why}`, {
      hint,
    });
  if (Object.values(spec.groups).some(({ sharding }) => sharding !== undefined))
    return refusal(
      'the groups of a sharded cluster would have to change their version at one moment',
      'create a sharded cluster with the new version, define and distribute its tables as here, and copy the rows through the coordinators with pg_dump --data-only or COPY',
    );
  return hasOtherSite
    ? refusal(
        'the other site could not follow the new database system',
        'run `pgorbit site detach`, destroy the former standby site, upgrade the other one, and create the standby site again',
      )
    : null;
}

/**
 * A member's files are deleted with it.
 * @throws `unsafe` if a restore has kept some of them, or if they may have commits that the group lacks
 */
export function refuseLosingKept(
  { groups }: StatusDocument,
  after: ClusterSpec,
  recordOf: (group: string) => GroupRecord | undefined,
): void {
  for (const { name: group, members } of groups)
    for (const { name, host, keptData = [], problems } of members) {
      if (after.groups[group]?.members[name] !== undefined) continue;
      const lost = problems.find(({ code }) => code === 'wal-lost');
      const { kept: due, joined, incarnation = 0, role } = recordOf(group)?.members[name] ?? {};
      // A new standby is to keep whatever it finds in its folder, which is usually nothing.
      const isDue =
        !joined && keeps(due, incarnation - 1) && (role !== 'standby' || incarnation > 2);
      if (host in after.hosts && (lost !== undefined || isDue))
        throw new PgorbitError('unsafe', `${name} may have commits that the group lacks`, {
          hint:
            lost?.hint ??
            `bring it back, or give them up with \`pgorbit host remove ${host} --force\` if its machine is lost, and otherwise with \`pgorbit reinit ${name} --accept-loss\``,
        });
      // No agent deletes the files of a machine that is removed while it does not answer.
      const kept = keptData.find(
        ({ path, discarded }) => !discarded && (path !== null || host in after.hosts),
      );
      if (kept !== undefined)
        throw new PgorbitError(
          'unsafe',
          `${name} keeps data from before a restore or an upgrade in ${kept.path ?? `a folder on ${host}`}`,
          { hint: 'delete them first with `pgorbit restore --discard`, or move that folder away' },
        );
    }
}

/**
 * Whether the agents have yet to write the groups' major version into the manifest. One that names
 * only a folder of programs has no version until the first upgrade.
 */
export function manifestLags(
  version: number | null,
  majors: readonly (number | undefined)[],
  hasUpgraded: boolean,
): boolean {
  if (new Set(majors).size > 1) return false;
  return version === null ? hasUpgraded : version !== majors[0];
}
