/** Ports that a manifest leaves open are chosen once and then kept. Pure. */
import { plannedProxies, ROUTER_ENDPOINTS, type Proxy } from '../../contract/proxies.ts';
import type { AgentAddress } from '../../model/agents.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { coordinatorsOf, hostsOf } from '../../manifest/routers.ts';
import { PgorbitError } from '../../system/errors.ts';

/** The first port for PostgreSQL; 5432 is left to a server that the machine may have already. */
export const FIRST_MEMBER_PORT = 5433;
/** The first port for routers, which many people know from pgbouncer. */
export const FIRST_ROUTER_PORT = 6432;
export const FIRST_AGENT_PORT = 7400;
export const FIRST_METRICS_PORT = 7500;
/** Patroni's port, which the configurations of load balancers name. */
export const FIRST_HEALTH_PORT = 8008;

/**
 * Returns `after` with its unspecified ports filled in from `before` and from `agents`.
 * @throws PgorbitError `port-in-use` if a port of `monitoring`, a router or PgBouncer would then have two uses
 */
export function keepPorts(
  before: ClusterSpec | null,
  after: ClusterSpec,
  agents: readonly AgentAddress[] = [],
): ClusterSpec {
  const spec = structuredClone(after);
  for (const host of Object.values(spec.hosts)) {
    const agent = agents.find((one) => one.host === host.name && one.address === host.address);
    host.port ??= agent?.port ?? null;
  }
  for (const group of Object.values(spec.groups)) {
    for (const member of Object.values(group.members)) {
      const old = before?.groups[group.name]?.members[member.name];
      // A member that moves to another host does not keep its port, which may be in use there.
      if (old !== undefined && old.host === member.host) member.port ??= old.port;
    }
    for (const coordinator of coordinatorsOf(group)) {
      const old = before?.groups[group.name]?.sharding?.coordinators[coordinator.name];
      if (old?.host === coordinator.host) coordinator.port ??= old.port;
    }
    const ports = before?.groups[group.name]?.router?.ports;
    if (group.router && ports)
      for (const endpoint of ROUTER_ENDPOINTS) group.router.ports[endpoint] ??= ports[endpoint];
    if (group.pgbouncer)
      group.pgbouncer.port ??= before?.groups[group.name]?.pgbouncer?.port ?? null;
  }
  const kept = before === null ? [] : monitoringPorts(before);
  for (const { what, host, port, assign } of monitoringPorts(spec)) {
    const old = kept.find((one) => one.what === what && one.host === host)?.port;
    if (port === null && old != null) assign(old);
  }
  refuseShared(spec);
  return spec;
}

/** No port moves by itself, because load balancers and Prometheus are configured with it. */
function refuseShared(spec: ClusterSpec): void {
  const proxies = proxyPorts(spec).filter(({ kind }) => kind !== 'coordinator');
  for (const { what, address, port } of [...monitoringPorts(spec), ...proxies])
    if (usedPorts(spec, address).filter((other) => other === port).length > 1)
      throw new PgorbitError(
        'port-in-use',
        `port ${port} of ${address} would serve ${what}, and another part of the cluster as well`,
        { hint: 'choose another port; `pgorbit status --json` shows those that are in use' },
      );
}

/** A port of `monitoring`: that of a host's metrics, or of a member's health checks. */
export interface MonitoringPort {
  what: string;
  host: string;
  address: string;
  /** Null if it has not been chosen yet. */
  port: number | null;
  /** The lowest port to choose. */
  from: number;
  /** Writes the chosen port into the spec. */
  assign: (port: number) => void;
}

export function monitoringPorts({ monitoring, hosts, groups }: ClusterSpec): MonitoringPort[] {
  if (!monitoring) return [];
  const metrics = Object.values(hosts).map((host) => ({
    what: `the metrics of host ${host.name}`,
    host: host.name,
    port: host.metricsPort ?? null,
    from: FIRST_METRICS_PORT,
    assign: (port: number) => void (host.metricsPort = port),
  }));
  const checks = Object.values(groups).flatMap((group) =>
    Object.values(group.members).map((member) => ({
      what: `the health checks of ${group.name}/${member.name}`,
      host: member.host,
      port: member.healthPort ?? null,
      from: FIRST_HEALTH_PORT,
      assign: (port: number) => void (member.healthPort = port),
    })),
  );
  return [...checks, ...metrics].map((one) => ({
    ...one,
    address: hosts[one.host]?.address ?? '127.0.0.1',
  }));
}

