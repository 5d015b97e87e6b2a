/** A PostgreSQL server that pgorbit has not created, and how pgorbit's clients connect to it. */
import type { ConnectionOptions } from 'node:tls';
import { isIP } from 'node:net';
import type { SqlTarget } from '../sql.ts';

/** Plain JSON with secrets: the password, and the key of a client certificate. */
export interface ForeignServer {
  /** An address, or the folder of a Unix socket. */
  host: string;
  port: number;
  user: string;
  /** Empty if none was given. */
  password: string;
  /** A database that the account can connect to. */
  database: string;
  /** Null: connections are not encrypted. */
  tls: ForeignTls | null;
}

export interface ForeignTls {
  /** libpq's `sslmode`. */
  mode: 'require' | 'verify-ca' | 'verify-full';
  /** The authorities as PEM. Without them, a mode that verifies uses those of the system. */
  ca?: string;
  /** A client certificate and its key, as PEM. */
  cert?: string;
  key?: string;
}

/** The server's name in messages. */
export const shownServer = ({ host, port }: Pick<ForeignServer, 'host' | 'port'>): string =>
  isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`;

function tlsOptions(host: string, { mode, ...files }: ForeignTls): ConnectionOptions {
  return {
    ...files,
    host,
    ...(isIP(host) === 0 && { servername: host }),
    rejectUnauthorized: mode !== 'require',
    ...(mode === 'verify-ca' && { checkServerIdentity: () => undefined }),
  };
}

/**
 * The options for SqlSession and for ReplicationClient.connect(). The server's pg_hba.conf is not
 * pgorbit's, so every method of authentication with a password is accepted, as by libpq.
 */
export function foreignTarget({ tls, ...server }: ForeignServer): SqlTarget {
  return {
    ...server,
    anyMethod: true,
    ...(tls !== null && { tls: tlsOptions(server.host, tls) }),
  };
}
