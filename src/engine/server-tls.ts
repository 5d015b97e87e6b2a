/** How the servers of a group use TLS, by the settings that the manifest has for them. Pure. */
import { isOff } from './settings.ts';
import { isLocal, type RemoteTls } from '../wire/remote-tls.ts';

/**
 * `cluster`: with certificates of the cluster's own authority, which is the default. `own`: with
 * files that the user names in `settings`. `off`: `ssl` is off there.
 */
export type ServerTls = 'cluster' | 'own' | 'off';

export function serverTls(settings: Readonly<Record<string, string>>): ServerTls {
  if (isOff(settings['ssl'] ?? '')) return 'off';
  return settings['ssl_cert_file'] === undefined ? 'cluster' : 'own';
}

/** What clients demand of these servers. @param ca the cluster's authorities, PEM */
export function remoteTlsOf(kind: ServerTls, ca: string): RemoteTls | undefined {
  if (kind === 'off') return undefined;
  return kind === 'own' ? { rejectUnauthorized: false } : { ca };
}

/** Whether the libpq of this major version has the parameter `require_auth`. */
export const hasRequireAuth = (major: number): boolean => major >= 16;

/**
 * Whether a server at this address shows a certificate, and its replicas verify it. Without
 * `require_auth` that is necessary on loopback addresses, too: a replica would send its password to
 * any program that has taken the port of a stopped server.
 * @param major null if it is unknown
 */
export const needsCertificate = (address: string, major: number | null): boolean =>
  !isLocal(address) || major === null || !hasRequireAuth(major);
