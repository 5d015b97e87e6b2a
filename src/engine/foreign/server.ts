/** A PostgreSQL server that pgorbit has not created, and how pgorbit's clients connect to it. */
import type { ConnectionOptions } from 'node:tls';
import { isIP } from 'node:net';
import type { SourceServer, SourceTls } from '../../model/adoption.ts';
import type { SqlTarget } from '../sql.ts';
import { hostPort } from '../../system/host-port.ts';

/** The server's name in messages. */
export const shownServer = ({ host, port }: Pick<SourceServer, 'host' | 'port'>): string =>
  hostPort(host, port);

function tlsOptions(host: string, { mode, ...files }: SourceTls): ConnectionOptions {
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
export function foreignTarget({ tls, ...server }: SourceServer): SqlTarget {
  return {
    ...server,
    anyMethod: true,
    isForeign: true,
    ...(tls !== null && { tls: tlsOptions(server.host, tls) }),
  };
}
