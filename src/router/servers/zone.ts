/** Which replicas a router prefers because they are in its zone. Pure. */
import type { Server } from './server.ts';

/** The servers in the zone, or all if it has none of them. */
export function preferZone(servers: Server[], inZone: readonly string[]): Server[] {
  const own = servers.filter(({ address }) => inZone.includes(address.member));
  return own.length > 0 ? own : servers;
}

/**
 * The members to one of which a session that reads on `member` moves as soon as it keeps up. The
 * session never leaves the router's zone for that.
 * @param first the session's first replica
 */
export function homeOf(
  member: string,
  first: string | null,
  inZone: readonly string[],
): readonly string[] {
  const former = first === null || first === member ? [] : [first];
  return inZone.includes(member)
    ? former.filter((one) => inZone.includes(one))
    : [...former, ...inZone];
}
