/** Prepares the list of hosts that `pgorbit host` prints. Pure. */
import type { StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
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
 * Returns the members that the manifest places on the host, and the members there that are still
 * being removed.
 */
function membersOn(spec: ClusterSpec, status: StatusDocument, host: string): string[] {
  const wanted = Object.values(spec.groups).flatMap((group) =>
    Object.values(group.members)
      .filter((member) => member.host === host)
      .map((member) => member.name),
  );
  const there = status.groups.flatMap((group) =>
    group.members.filter((member) => member.host === host).map((member) => member.name),
  );
  return [...new Set([...wanted, ...there])];
}

/** Throws `unsafe` while the host has members, and `usage` for the last host. */
export function refuseHostWithMembers(
  spec: ClusterSpec,
  status: StatusDocument,
  host: string,
): void {
  const members = membersOn(spec, status, host);
  if (members.length > 0) {
    const primary = members.find((member) =>
      status.groups.some((group) => group.primary === member),
    );
    throw new PgorbitError(
      'unsafe',
      `${members.join(', ')} ${members.length === 1 ? 'lives' : 'live'} on host ${host}`,
      {
        hint: `${primary === undefined ? '' : `\`pgorbit switchover\` takes the primary's role from ${primary}; `}\`pgorbit remove ${members.join(' ')}\`, then \`pgorbit host remove ${host}\``,
      },
    );
  }
  if (spec.hosts[host] !== undefined && Object.keys(spec.hosts).length === 1)
    throw new PgorbitError('usage', `${host} is the last host`, {
      hint: '`pgorbit destroy` removes the cluster as a whole',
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
