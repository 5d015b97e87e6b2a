/** Chooses the routers that a URI or a command names, and those that a change concerns. Pure. */
import { plannedProxies, proxiesOf, type ProxyStatus } from '../../contract/proxies.ts';
import { hostsOf } from '../../manifest/routers.ts';
import type { GroupStatus, RouterStatus } from '../../model/api.ts';
import type { CertificateFiles, ClusterSpec, PgBouncerSettings } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';

/**
 * The `connect_timeout` of a URI with several hosts, in seconds. libpq applies it to each host.
 * Without it, a client waits for a frozen host instead of trying the next one.
 */
export const CONNECT_TIMEOUT = '5';

/** Routers that accept clients come first, and among them those of the hosts `here`. */
export function byPreference<R extends Partial<Pick<RouterStatus, 'host' | 'pid' | 'error'>>>(
  routers: readonly R[],
  here: readonly string[] = [],
): R[] {
  const rank = ({ host = '', pid, error }: R): number =>
    (pid === null ? 4 : error == null ? 0 : 2) + (here.includes(host) ? 0 : 1);
  return routers.toSorted((a, b) => rank(a) - rank(b));
}

/**
 * Finds a coordinator by its name, a router by `router` or `router@HOST`, or likewise a PgBouncer, each
 * with an optional `GROUP/` before it. Returns null if there is none, or if a member has that name.
 * @throws `usage` if the name is ambiguous
 */
export function findRouter(
  groups: readonly GroupStatus[],
  wanted: string,
): (ProxyStatus & { group: string }) | null {
  const isMeant = (group: string, name: string): boolean =>
    wanted === name || wanted === `${group}/${name}`;
  if (groups.some((group) => group.members.some(({ name }) => isMeant(group.name, name))))
    return null;
  const found = groups
    .flatMap((group) => proxiesOf(group).map((proxy) => ({ ...proxy, group: group.name })))
    .filter(({ group, label, kind, name = kind }) => isMeant(group, label) || isMeant(group, name));
  if (found.length < 2) return found[0] ?? null;
  throw new PgorbitError('usage', `${JSON.stringify(wanted)} can mean several routers`, {
    hint: `say which: ${found.map(({ group, label }) => `${group}/${label}`).join(' or ')}`,
  });
}

/** What a proxy needs of its hosts. */
interface ProxyNeeds {
  hosts: string[];
  certificate: CertificateFiles | undefined;
  pgbouncer: Pick<PgBouncerSettings, 'settings' | 'mode' | 'cves'> | undefined;
  /** Whether these hosts already run a PgBouncer that has all the holes of this one. */
  isKnown?: boolean;
}

const needsOf = (spec: ClusterSpec): ProxyNeeds[] =>
  Object.values(spec.groups)
    .flatMap(plannedProxies)
    .map((proxy) => ({
      hosts: hostsOf(spec.hosts, proxy).map(({ name }) => name),
      certificate: proxy.settings?.certificate,
      pgbouncer: proxy.kind === 'pgbouncer' ? proxy.settings : undefined,
    }))
    .filter(({ certificate, pgbouncer }) => certificate !== undefined || pgbouncer !== undefined);

/** The needs that are new, so that the hosts have to be checked. An old fault must not prevent a repair. */
export function changedProxies(before: ClusterSpec | null, after: ClusterSpec): ProxyNeeds[] {
  const old = before === null ? [] : needsOf(before);
  const textOf = ({ certificate, pgbouncer }: ProxyNeeds): string =>
    JSON.stringify([certificate, pgbouncer?.settings, pgbouncer?.mode, pgbouncer?.cves]);
  return needsOf(after).map((needs) => ({
    ...needs,
    isKnown: needs.hosts.every((host) =>
      old.some(
        ({ hosts, pgbouncer }) =>
          hosts.includes(host) &&
          pgbouncer !== undefined &&
          (pgbouncer.mode === needs.pgbouncer?.mode || needs.pgbouncer?.mode === 'session'),
      ),
    ),
    hosts: needs.hosts.filter(
      (host) => !old.some((one) => one.hosts.includes(host) && textOf(one) === textOf(needs)),
    ),
  }));
}
