/** Pure functions that derive from a group's settings how its servers use TLS. */
import { isOff } from './settings.ts';
import type { GroupSpec } from '../model/spec.ts';
import { isLocal, type RemoteTls } from '../wire/remote-tls.ts';

/**
 * `cluster` (the default): servers use certificates from the cluster's authority. `own`: they use
 * the files that the user names in `settings`. `off`: the user has turned `ssl` off.
 */
export type ServerTls = 'cluster' | 'own' | 'off';

export function serverTls(settings: Readonly<Record<string, string>>): ServerTls {
  if (isOff(settings['ssl'] ?? '')) return 'off';
  return settings['ssl_cert_file'] === undefined ? 'cluster' : 'own';
}

/** How pgorbit's own clients reach the group. Those of a gtm also use its coordinators. */
export const groupTls = ({ settings, sharding, router }: GroupSpec): ServerTls =>
  sharding !== undefined && router?.certificate !== undefined ? 'own' : serverTls(settings);

/** The TLS options for clients of such servers. @param ca the cluster's CA certificates as PEM */
export function remoteTlsOf(kind: ServerTls, ca: string): RemoteTls | undefined {
  if (kind === 'off') return undefined;
  return kind === 'own' ? { rejectUnauthorized: false } : { ca };
}

/**
 * Whether the servers accept the certificates of routers (node-certificate.ts). A server has only
 * one file of authorities for clients, which the user may need.
 */
export const trustsRouters = ({
  router,
  sharding,
  settings,
}: Pick<GroupSpec, 'router' | 'sharding' | 'settings'>): boolean =>
  router != null &&
  sharding === undefined &&
  serverTls(settings) !== 'off' &&
  settings['ssl_ca_file'] === undefined;

/** Whether a rule is for TLS, which then has to work on loopback addresses, too. */
export const hasTlsRule = ({ hba = [] }: { hba?: readonly string[] }): boolean =>
  hba.some((rule) => /^\s*"?hostssl\b/.test(rule));

/** Whether the libpq of this major version has the parameter `require_auth`. */
export const hasRequireAuth = (major: number): boolean => major >= 16;

/**
 * Whether a server at this address needs a certificate for its replicas to verify. Without
 * `require_auth` that is necessary on loopback addresses, too: a replica would send its password to
 * any program that has taken the port of a stopped server.
 * @param major null if it is unknown
 */
export const needsCertificate = (address: string, major: number | null): boolean =>
  !isLocal(address) || major === null || !hasRequireAuth(major);
