/**
 * Spreads the votes of the agents over the zones. Pure. Hosts without a zone count as one further
 * zone, so that a cluster without zones has no preference.
 */
import { CONTROL_HOSTS } from '../../model/agents.ts';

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
