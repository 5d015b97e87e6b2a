/**
 * Spreads the votes of the agents over the zones, and keeps them from the hosts of standbys. Pure.
 * Hosts without a zone count as one further zone, so that a cluster without zones has no preference.
 */
import { CONTROL_HOSTS } from '../../model/agents.ts';
import type { HostSpec } from '../../model/spec.ts';

export type ZoneOf = (host: string) => string | undefined;

/** The most control hosts that can be lost together. */
const MINORITY = Math.floor(CONTROL_HOSTS / 2);

/** How many of the voters are in the host's zone. */
export const votesNear = (host: string, voters: readonly string[], zoneOf: ZoneOf): number =>
  voters.filter((voter) => zoneOf(voter) === zoneOf(host)).length;

/**
 * The hosts among `spare` of which one should get a vote next. While a seat is free, those are in
 * the zones with the fewest votes. Otherwise a vote moves only if a zone has the majority, because
 * every new control host learns the authority's key.
 */
export function nextControlHosts(
  voters: readonly string[],
  spare: readonly string[],
  zoneOf: ZoneOf,
): string[] {
  const votes = (host: string): number => votesNear(host, voters, zoneOf);
  const movesVote = voters.length === CONTROL_HOSTS && voters.some((one) => votes(one) > MINORITY);
  const able =
    voters.length < CONTROL_HOSTS
      ? spare
      : spare.filter((host) => movesVote && zoneOf(host) !== undefined && votes(host) < MINORITY);
  const fewest = Math.min(...able.map(votes));
  return able.filter((host) => votes(host) === fewest);
}

/** A vote moves by way of one voter too many, so that no failure is tolerated less meanwhile. */
export const hasSurplusVote = (voters: readonly string[], zoneOf: ZoneOf): boolean =>
  voters.length > CONTROL_HOSTS && voters.some((host) => zoneOf(host) !== undefined);

/** The hosts of the manifest. */
export type Hosts = Readonly<Record<string, Pick<HostSpec, 'isForStandbys'>>>;

const ofStandbys = (hosts: Hosts, names: readonly string[]): string[] =>
  names.filter((name) => hosts[name]?.isForStandbys);

const countOthers = (hosts: Hosts, names: readonly string[]): number =>
  names.length - ofStandbys(hosts, names).length;

/**
 * Only as the third voter does a standby's host help the main site, which can then lose one of its
 * two hosts. As the second or fourth, it would enlarge the majority.
 */
const isThird = (hosts: Hosts, names: readonly string[]): boolean =>
  countOthers(hosts, names) === 2;

/** The hosts among `spare` that may get a vote. */
export function eligibleHosts(
  hosts: Hosts,
  voters: readonly string[],
  spare: readonly string[],
): string[] {
  const isOpen = isThird(hosts, Object.keys(hosts)) && isThird(hosts, voters) && voters.length < 3;
  return spare.filter((name) => isOpen || !hosts[name]?.isForStandbys);
}

/** The standbys' hosts of which one has to give up its vote. The third waits for its successor. */
export function needlessVoters(hosts: Hosts, voters: readonly string[]): string[] {
  const far = ofStandbys(hosts, voters);
  const seats = Number(isThird(hosts, Object.keys(hosts)) || isThird(hosts, voters));
  return far.length > seats ? far : [];
}

/** How many votes the hosts `names` can have at most, for those who can't ask the agents. */
export function votesOfHosts(hosts: Hosts, names: readonly string[]): number {
  const hasThird = isThird(hosts, Object.keys(hosts)) && ofStandbys(hosts, names).length > 0;
  return Math.min(countOthers(hosts, names) + Number(hasThird), CONTROL_HOSTS);
}

/** The first voters among the hosts `here`. If all are for standbys, one votes until others can. */
export function firstVoters(hosts: Hosts, here: readonly string[]): string[] {
  const others = here.filter((name) => !hosts[name]?.isForStandbys).slice(0, CONTROL_HOSTS);
  const far = ofStandbys(hosts, here);
  return [
    ...others,
    ...(others.length === 0 ? far : eligibleHosts(hosts, others, far)).slice(0, 1),
  ];
}

/** Whether the host gets a vote in whatever order the hosts join. */
export function isSureOfVote(hosts: Hosts, host: string): boolean {
  const all = Object.keys(hosts);
  return hosts[host]?.isForStandbys
    ? isThird(hosts, all) && all.length === 3
    : countOthers(hosts, all) <= CONTROL_HOSTS;
}
