/**
 * Marks the hosts that are there for standbys. Such a host is usually far away, so the main site
 * must not depend on it for votes, archiving or routers. Pure.
 */
import { lacking, type HostRelease } from '../../contract/release.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { defaultCoordinators } from '../../manifest/routers.ts';
import type { ClusterSpec, MemberSpec } from '../../model/spec.ts';

const membersOf = ({ groups }: ClusterSpec, host: string): MemberSpec[] =>
  Object.values(groups).flatMap(({ members }) =>
    Object.values(members).filter((member) => member.host === host),
  );

const servesMainSite = (spec: ClusterSpec, host: string): boolean =>
  membersOf(spec, host).some(({ role }) => role !== 'standby') ||
  Object.values(spec.groups).some(({ volume }) => volumeNamed(spec, volume)?.host === host);

/**
 * A host is marked if its first members are standbys, and stays so until it serves the main site,
 * also after its standbys have left. A host that has had other work is not marked, because the
 * cluster may rely on its vote, and clients on its router.
 * @param before null for a new cluster
 */
export function withStandbyHosts(
  before: ClusterSpec | null,
  wanted: ClusterSpec,
  agents: readonly HostRelease[] = [],
): ClusterSpec {
  const spec = structuredClone(wanted);
  const isUnderstood = lacking(agents, 'standby-hosts').every(({ release }) => release === null);
  const isUnused = (name: string): boolean =>
    before === null || (membersOf(before, name).length === 0 && !servesMainSite(before, name));
  // Without its vote, the loss of either other zone could end the majority.
  const isThirdZone = (name: string): boolean => {
    const zone = before?.hosts[name]?.zone;
    const others = Object.values(spec.hosts).filter((host) => host.name !== name);
    const zones = new Set(others.map((host) => host.zone));
    return zone !== undefined && zones.size === 2 && !zones.has(zone);
  };
  for (const host of Object.values(spec.hosts)) {
    const { name } = host;
    const begins =
      isUnderstood && isUnused(name) && !isThirdZone(name) && membersOf(spec, name).length > 0;
    if ((begins || before?.hosts[name]?.isForStandbys) && !servesMainSite(spec, name))
      host.isForStandbys = true;
    else delete host.isForStandbys;
  }
  for (const { sharding, router } of Object.values(spec.groups)) {
    if (!sharding?.hasDefaultCoordinators || !router) continue;
    const present = sharding.coordinators;
    sharding.coordinators = Object.fromEntries(
      defaultCoordinators(spec.hosts, router).map((one) => [
        one.name,
        present[one.name]?.host === one.host ? present[one.name]! : one,
      ]),
    );
  }
  return spec;
}
