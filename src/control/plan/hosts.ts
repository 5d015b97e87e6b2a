/** Prepares the list of hosts that `pgorbit host` prints. Pure. */
import { membersOn } from '../../decide/cluster/hosts.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { Calls } from '../../agent/api/calls.ts';

export interface HostRow {
  host: string;
  address: string;
  /** Null until the host's agent has chosen a port. */
  port: number | null;
  state: 'leader' | 'follower' | 'unreachable' | 'not joined';
  voter: boolean;
  members: string[];
  /** The state of the unused token of a host that has not joined; null if there is none. */
  token: 'waits' | 'expired' | null;
}

export function hostRows(
  spec: ClusterSpec,
  status: StatusDocument,
  hosts: Calls['GET /v1/hosts']['answer'],
  now: number,
): HostRow[] {
  return Object.values(spec.hosts).map((host) => {
    const agent = status.agents.find((one) => one.host === host.name);
    const joined = agent !== undefined || hosts.agents.some((one) => one.host === host.name);
    const token = hosts.tokens.find((one) => one.host === host.name);
    return {
      host: host.name,
      address: agent?.address ?? host.address,
      port: agent?.port ?? host.port,
      state: agent?.state ?? (joined ? 'unreachable' : 'not joined'),
      voter: agent?.voter ?? false,
      members: membersOn(spec, status, host.name),
      token:
        joined || token === undefined || token.used
          ? null
          : Date.parse(token.expires) > now
            ? 'waits'
            : 'expired',
    };
  });
}

/**
 * Returns the reason why a machine at `address` can't reach the agents, or null if no reason is
 * known.
 */
export function unreachableFrom(agents: readonly string[], address: string): string | null {
  const loopback = (one: string): boolean =>
    one.startsWith('127.') || one === '::1' || one === 'localhost';
  if (loopback(address) || agents.length === 0 || !agents.every(loopback)) return null;
  return `the agents listen on ${[...new Set(agents)].join(', ')}, which another machine can't reach: give the hosts of this machine an address of its network in the manifest`;
}
