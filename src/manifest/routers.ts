/** Determines on which hosts a group's routers (the proxies for its clients) run. Pure. */
import type {
  ClusterSpec,
  GroupSpec,
  HostSpec,
  RouterEndpoint,
  RouterSettings,
  CoordinatorSpec,
} from '../model/spec.ts';

export const ROUTER_ENDPOINTS: readonly RouterEndpoint[] = ['rw', 'ro', 'split'];

/**
 * Returns the hosts that run a router of the group. Of several hosts with the same address, as in
 * tests, only the first runs one. The gtm of a sharded cluster has coordinators instead.
 */
export function routerHosts(spec: ClusterSpec, { router, sharding }: GroupSpec): HostSpec[] {
  return !router || sharding !== undefined ? [] : hostsOf(spec.hosts, router);
}

export const pgBouncerHosts = (spec: ClusterSpec, { pgbouncer }: GroupSpec): HostSpec[] =>
  pgbouncer === undefined ? [] : hostsOf(spec.hosts, pgbouncer);

/** The name of a PgBouncer among the routers, and of its endpoint. */
export const PGBOUNCER = 'pgbouncer';

/** The hosts that the settings of a router select. */
export function hostsOf(
  all: ClusterSpec['hosts'],
  router: Pick<RouterSettings, 'hosts'>,
): HostSpec[] {
  const hosts =
    router.hosts === null ? Object.values(all) : router.hosts.flatMap((name) => all[name] ?? []);
  return hosts.filter(
    ({ address }, i) => hosts.findIndex((other) => other.address === address) === i,
  );
}

export const coordinatorsOf = (group: GroupSpec | undefined): CoordinatorSpec[] =>
  Object.values(group?.sharding?.coordinators ?? {});

/**
 * The name under which an agent runs a coordinator or a PgBouncer, and reports on it. Other routers have the name
 * of their group, which never contains a dot.
 */
export const coordinatorId = (group: string, name: string): string => `${group}.${name}`;

/** How long a switchover waits for the clients of the group's routers and PgBouncers. */
export const drainMsOf = ({ router, pgbouncer }: GroupSpec): number =>
  Math.max(router?.drainMs ?? 0, pgbouncer?.drainMs ?? 0);
