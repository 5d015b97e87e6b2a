/**
 * New hosts get their votes one after the other, which can take longer than their members need.
 * Until then, the loss of one host may leave the agents without a majority. Pure.
 */
import { RELEASE } from '../../contract/release.ts';
import {
  eligibleHosts,
  hasSurplusVote,
  needlessVoters,
  nextControlHosts,
  type Hosts,
  type ZoneOf,
} from '../../decide/cluster/control-hosts.ts';
import type { AgentStatus, GroupStatus } from '../../model/api.ts';

/** After this time, a change ends with a warning. */
export const VOTES_MS = 30_000;

export function lateVotes(
  agents: readonly Pick<AgentStatus, 'host' | 'state' | 'release' | 'voter' | 'zone'>[],
  hosts: Hosts,
): string[] {
  const zoneOf: ZoneOf = (host) => agents.find((one) => one.host === host)?.zone;
  const voters = agents.filter(({ voter }) => voter).map(({ host }) => host);
  if (hasSurplusVote(voters, zoneOf)) return ['a vote of the agents is moving to another zone'];
  if (needlessVoters(hosts, voters).length > 0) return ["a standby's host still has a vote"];
  // Only an agent of this release is certain to be able to get a vote.
  const spare = agents
    .filter(({ voter, state, release }) => !voter && state === 'follower' && release === RELEASE)
    .map(({ host }) => host);
  return nextControlHosts(voters, eligibleHosts(hosts, voters, spare), zoneOf).map(
    (host) => `the agent of ${host} has no vote yet`,
  );
}

/** A member counts against the loss of a zone only some seconds after it has begun to stream. */
export const lateMembers = (groups: readonly GroupStatus[]): string[] =>
  groups.flatMap(({ members, zones }) =>
    members
      .filter(
        ({ name, state }) =>
          zones?.survives === false && zones.awaited.includes(name) && state === 'streaming',
      )
      .map(({ name }) => `a failover can't rely on ${name} yet`),
  );
