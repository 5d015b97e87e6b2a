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

type TlsGroup = Pick<GroupSpec, 'settings' | 'authorities'>;

/** The roots of the user's certificates in these groups, as PEM. */
export const ownAuthorities = (...groups: readonly TlsGroup[]): string =>
  [...new Set(groups.flatMap(({ authorities = {} }) => Object.values(authorities)))].join('');

/** The key in `authorities` for the roots of the servers' former file, until all have the new one. */
export const FORMER_FILE = '';

/** The roots of the servers' own certificate. That of a proxy says nothing about a server. */
export function serverRoots({ settings, authorities = {} }: TlsGroup): string {
  const roots = serverTls(settings) === 'own' ? authorities[settings['ssl_cert_file']!] : undefined;
  return roots === undefined ? '' : `${roots}${authorities[FORMER_FILE] ?? ''}`;
}

/**
 * Whether clients can verify the group's servers.
 * @param file the user's certificate, if they are to verify a proxy that has one
 */
export const isVerified = (group: TlsGroup, file = group.settings['ssl_cert_file']): boolean =>
  file === undefined || group.authorities?.[file] !== undefined;

/**
 * The TLS options for a client of these groups, of which the weakest decides.
 * @param ca the cluster's CA certificates as PEM
 */
export function remoteTlsOf(
  of: TlsGroup | readonly TlsGroup[] | undefined,
  ca: string,
): RemoteTls | undefined {
  const groups = [of ?? []].flat();
  if (groups.some(({ settings }) => serverTls(settings) === 'off')) return undefined;
  return groups.every((group) => isVerified(group))
    ? { ca: `${ca}${[...new Set(groups.map(serverRoots))].join('')}` }
    : { rejectUnauthorized: false };
}

/**
 * The TLS options for a client of the group's servers on the other site.
 * @param ca the CA certificates of both clusters
 * @param roots serverRoots() there; undefined if that site does not verify its servers
 */
export function siteTlsOf(
  { settings, skipsVerification }: Pick<GroupSpec, 'settings' | 'skipsVerification'>,
  ca: string,
  roots: string | undefined,
): RemoteTls | undefined {
  const kind = serverTls(settings);
  if (kind === 'off') return undefined;
  const verifies =
    roots === '' || (!skipsVerification && (roots !== undefined || kind === 'cluster'));
  return verifies ? { ca: `${ca}${roots ?? ''}` } : { rejectUnauthorized: false };
}

/** The group, and for a gtm its coordinators, which pgorbit's own clients also use. */
export const withCoordinators = (group: GroupSpec): TlsGroup[] => {
  const file = group.sharding && group.router?.certificate?.cert;
  return file === undefined ? [group] : [group, { ...group, settings: { ssl_cert_file: file } }];
};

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
