/** Determines on which hosts the proxies of a group run. Pure. */
import { plannedProxies, PROXY_KEYS, type Proxy } from '../contract/proxies.ts';
import type {
  ClusterSpec,
  CoordinatorSpec,
  GroupSpec,
  HostSpec,
  RouterSettings,
} from '../model/spec.ts';

/** The hosts that run a proxy. Of several hosts with the same address, only the first runs it. */
export function hostsOf(all: ClusterSpec['hosts'], proxy: Pick<Proxy, 'hosts'>): HostSpec[] {
  const hosts =
    proxy.hosts === null
      ? Object.values(all).filter((host) => !host.isForStandbys)
      : proxy.hosts.flatMap((name) => all[name] ?? []);
  return hosts.filter(
    ({ address }, i) => hosts.findIndex((other) => other.address === address) === i,
  );
}

/** The hosts of the group's proxies of one kind. */
export const proxyHosts = (spec: ClusterSpec, group: GroupSpec, kind: Proxy['kind']): HostSpec[] =>
  plannedProxies(group).flatMap((proxy) => (proxy.kind === kind ? hostsOf(spec.hosts, proxy) : []));

/**
 * One coordinator on each host that `router` selects. Its number is that of the host's address, so
 * that no other coordinator is renamed when a host is no longer for standbys.
 */
export function defaultCoordinators(
  all: ClusterSpec['hosts'],
  router: Pick<RouterSettings, 'hosts' | 'ports'>,
): CoordinatorSpec[] {
  const numbered = hostsOf(all, { hosts: router.hosts ?? Object.keys(all) });
  return hostsOf(all, router).map(({ name, address }) => ({
    name: `co${numbered.findIndex((one) => one.address === address) + 1}`,
    host: name,
    port: router.ports.rw,
  }));
}

export const coordinatorsOf = (group: GroupSpec | undefined): CoordinatorSpec[] =>
  Object.values(group?.sharding?.coordinators ?? {});

/** How long a switchover waits for the clients of the group's routers and PgBouncers. */
export const drainMsOf = (group: GroupSpec): number =>
  Math.max(...PROXY_KEYS.map((key) => group[key]?.drainMs ?? 0));