/** The ports of `monitoring` in `after` that had no such use on their address. */
export function newMonitoringPorts(
  before: ClusterSpec | null,
  after: ClusterSpec,
): { what: string; host: string; address: string; port: number }[] {
  const own = before === null ? [] : monitoringPorts(before);
  return monitoringPorts(after).flatMap(({ what, host, address, port }) =>
    port === null || own.some((one) => one.address === address && one.port === port)
      ? []
      : { what, host, address, port },
  );
}

/** The spec in force with the ports of agents that joined after it was applied. */
export function withAgentPorts(
  spec: ClusterSpec | null,
  agents: readonly AgentAddress[],
): ClusterSpec | null {
  if (spec === null) return null;
  const hosts = Object.entries(spec.hosts).map(
    ([name, host]) =>
      [
        name,
        { ...host, port: host.port ?? agents.find((agent) => agent.host === name)?.port ?? null },
      ] as const,
  );
  return { ...spec, hosts: Object.fromEntries(hosts) };
}

/** A port on a host that has not joined yet, and so can't be asked: the first that is not taken. */
export function unaskedPort(wish: { from: number; except: readonly number[] }): number {
  let port = wish.from;
  while (wish.except.includes(port)) port += 1;
  return port;
}

/** A member without a port. */
export interface OpenPort {
  group: string;
  member: string;
  host: string;
  address: string;
}

export const openPorts = (spec: ClusterSpec): OpenPort[] =>
  newMembers(null, spec).flatMap(({ port, ...member }) => (port === null ? member : []));

type ProxyPort = Omit<MonitoringPort, 'from' | 'assign'> & Pick<Proxy, 'kind'>;

/** Each port of each proxy, on each of its hosts. */
const proxyPorts = (spec: ClusterSpec): ProxyPort[] =>
  Object.values(spec.groups)
    .flatMap(plannedProxies)
    .flatMap(({ kind, noun: what, hosts, endpoints, ports }) =>
      hostsOf(spec.hosts, { hosts }).flatMap(({ name: host, address }) =>
        endpoints.map((endpoint) => ({ kind, what, host, address, port: ports[endpoint] })),
      ),
    );

/** The ports of the cluster's members, routers, agents and monitoring on an address. */
export function usedPorts(spec: ClusterSpec, address: string): number[] {
  const hosts = Object.values(spec.hosts).filter((host) => host.address === address);
  const names = new Set(hosts.map((host) => host.name));
  const members = Object.values(spec.groups).flatMap((group) => [
    ...Object.values(group.members),
    ...coordinatorsOf(group),
  ]);
  const others = proxyPorts(spec).filter(({ kind }) => kind !== 'coordinator');
  return [
    ...hosts.map(({ port }) => port),
    ...[...members, ...others].flatMap(({ host, port }) => (names.has(host) ? port : [])),
    ...monitoringPorts(spec).flatMap((one) => (one.address === address ? one.port : [])),
    ...hosts.map(({ consolePort }) => consolePort ?? null),
  ].filter((port) => port !== null);
}

/** The members of `after` that are new, or have another host or port than in `before`. */
export function newMembers(
  before: ClusterSpec | null,
  after: ClusterSpec,
): { group: string; member: string; host: string; address: string; port: number | null }[] {
  return Object.values(after.groups).flatMap((group) =>
    Object.values(group.members)
      .filter((member) => {
        const old = before?.groups[group.name]?.members[member.name];
        return old === undefined || old.host !== member.host || old.port !== member.port;
      })
      .map((member) => ({
        group: group.name,
        member: member.name,
        host: member.host,
        address: after.hosts[member.host]?.address ?? '127.0.0.1',
        port: member.port,
      })),
  );
}

/** The ports of proxies in `after` that the cluster did not use on their address. */
export function newRouterPorts(
  before: ClusterSpec | null,
  after: ClusterSpec,
): { what: string; host: string; address: string; port: number }[] {
  return proxyPorts(after).flatMap(({ what, host, address, port }) => {
    const isOwn = before !== null && port !== null && usedPorts(before, address).includes(port);
    return port === null || isOwn ? [] : [{ what, host, address, port }];
  });
}
