/** Which cluster, group, member or host a request means, and which names new ones get. Pure. */
import { PgorbitError } from '../../system/errors.ts';
import type { ClusterSpec, GroupSpec, MemberSpec, Role } from '../../model/spec.ts';
import type { GroupStatus } from '../../model/api.ts';
import { volumesOf } from '../../contract/volumes.ts';

/**
 * The first of `n1`, `n2`, … that no member of any group has, so that `--member` stays unambiguous.
 */
export function nextName(spec: ClusterSpec, taken: readonly string[] = []): string {
  const used = new Set([
    ...Object.values(spec.groups).flatMap((group) => Object.keys(group.members)),
    ...taken,
  ]);
  let number = 1;
  while (used.has(`n${number}`)) number += 1;
  return `n${number}`;
}

/**
 * The host with the fewest members of the group, then the fewest members overall, then the first in
 * the manifest. A storage host without members comes late, and a host for standbys last.
 */
export function nextHost(
  spec: ClusterSpec,
  group: GroupSpec,
  added: readonly string[] = [],
  role: Role = 'replica',
): string {
  const everywhere = [
    ...Object.values(spec.groups).flatMap((other) =>
      Object.values(other.members).map((member) => member.host),
    ),
    ...added,
  ];
  const here = [...Object.values(group.members).map((member) => member.host), ...added];
  const count = (hosts: readonly string[], name: string): number =>
    hosts.filter((host) => host === name).length;
  const storageHosts = new Set(volumesOf(spec).map(({ host }) => host));
  const ranked = Object.keys(spec.hosts)
    .map((name, order) => ({
      name,
      order,
      isFar: Number(role !== 'standby' && spec.hosts[name]!.isForStandbys === true),
      onlyStores: Number(storageHosts.has(name) && !everywhere.includes(name)),
      here: count(here, name),
      everywhere: count(everywhere, name),
    }))
    .sort(
      (a, b) =>
        a.isFar - b.isFar ||
        a.onlyStores - b.onlyStores ||
        a.here - b.here ||
        a.everywhere - b.everywhere ||
        a.order - b.order,
    );
  const best = ranked[0];
  if (best === undefined)
    throw new PgorbitError('no-such-host', `cluster ${spec.cluster} has no host`);
  return best.name;
}

export interface NewReplica {
  name: string;
  host: string;
}

/** The replicas that a change of their number adds or removes. */
export type ScalePlan = { add: NewReplica[]; remove: [] } | { add: []; remove: string[] };

/**
 * Plans a group with `wanted` replicas. New ones are spread over the hosts. Failed replicas are
 * removed first, then those that crowd a machine or zone, then the last ones in the manifest.
 * @param now the current primary, which is never removed and may differ from the manifest's
 */
export function planScale(
  spec: ClusterSpec,
  group: GroupSpec,
  wanted: number,
  now: { primary: string | null; failed: readonly string[] },
): ScalePlan {
  const replicas = dataMembers(group).filter((name) => name !== (now.primary ?? primaryOf(group)));
  if (wanted >= replicas.length) {
    const add: NewReplica[] = [];
    while (replicas.length + add.length < wanted) {
      add.push({
        name: nextName(
          spec,
          add.map((one) => one.name),
        ),
        host: nextHost(
          spec,
          group,
          add.map((one) => one.host),
        ),
      });
    }
    return { add, remove: [] };
  }
  const remove: string[] = [];
  while (replicas.length - remove.length > wanted) {
    const left = Object.values(group.members).filter(({ name }) => !remove.includes(name));
    const ranked = left
      .filter(({ name }) => replicas.includes(name))
      .map((member, order) => ({
        name: member.name,
        rank: [Number(now.failed.includes(member.name)), ...crowding(spec, left, member), order],
      }))
      .sort((a, b) => b.rank.map((one, at) => one - a.rank[at]!).find(Boolean) ?? 0);
    remove.push(ranked[0]!.name);
  }
  return { add: [], remove };
}

/**
 * How little the group would miss the place of a replica, the weightiest figure first. Hosts with the
 * same address are one machine, and a machine without a zone is a zone of its own.
 */
