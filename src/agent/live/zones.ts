/**
 * Whether a group would survive the loss of each zone now, and what to add if not. Pure. The risks
 * are those of outlook.ts, for all hosts that may fail together with the zone.
 */
import { votesOfHosts } from '../../decide/cluster/control-hosts.ts';
import type { Context } from '../../decide/group/context.ts';
import { acknowledgementsOf } from '../../decide/group/quorum.ts';
import { hasSeveralDisks, isWitness, voterSets } from '../../decide/group/witnesses.ts';
import { votersOf } from '../../model/commit.ts';
import { CONTROL_HOSTS } from '../../model/agents.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { Risk } from '../../model/live.ts';
import type { HostSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { ZoneOutlook, ZoneRisk } from '../../model/zones.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { acknowledges, machinesOf, risksOfLosing, type Surroundings } from './outlook.ts';
import { isWeakened } from '../../decide/group/commit-safety.ts';

/** The risks that only more zones can end. */
const OF_MAJORITIES: ReadonlySet<ZoneRisk> = new Set(['votes', 'majority']);
/** The risks with which no commit is known to be safe. */
const OF_DATA: ReadonlySet<Risk> = new Set(['no-primary', 'storage', 'async']);

/** Null if no host names a zone, and on a standby site, which has no writes to keep. */
export function zoneOutlookOf(context: Context, around: Surroundings): ZoneOutlook | null {
  const all = Object.values(around.cluster.hosts);
  const names = [...new Set(all.flatMap(({ zone }) => zone ?? []))].sort();
  if (names.length === 0 || context.record.standbySite === true) return null;
  const machines = machinesOf(around);
  const withMachines = (hosts: string[]): string[] =>
    hosts.flatMap((host) => machines.get(host) ?? host);
  // A host that has left the manifest, but still has a member or a vote, could be anywhere, too.
  const known = union(Object.keys(around.cluster.hosts), hostsInUse(context, around));
  const unzoned = known.filter((host) => around.cluster.hosts[host]?.zone === undefined);
  const awaited = awaitedIn(context, around);
  const advice = new Set<string>();
  const zones = names.map((name): ZoneOutlook['zones'][number] => {
    const hosts = hostsIn(all, name);
    const worst = withMachines([...hosts, ...unzoned]);
    const isFatal = (lost: string[]): boolean => risksOfLosing(context, around, lost).length > 0;
    const risks: ZoneRisk[] = risksOfLosing(context, around, hosts);
    if (risks.length === 0 && isFatal(worst))
      risks.push(isFatal(withMachines(hosts)) ? 'machine' : 'unzoned');
    if (names.length < 3 && risks.some((risk) => OF_MAJORITIES.has(risk)))
      advice.add(
        `add ${names.length === 1 ? 'hosts in two more zones' : 'a host in a third zone'}`,
      );
    for (const risk of risks) {
      const remedy = remedyFor(risk, { context, around, zone: name, hosts, unzoned });
      if (remedy !== null) advice.add(remedy);
      else if (awaited.length > 0) advice.add(`wait for ${awaited.join(', ')}, or bring them back`);
      else if (risk === 'majority' && names.length >= 3)
        advice.add('wait until the votes of the agents are spread over the zones');
    }
    return { name, hosts, keepsCommits: keepsCommits(context, around, worst), risks };
  });
  const survives = zones.every(({ risks }) => risks.length === 0);
  return { survives, zones, awaited, advice: [...advice] };
}

/** Adds the outlooks to the groups. A sharded cluster needs all its groups, so the gtm has their sum. */
export function withZones(
  groups: readonly GroupStatus[],
  outlookOf: (group: GroupStatus) => ZoneOutlook | null,
): GroupStatus[] {
  const own = new Map(groups.map((group) => [group.name, outlookOf(group)]));
  return groups.map((group) => {
    const parts = [group.name, ...(group.sharding?.datanodes ?? [])].map((name) => own.get(name));
    return parts.every((part) => part != null) ? { ...group, zones: parts.reduce(both) } : group;
  });
}

const union = <T>(one: readonly T[], other: readonly T[]): T[] => [...new Set([...one, ...other])];

/** All groups of a cluster list the same zones, in the same order. */
const both = (one: ZoneOutlook, other: ZoneOutlook): ZoneOutlook => ({
  survives: one.survives && other.survives,
  zones: one.zones.map((zone, index) => ({
    ...zone,
    keepsCommits: zone.keepsCommits && other.zones[index]!.keepsCommits,
    risks: union(zone.risks, other.zones[index]!.risks),
  })),
  awaited: union(one.awaited, other.awaited),
  advice: union(one.advice, other.advice),
});

const hostsIn = (all: readonly HostSpec[], zone: string): string[] =>
  all.filter((host) => host.zone === zone).map(({ name }) => name);

const hostsInUse = ({ record }: Context, { agents }: Surroundings): string[] =>
  [...Object.values(record.members), ...agents.filter(({ voter }) => voter)].map(
    ({ host }) => host,
  );

/** The members and control hosts on which a commit or a failover can't rely at present. */
function awaitedIn(context: Context, { agents, routers }: Surroundings): string[] {
  const { record, spec } = context;
  const counts = (name: string): boolean =>
    record.members[name] !== undefined &&
    acknowledges(context, name) &&
    (spec.commit !== 'quorum' || record.voters.includes(name)) &&
    (name === record.primary || !hasSeveralDisks(context) || isWitness(context, name));
  const hosts = [
    ...agents.filter(
      ({ voter, state, recovering }) => voter && (state === 'unreachable' || recovering),
    ),
    ...routers.filter(({ pid }) => pid === null),
  ];
  return union(
    votersOf(spec).filter((name) => !counts(name)),
    hosts.map(({ host }) => host),
  );
}

/** Whether every acknowledged commit, and the data before it, would still be on a host that runs. */
function keepsCommits(context: Context, around: Surroundings, lost: readonly string[]): boolean {
  const { record, spec } = context;
  if (risksOfLosing(context, around, lost).some((risk) => OF_DATA.has(risk))) return false;
  if (volumeNamed(around.cluster, spec.volume)?.traits.isOnMembersMachine === false) return true;
  if (!lost.includes(context.member(record.primary!).host)) return true;
  // Any other volume is on the primary's machine.
  if (traitsOf(spec).onVolume) return false;
  const left = Object.values(record.members).filter(
    ({ name, host, role }) =>
      role !== 'standby' && !lost.includes(host) && acknowledges(context, name),
  );
  // A commit is on the primary and k others, so it is safe if at most k voters are gone.
  const isKept = voterSets(context).every(
    (set) =>
      set.filter((voter) => !left.some(({ name }) => name === voter)).length <=
      acknowledgementsOf(set.length),
  );
  return isKept && left.some(({ role }) => role !== 'logger');
}

const counted = (count: number, noun: string): string =>
  count === 1 ? `a ${noun}` : `${count} ${noun}s`;

interface Loss {
  context: Context;
  around: Surroundings;
  zone: string;
  hosts: readonly string[];
  unzoned: readonly string[];
}

/** Null if the manifest has all that is needed against this risk. */
function remedyFor(risk: ZoneRisk, { context, around, zone, hosts, unzoned }: Loss): string | null {
  const { spec } = context;
  const isOutside = ({ host }: { host: string }): boolean => !hosts.includes(host);
  const outside = `outside zone ${zone}`;
  switch (risk) {
    case 'votes': {
      const voters = votersOf(spec).map((name) => spec.members[name]!);
      const lacking = voters.length + 1 - 2 * voters.filter(isOutside).length;
      return lacking <= 0
        ? null
        : `add ${counted(lacking, 'voter')} to group ${spec.name} ${outside} (\`pgorbit add logger --host HOST\`): each zone must have fewer than half of them`;
    }
    case 'majority': {
      const all = around.cluster.hosts;
      const others = Object.keys(all).filter((host) => !hosts.includes(host));
      const needed = Math.min(votesOfHosts(all, hosts), Math.floor(CONTROL_HOSTS / 2)) + 1;
      if (votesOfHosts(all, others) >= needed) return null;
      // With a further host, no standby's host votes.
      const lacking = needed - others.filter((host) => !all[host]!.isForStandbys).length;
      return `add ${counted(lacking, 'host')} ${outside} (\`pgorbit host add NAME ADDRESS --zone ZONE\`): each zone must have fewer than half of the control hosts`;
    }
    case 'no-successor':
      return Object.values(spec.members).some(
        (member) =>
          isOutside(member) &&
          (member.role === 'primary' || member.role === 'replica') &&
          member.promote !== false,
      )
        ? null
        : `add a replica that may be promoted to group ${spec.name} ${outside} (\`pgorbit add replica --host HOST\`)`;
    case 'router':
      return around.routers.some(isOutside)
        ? null
        : `add a ${spec.sharding === undefined ? 'host to `router.hosts`' : 'coordinator'} ${outside}`;
    case 'async':
      if (spec.commit === 'async' && !traitsOf(spec).onVolume)
        return spec.isCommitChosen === false
          ? `give group ${spec.name} a third voter, as with \`pgorbit add logger\``
          : `set \`commit: quorum\` in group ${spec.name}`;
      return isWeakened(context.input.seen)
        ? `remove the settings of group ${spec.name} that weaken its commits (\`pgorbit status\` names them)`
        : null;
    case 'storage':
      return `a volume is in one zone: move group ${spec.name} to \`storage: local\` with three voters`;
    case 'machine':
      return 'give each zone machines of its own: hosts with one address, or with one volume, fail together';
    case 'unzoned':
      return `name the \`zone\` of ${unzoned.join(', ')}`;
    case 'manual':
      return `set \`failover: automatic\` in group ${spec.name}`;
    case 'paused':
      return 'run `pgorbit resume`';
    case 'no-primary':
      return `wait until group ${spec.name} has a primary`;
  }
}
