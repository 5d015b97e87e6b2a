/** Prepares what `pgorbit host` prints. Pure. */
import { membersOn } from '../../decide/cluster/hosts.ts';
import { departureOf } from '../../decide/cluster/lost-hosts.ts';
import type { Present } from '../change/present.ts';
import type { ClusterEdit, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { Calls } from '../../common/api/calls.ts';

export interface HostRow {
  host: string;
  address: string;
  /** Null until the host's agent has chosen a port. */
  port: number | null;
  zone?: string;
  state: 'leader' | 'follower' | 'unreachable' | 'not joined';
  voter: boolean;
  /** Set if the host is there for standbys, and so votes only as the third. */
  forStandbys?: true;
  recovering?: true;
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
  // A host that the manifest no longer names is listed until the agents have forgotten it.
  const leaving = hosts.agents
    .filter(
      ({ host }) => !Object.hasOwn(spec.hosts, host) && membersOn(spec, status, host).length > 0,
    )
    .map(({ host, address, port }) => ({ name: host, address, port }));
  return [...Object.values(spec.hosts), ...leaving].map((host) => {
    const agent = status.agents.find((one) => one.host === host.name);
    const joined = agent !== undefined || hosts.agents.some((one) => one.host === host.name);
    const token = hosts.tokens.find((one) => one.host === host.name);
    const zone = spec.hosts[host.name]?.zone;
    return {
      host: host.name,
      address: agent?.address ?? host.address,
      port: agent?.port ?? host.port,
      ...(zone !== undefined && { zone }),
      state: agent?.state ?? (joined ? 'unreachable' : 'not joined'),
      voter: agent?.voter ?? false,
      ...(spec.hosts[host.name]?.isForStandbys && { forStandbys: true }),
      ...(agent?.recovering && { recovering: true }),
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

/** What the user has to know before a host is removed or replaced, one sentence for each matter. */
export function consequencesOf(
  edit: ClusterEdit,
  { file, status, document, hosts }: Pick<Present, 'file' | 'status' | 'document' | 'hosts'>,
): string[] {
  const departure = status && departureOf(edit, status);
  if (departure === null || status === null || document === null) return [];
  const { host, lost, replaced, keepCredentials } = departure;
  const members = membersOn(document.spec, status, host).join(', ');
  const isHere = file?.agents.some((agent) => agent.host === host) === true;
  const hasKey = hosts?.agents.some((agent) => agent.host === host && agent.control) === true;
  const changed = [
    ...(status.site === undefined
      ? [
          "the passwords of pgorbit's roles (applications that use the URI of `pgorbit uri` need the new one)",
        ]
      : []),
    ...(hasKey && (lost || !isHere)
      ? [
          'the certificate authority (clients that verify the servers need the new ca.crt, and other command lines have to log in again)',
        ]
      : []),
  ];
  return [
    ...(lost
      ? [
          `the machine of ${host} can never return to the cluster${members === '' ? '' : `, and the data of ${members} are ${replaced ? 'copied anew' : 'given up'}`}`,
        ]
      : []),
    ...(keepCredentials || changed.length === 0
      ? []
      : [
          `because ${host} knew them, this changes ${changed.join(' and ')}; \`pgorbit host ${replaced ? 'replace' : 'remove'} ${host} --keep-credentials\` postpones that`,
          ...rolePasswordWarnings(document.spec),
        ]),
  ];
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

/** Every agent stores these passwords, but only their users know when applications can take new ones. */
export function rolePasswordWarnings({ groups }: ClusterSpec): string[] {
  const roles = new Set(
    Object.values(groups).flatMap(({ roles: own = [] }) => own.map(({ name }) => name)),
  );
  if (roles.size === 0) return [];
  return [
    `the passwords of your roles (${[...roles].join(', ')}) do not change, and a former host's disk has them: change each with \`pgorbit password --user ROLE --generate\`, or in its password_file`,
  ];
}
