/**
 * Connection URIs
 * (https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-CONNSTRING-URIS) with several
 * hosts and target_session_attrs, whose value prefer-standby requires libpq 14. libpq rejects
 * parameters that it does not know. Therefore load_balance_hosts, which requires libpq 16, is only
 * added on request, and require_auth never: a driver's libpq can be older than that of psql.
 */
import { behindEndpoint } from '../../contract/proxies.ts';
import { readersAmong } from '../../decide/cluster/readers.ts';
import type { GroupStatus, RouterStatus } from '../../model/api.ts';
import { ADMIN_DATABASE, asUri, type Connection } from '../../model/connection.ts';
import type { DatabaseSpec } from '../../model/declared.ts';
import type { RouterEndpoint } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import { byPreference, CONNECT_TIMEOUT } from '../../decide/cluster/routers.ts';

/** The properties of a member that a URI needs. */
export interface Place {
  name: string;
  role: string;
  address: string;
  port: number;
  reads?: boolean;
}

export interface UriOptions {
  account: Pick<Connection, 'user' | 'password'> & { libpqTls?: Record<string, string> };
  database: string;
  /** Adds load_balance_hosts=random to the read-only URI, for libpq 16 and later. */
  balance?: boolean;
  /** The client's file of authorities. With it, servers on loopback addresses are verified, too. */
  ca?: string | undefined;
  /** The hosts of this machine, whose router is preferred. */
  here?: readonly string[];
  /** Lists the routers or coordinators of all hosts, in place of one. */
  allHosts?: boolean;
}

/** Returns the member if it accepts SQL. Throws `usage` for a logger. */
export function answering<P extends { name: string; role: string }>(member: P): P {
  if (member.role !== 'logger') return member;
  throw new PgorbitError('usage', `${member.name} is a logger: it stores WAL and answers no SQL`, {
    hint: `name a member with data; \`pgorbit wal ls --member ${member.name}\` shows what a logger has`,
  });
}

export const memberConnection = (member: Place, options: UriOptions): Connection =>
  connectionTo([member], {}, options);

/**
 * Returns the coordinator named `wanted`, or by default the first one that accepts clients. Returns
 * null if the group has no coordinators. Throws `usage` if `wanted` does not exist.
 */
export function coordinatorOf(
  { routers = [] }: Pick<GroupStatus, 'routers'>,
  wanted?: string,
): Place | null {
  const all = routers.filter(({ name }) => name !== undefined);
  const found =
    wanted === undefined
      ? (all.find(({ pid, error }) => pid !== null && error === null) ?? all[0])
      : all.find(({ name }) => name === wanted);
  if (found !== undefined)
    return {
      name: found.name!,
      role: 'coordinator',
      address: found.address,
      port: found.ports.rw!,
    };
  if (wanted === undefined) return null;
  throw new PgorbitError('usage', `there is no endpoint ${JSON.stringify(wanted)}`, {
    hint:
      all.length === 0
        ? 'the group has no coordinators; use `pgorbit uri --endpoint` with rw, ro, split or pgbouncer'
        : `the coordinators are: ${all.map(({ name }) => name).join(', ')}`,
  });
}

/** The part of a group's status that a URI needs. */
export interface Reachable {
  members: readonly Place[];
  routers?: readonly (Pick<RouterStatus, 'address' | 'ports'> & Partial<RouterStatus>)[];
}

/**
 * Returns the way to an endpoint: a router that answers, if the group has any. Without a router,
 * the URI for `rw` lists the primary and the replicas, and the client chooses the one that accepts
 * writes; for `ro` it lists the replicas first, then the primary.
 * @throws `usage` for `split` without a router, and `operation-failed` if no member has data
 */
export function endpointConnection(
  endpoint: RouterEndpoint,
  { members, routers = [] }: Reachable,
  options: UriOptions,
): Connection {
  // A router that refuses clients still answers about itself, and no other can do that for it.
  const candidates =
    options.database === ADMIN_DATABASE ? routers.map((one) => ({ ...one, error: null })) : routers;
  const routed = byPreference(candidates, options.here).flatMap(({ address, ports }) => {
    const port = ports[endpoint];
    return port === null ? [] : [{ address, port }];
  });
  if (routed.length > 0)
    return connectionTo(options.allHosts === true ? routed : routed.slice(0, 1), {}, options);
  if (endpoint === 'split') {
    throw new PgorbitError('usage', 'the endpoint split needs a router, and this group has none', {
      hint: 'add `router: true` to the group in the manifest, or use --endpoint rw and --endpoint ro',
    });
  }
  // A member that is still being created may have no port yet.
  const primaries = members.filter((member) => member.role === 'primary' && member.port > 0);
  const replicas = members.filter((member) => member.role === 'replica' && member.port > 0);
  const hosts =
    endpoint === 'rw' ? [...primaries, ...replicas] : readersAmong([...replicas, ...primaries]);
  if (hosts.length === 0)
    throw new PgorbitError('operation-failed', 'the group has no member with data yet', {
      hint: 'see `pgorbit status`',
    });
  if (hosts.length === 1) return connectionTo(hosts, {}, options);
  if (endpoint === 'rw')
    return connectionTo(hosts, { target_session_attrs: 'read-write' }, options);
  return connectionTo(
    hosts,
    {
      target_session_attrs: 'prefer-standby',
      ...(options.balance === true ? { load_balance_hosts: 'random' } : {}),
    },
    options,
  );
}

/** @param wanted an endpoint, or the name of a coordinator */
export function groupConnection(
  group: GroupStatus,
  wanted: string,
  options: UriOptions,
): Connection {
  const { endpoint, routers } = behindEndpoint(wanted, group);
  if (routers === undefined)
    throw new PgorbitError('usage', `group ${group.name} runs no PgBouncer`, {
      hint: 'add `pgbouncer: true` to the group in the manifest; a standby site starts it when it is promoted',
    });
  return endpoint === undefined
    ? memberConnection(coordinatorOf(group, wanted)!, options)
    : endpointConnection(endpoint, { ...group, routers }, options);
}

export const endpointUri = (
  endpoint: RouterEndpoint,
  group: Reachable,
  options: UriOptions,
): string => asUri(endpointConnection(endpoint, group, options));

/** The declared databases that a role owns, writes or reads. */
export const databasesOf = (role: string, databases: readonly DatabaseSpec[] = []): string[] =>
  databases
    .filter(({ owner, read, write }) => [owner, ...read, ...write].includes(role))
    .map(({ name }) => name);

export function withoutPassword(uri: string): string {
  return uri.replace(/^(postgresql:\/\/[^:@/]*):[^@]*@/, '$1@');
}

function connectionTo(
  hosts: readonly Pick<Place, 'address' | 'port'>[],
  parameters: Record<string, string>,
  options: UriOptions,
): Connection {
  const { account, database, ca } = options;
  return {
    user: account.user,
    password: account.password,
    database,
    hosts: hosts.map(({ address, port }) => ({ address, port })),
    parameters: {
      ...parameters,
      ...(hosts.length > 1 ? { connect_timeout: CONNECT_TIMEOUT } : {}),
      ...(hosts.every(({ address }) => isLocal(address)) ? {} : account.libpqTls),
      ...(ca === undefined ? {} : { sslmode: 'verify-full', sslrootcert: ca }),
    },
  };
}
