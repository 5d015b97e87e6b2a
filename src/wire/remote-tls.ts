/**
 * TLS for connections to the servers of a cluster. Connections within a machine are not encrypted:
 * nobody else can read them, and TLS reduces throughput.
 */
import { isIPv4 } from 'node:net';

/**
 * How a client verifies a server on another machine. With `ca`, the server's certificate must be
 * issued by one of these authorities (PEM) for the address that the client connects to. With
 * `rejectUnauthorized: false`, any certificate is accepted, because the user has installed
 * certificates whose roots pgorbit does not have. `cert` and `key` are a client certificate.
 */
export type RemoteTls = ({ ca: string } | { rejectUnauthorized: false }) & {
  cert?: string;
  key?: string;
};

/** The server name for which a router presents the cluster's certificate, even if it has another. */
export const CLUSTER_NAME = 'pgorbit.invalid';

/** Whether `host` is the directory of a Unix socket or a loopback address. */
export const isLocal = (host: string): boolean =>
  host.startsWith('/') ||
  host === 'localhost' ||
  host === '::1' ||
  (isIPv4(host) && host.startsWith('127.'));

/**
 * The options of tls.connect() for a connection to `host`, or undefined for an unencrypted
 * connection. The option `host` is the name that the certificate must contain.
 */
export const tlsTo = (
  host: string,
  remoteTls: RemoteTls | undefined,
): (RemoteTls & { host: string }) | undefined =>
  remoteTls === undefined || isLocal(host) ? undefined : { ...remoteTls, host };
