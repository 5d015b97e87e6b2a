/** Fits the connections of a group's routers and PgBouncers into its max_connections. Pure. */
import { proxyHosts } from './routers.ts';
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { ROUTER } from './defaults.ts';

/** The connections that are left to agents, commands and direct clients. */
const FOR_OTHERS = 10;
const FOR_AGENT = 2;
/** Its supervisor, and the agent's check. */
const FOR_PGBOUNCER = 2;
/** With fewer, one open transaction would hold up all clients of a router. */
const FEWEST = 2;

const allOf = ({ settings }: GroupSpec): number => Number(settings['max_connections'] ?? 100);

/** The connections that ordinary roles can have, after the agent's and those of the processes in front. */
export function connectionsForClients(spec: ClusterSpec, group: GroupSpec): number {
  const { settings, router } = group;
  const reserved =
    Number(settings['superuser_reserved_connections'] ?? 3) +
    Number(settings['reserved_connections'] ?? 0);
  const workers = proxyHosts(spec, group, 'router').length * (router?.workers ?? 1);
  const checks = FOR_PGBOUNCER * proxyHosts(spec, group, 'pgbouncer').length;
  return allOf(group) - reserved - FOR_AGENT - workers - checks;
}

/** @param taken the connections that go to others than these `pools` */
function fittingLimit(
  spec: ClusterSpec,
  group: GroupSpec,
  pools = proxyHosts(spec, group, 'router').length + proxyHosts(spec, group, 'pgbouncer').length,
  taken = 0,
): number {
  const room = connectionsForClients(spec, group);
  const share = (room - Math.min(FOR_OTHERS, room / 5) - taken) / pools;
  return Number.isFinite(share) ? Math.max(FEWEST, Math.floor(share)) : Infinity;
}

/** The most connections of one PgBouncer. They can change while its clients are connected. */
export function pgBouncerConnections(spec: ClusterSpec, group: GroupSpec): number {
  const ofRouters = proxyHosts(spec, group, 'router').length * (group.router?.connections ?? 0);
  const rest = fittingLimit(spec, group, proxyHosts(spec, group, 'pgbouncer').length, ofRouters);
  const share = Math.max(rest, fittingLimit(spec, group));
  // In session mode, this is also the number of clients that it can serve at once.
  const most = group.pgbouncer?.mode === 'session' ? Infinity : ROUTER.connections;
  return group.pgbouncer?.connections ?? Math.min(most, share);
}

/**
 * Chooses `connections` for new routers whose manifest leaves it open. The choice never shrinks. It
 * grows only together with max_connections, because each change ends the router's sessions.
 * Coordinators limit themselves (sharding/peers.ts).
 */
export function fitConnections(before: ClusterSpec | null, wanted: ClusterSpec): ClusterSpec {
  const spec = structuredClone(wanted);
  for (const group of Object.values(spec.groups)) {
    const { router } = group;
    const old = before?.groups[group.name];
    if (!router || router.isFitted === false) continue;
    const fitting = Math.min(ROUTER.connections, fittingLimit(spec, group));
    if (old?.router?.isFitted === true) {
      router.connections = Math.max(
        old.router.connections,
        allOf(group) > allOf(old) ? fitting : 0,
      );
      router.isFitted = true;
    } else if (
      !old?.router &&
      router.connections === ROUTER.connections &&
      fitting < ROUTER.connections
    )
      [router.connections, router.isFitted] = [fitting, true];
  }
  return spec;
}

/** One sentence for each group whose routers may open more connections than its servers accept. */
export const connectionWarnings = (spec: ClusterSpec): string[] =>
  Object.values(spec.groups).flatMap((group) => {
    const wanted =
      proxyHosts(spec, group, 'router').length * (group.router?.connections ?? 0) +
      proxyHosts(spec, group, 'pgbouncer').length * pgBouncerConnections(spec, group);
    const who = [group.router ? 'routers' : [], group.pgbouncer ? 'PgBouncers' : []].flat();
    const keys = [
      group.router ? '`router`' : [],
      group.pgbouncer?.connections ? '`pgbouncer`' : [],
    ];
    const lacking = wanted - connectionsForClients(spec, group);
    return wanted > 0 && lacking > 0
      ? `the ${who.join(' and ')} of group ${group.name} may open ${wanted} connections to a server with max_connections = ${allOf(group)}, and so leave none for direct clients: raise max_connections to ${allOf(group) + lacking + FOR_OTHERS}, or give ${keys.flat().join(' and ') || '`pgbouncer`'} the key \`connections: ${fittingLimit(spec, group)}\``
      : [];
  });
