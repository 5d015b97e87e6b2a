/** What a dry run shows besides the changes and the statements. */
import { readManifest } from '../../common/client/admin.ts';
import type { Control } from '../../common/control.ts';
import { HostSizing, sizeOfDisk } from '../../common/sizing.ts';
import { pendingRestarts } from '../../decide/cluster/health.ts';
import { restartsAll } from '../../decide/cluster/compare.ts';
import { deriveSettings, type Sharing, sharingOf, withWalDisk } from '../../manifest/sizing.ts';
import { type ManifestValue, valuesOf } from '../../manifest/values.ts';
import type { Change } from '../../model/change.ts';
import { shownField } from '../../model/conceal.ts';
import type { DerivedSetting } from '../../model/report.ts';
import type { ClusterSpec, GroupSpec, MemberSpec } from '../../model/spec.ts';
import { walRootOf } from '../../model/storage.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { same } from '../../system/same.ts';
import type { Plan } from '../plan/change.ts';

type Derived = DerivedSetting & { group: string; member: string };

/** For an existing cluster, `values` and `derived` have only what is new or different, and
 * `values` lacks what a change says already. */
export interface Preview {
  values: ManifestValue[];
  derived: Derived[];
  /** The servers that have to reload their settings or to restart. */
  members: { group: string; member: string; needs: 'reload' | 'restart' }[];
}

const serversOf = ({ members }: GroupSpec): MemberSpec[] =>
  Object.values(members).filter(({ role }) => role !== 'logger');

const without = <T>(all: T[], known: T[]): T[] =>
  all.filter((one) => !known.some((other) => same(one, other)));

const isOfKey = ({ name, field }: Change, key: string): boolean =>
  field !== null && (key === field || (key.includes(`.${name}.`) && key.endsWith(`.${field}`)));

export async function previewOf({ home }: Control, plan: Plan): Promise<Preview> {
  const { manifest, before, present, remote, changes } = plan;
  if (changes.length === 0) return { values: [], derived: [], members: membersOf(plan) };
  const read = async (text: string, spec: ClusterSpec): Promise<Omit<Preview, 'members'>> => {
    const values = valuesOf(text, spec);
    return { values, derived: await derivedIn(spec, values, home, remote) };
  };
  const wanted = await read(manifest.text, manifest.spec);
  const former =
    before && (present.document?.manifest ?? (await readManifest(home, before.cluster)));
  const known = former ? await read(former, before) : { values: [], derived: [] };
  return {
    values: without(wanted.values, known.values).filter(
      ({ key }) => !changes.some((one) => isOfKey(one, key)),
    ),
    derived: without(wanted.derived, known.derived),
    members: membersOf(plan),
  };
}

/** Only the agent of another machine can measure its memory and its disk. */
function unmeasured(group: GroupSpec, sharing: Sharing): DerivedSetting[] {
  const memory = Number.MAX_SAFE_INTEGER;
  const known =
    group.memory === 'auto' ? [] : deriveSettings(group, sharing, { memory, disk: null });
  return deriveSettings(group, sharing, { memory, disk: { bytes: memory, servers: 1 } }).map(
    ({ name }) =>
      known.find((one) => one.name === name) ?? {
        name,
        value: '?',
        reason: "measured on the member's machine",
      },
  );
}

/** The settings that the servers get although `values` lack them. */
async function derivedIn(
  spec: ClusterSpec,
  values: ManifestValue[],
  home: string,
  remote: string[],
): Promise<Derived[]> {
  const sizing = new HostSizing();
  const ofMachine = async (group: GroupSpec, member: MemberSpec): Promise<DerivedSetting[]> => {
    const { host, role, path } = member;
    if (remote.includes(host))
      return group.memory === undefined ? [] : unmeasured(group, sharingOf(spec, host));
    const volume = volumeNamed(spec, role === 'standby' ? member.volume : group.volume);
    const storage = volume === undefined || role === 'standby' ? 'local' : volume.kind;
    const wal = walRootOf(group, member.name);
    const dir = volume?.path ?? path ?? home;
    const { derived, servers } = await sizing.of(spec, group, { host, storage, dir });
    const bytes = wal === null ? 0 : await sizeOfDisk(wal);
    return bytes === 0 ? derived : withWalDisk(derived, group, { bytes, servers });
  };
  const written = new Set(values.map(({ key }) => key.toLowerCase()));
  const derived: Derived[] = [];
  for (const group of Object.values(spec.groups)) {
    const implied = Object.entries(group.settings)
      .filter(([name]) => !written.has(`groups.${group.name}.settings.${name}`.toLowerCase()))
      .map(([name, value]) => ({
        name,
        value: shownField(name, value),
        reason: 'other keys of the manifest need it',
      }));
    for (const member of serversOf(group))
      for (const setting of [...(await ofMachine(group, member)), ...implied])
        derived.push({ group: group.name, member: member.name, ...setting });
  }
  return derived;
}

function membersOf({ manifest, before, changes, present }: Plan): Preview['members'] {
  return Object.values(manifest.spec.groups).flatMap((spec) => {
    const group = spec.name;
    const status = present.status?.groups.find(({ name }) => name === group);
    // A change also makes the restarts that earlier ones have left.
    const pending = status === undefined ? [] : pendingRestarts(status).map((one) => one.member);
    const reloads = changes.some(
      ({ kind, name, needs, field }) =>
        kind === 'group' && name === group && (needs === 'reload' || field?.startsWith('pg_')),
    );
    return serversOf(spec).flatMap(({ name: member }) => {
      if (before?.groups[group]?.members[member] === undefined) return [];
      if (status?.members.some((one) => one.name === member && one.stoppedSince)) return [];
      const restarts =
        pending.includes(member) ||
        changes.some(
          (one) =>
            restartsAll(one, group, spec.volume) ||
            (one.needs === 'restart' && one.group === group && one.name === member),
        );
      return restarts || reloads ? { group, member, needs: restarts ? 'restart' : 'reload' } : [];
    });
  });
}
