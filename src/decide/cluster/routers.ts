/** Chooses the routers that a URI or a command names, and those that a change concerns. Pure. */
import {
  coordinatorId,
  coordinatorsOf,
  pgBouncerHosts,
  routerHosts,
} from '../../manifest/routers.ts';
import type { GroupStatus, RouterStatus } from '../../model/api.ts';
import type { CertificateFiles, ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';

/**
 * The `connect_timeout` of a URI with several hosts, in seconds. libpq applies it to each host.
 * Without it, a client waits for a frozen host instead of trying the next one.
 */
export const CONNECT_TIMEOUT = '5';

/** The routers, coordinators and PgBouncers of a group. */
export const proxiesOf = <R>({
  routers,
  pgbouncers = [],
}: {
  routers: readonly R[];
  pgbouncers?: readonly R[];
}): R[] => [...routers, ...pgbouncers];

/** The name by which commands find it. A coordinator may be called pgbouncer, but has all ports. */
export const labelOf = ({ name, host, ports }: RouterStatus): string =>
  name === undefined || ports.ro === null ? `${name ?? 'router'}@${host}` : name;

/** Routers that accept clients come first, and among them those of the hosts `here`. */
export function byPreference<R extends Partial<Pick<RouterStatus, 'host' | 'pid' | 'error'>>>(
  routers: readonly R[],
  here: readonly string[] = [],
): R[] {
  const rank = ({ host = '', pid, error }: R): number =>
    (pid === null ? 4 : error == null ? 0 : 2) + (here.includes(host) ? 0 : 1);
  return routers.toSorted((a, b) => rank(a) - rank(b));
}

export interface NamedRouter {
  group: string;
  /** Its name for people, and the one under which its agent runs it. */
  label: string;
  id: string;
  router: RouterStatus;
}

/**
 * Finds a coordinator by its name, a router by `router` or `router@HOST`, or likewise a PgBouncer, each
 * with an optional `GROUP/` before it. Returns null if there is none, or if a member has that name.
 * @throws `usage` if the name is ambiguous
 */
export function findRouter(groups: readonly GroupStatus[], wanted: string): NamedRouter | null {
  const isMeant = (group: string, name: string): boolean =>
    wanted === name || wanted === `${group}/${name}`;
  if (groups.some((group) => group.members.some(({ name }) => isMeant(group.name, name))))
    return null;
  const found = groups
    .flatMap(({ name: group, ...rest }) =>
      proxiesOf(rest).map((router) => ({
        group,
        label: labelOf(router),
        id: router.name === undefined ? group : coordinatorId(group, router.name),
        router,
      })),
    )
    .filter(
      ({ group, label, router }) =>
        isMeant(group, label) || isMeant(group, router.name ?? 'router'),
    );
  if (found.length < 2) return found[0] ?? null;
  throw new PgorbitError('usage', `${JSON.stringify(wanted)} can mean several routers`, {
    hint: `say which: ${found.map(({ group, label }) => `${group}/${label}`).join(' or ')}`,
  });
}

/** What a group's routers or PgBouncers need of their hosts. */
interface ProxyNeeds {
  hosts: string[];
  certificate: CertificateFiles | undefined;
  /** Those of a PgBouncer. */
  settings?: Record<string, string>;
}

const needsOf = (spec: ClusterSpec): ProxyNeeds[] =>
  Object.values(spec.groups).flatMap((group) => {
    const { router, pgbouncer } = group;
    const routed = [
      ...routerHosts(spec, group).map(({ name }) => name),
      ...coordinatorsOf(group).map(({ host }) => host),
    ];
    const pooled = pgBouncerHosts(spec, group).map(({ name }) => name);
    return [
      router?.certificate ? { hosts: routed, certificate: router.certificate } : [],
      pgbouncer
        ? { hosts: pooled, certificate: pgbouncer.certificate, settings: pgbouncer.settings }
        : [],
    ].flat();
  });

/** The needs that are new, so that the hosts have to be checked. An old fault must not prevent a repair. */
export function changedProxies(before: ClusterSpec | null, after: ClusterSpec): ProxyNeeds[] {
  const old = before === null ? [] : needsOf(before);
  const textOf = ({ certificate, settings }: ProxyNeeds): string =>
    JSON.stringify([certificate, settings]);
  return needsOf(after).map((needs) => ({
    ...needs,
    hosts: needs.hosts.filter(
      (host) => !old.some((one) => one.hosts.includes(host) && textOf(one) === textOf(needs)),
    ),
  }));
}