function crowding({ hosts }: ClusterSpec, members: MemberSpec[], replica: MemberSpec): number[] {
  const machine = (host: string): string => hosts[host]!.address;
  const zone = (host: string): string => hosts[host]!.zone ?? machine(host);
  const beside = (place: (host: string) => string, ...roles: Role[]): number =>
    members.filter(
      (one) =>
        one !== replica && roles.includes(one.role) && place(one.host) === place(replica.host),
    ).length;
  return [
    Math.sign(beside(zone, 'primary', 'replica')),
    Math.sign(beside(machine, 'primary', 'replica')),
    ...[zone, machine, (host: string) => host].map((place) =>
      beside(place, 'primary', 'replica', 'logger'),
    ),
  ];
}

/** The members that hold data: a primary and replicas, in the manifest's order. */
function dataMembers(group: GroupSpec): string[] {
  return Object.values(group.members)
    .filter((member) => member.role === 'primary' || member.role === 'replica')
    .map((member) => member.name);
}

/** The member that the manifest names as the primary, or null. */
export function primaryOf(group: GroupSpec): string | null {
  return Object.values(group.members).find((member) => member.role === 'primary')?.name ?? null;
}

/** Returns the named group, or by default the only group. Throws `usage` or `no-such-group`. */
export function chooseGroup(names: readonly string[], wanted: string | undefined): string {
  if (wanted !== undefined) {
    if (names.includes(wanted)) return wanted;
    throw new PgorbitError('no-such-group', `there is no group ${JSON.stringify(wanted)}`, {
      hint: `the groups are: ${names.join(', ')}`,
    });
  }
  const [only, ...more] = names;
  if (only === undefined) throw new PgorbitError('no-such-group', 'the cluster has no group');
  if (more.length > 0)
    throw new PgorbitError('usage', `the cluster has ${names.length} groups, and none was named`, {
      hint: `name one of them: ${names.join(', ')}`,
    });
  return only;
}

/** Like chooseGroup(), but returns the group itself. */
export function groupAmong<G extends { name: string }>(
  groups: readonly G[],
  wanted: string | undefined,
): G {
  const names = groups.map(({ name }) => name);
  return groups[names.indexOf(chooseGroup(names, wanted))]!;
}

/** The groups that clients connect to, which are all except datanodes. */
export const clientGroups = <G extends Pick<GroupStatus, 'name' | 'sharding'>>(
  groups: readonly G[],
): G[] =>
  groups.filter(({ name }) => !groups.some(({ sharding }) => sharding?.datanodes.includes(name)));

/** Like chooseGroup(), but a sharded cluster counts as one group, its gtm. */
export function chooseClientGroup<G extends Pick<GroupStatus, 'name' | 'sharding'>>(
  groups: readonly G[],
  wanted: string | undefined,
): G {
  const among = wanted === undefined ? clientGroups(groups) : groups;
  return groupAmong(among, wanted);
}

/**
 * Finds a member by `name` or `group/name`. Throws `no-such-member`, or `usage` if ambiguous.
 * @param coordinators are named in the hint, for commands that take them too
 */
export function chooseMember<G extends { name: string; members: readonly { name: string }[] }>(
  groups: readonly G[],
  wanted: string,
  coordinators: readonly string[] = [],
): { group: G; member: G['members'][number] } {
  const [first, second] = wanted.split('/', 2) as [string, string | undefined];
  const found = groups
    .filter((group) => second === undefined || group.name === first)
    .flatMap((group) =>
      group.members
        .filter((member) => member.name === (second ?? first))
        .map((member) => ({ group, member })),
    );
  const [only, ...more] = found;
  if (only === undefined) {
    const all = groups.flatMap((group) =>
      group.members.map((member) =>
        groups.length > 1 ? `${group.name}/${member.name}` : member.name,
      ),
    );
    const others = coordinators.length > 0 ? `; the coordinators: ${coordinators.join(', ')}` : '';
    throw new PgorbitError('no-such-member', `there is no member ${JSON.stringify(wanted)}`, {
      hint: all.length > 0 ? `the members are: ${all.join(', ')}${others}` : 'see `pgorbit status`',
    });
  }
  if (more.length > 0)
    throw new PgorbitError('usage', `several groups have a member ${JSON.stringify(wanted)}`, {
      hint: `say which: ${found.map((one) => `${one.group.name}/${wanted}`).join(' or ')}`,
    });
  return only;
}
