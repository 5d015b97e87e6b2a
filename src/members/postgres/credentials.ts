/**
 * Writes the credentials of a member's server: its replication password, its certificate and key,
 * and the authorities that it trusts. The files are in the member's home folder, which belongs to
 * the agent's user. They are not in the data directory, because clones and backups would copy them.
 */
import { renderConfig } from '../../engine/config.ts';
import { nodeCertificate, routerAuthority } from '../../engine/node-certificate.ts';
import { trustsRouters } from '../../engine/server-tls.ts';
import { ownAccounts } from '../../model/adoption.ts';
import { type CredentialFiles, sourceCredentials } from './source.ts';
import type { Orders } from '../orders.ts';
import type { Basics } from '../base.ts';

/** Whether the server needs the authority of the routers' certificates. */
export const knowsRouters = ({ spec, routed }: Orders): boolean =>
  trustsRouters(spec) || routed?.byCertificate === true;

/** The contents of the credential files. Files that are not needed are omitted. */
export function ownCredentials({ environment, orders }: Basics): Partial<CredentialFiles> {
  const { user, password } = environment.secrets.replication;
  const escape = (text: string): string => text.replaceAll(/[\\:]/g, '\\$&');
  const node = orders.spec.usesCitus && nodeCertificate(environment.secrets);
  const site = orders.tls?.site;
  return {
    ...(node && { nodeKey: node.key, nodeCertificate: node.cert }),
    ...(knowsRouters(orders) && {
      routerAuthority: routerAuthority(ownAccounts(environment.secrets)).cert,
    }),
    ...sourceCredentials(environment.secrets),
    // libpq's format ("The Password File"). The entry applies to every server.
    passfile: `*:*:*:${escape(user)}:${escape(password)}\n`,
    ...(orders.tls === undefined ? {} : { authorities: orders.tls.ca }),
    ...(site && 'ca' in site && { siteAuthorities: site.ca }),
    ...(orders.tls?.server == null
      ? {}
      : { key: orders.tls.server.key, certificate: orders.tls.server.cert }),
  };
}

/**
 * Stores what pgorbit passes to the server on its command line, for a start by hand. Call it only
 * before a start, because a running server would report a new value as waiting for a restart.
 */
export async function writeAddress(
  { environment, orders, place }: Basics,
  listen: readonly string[],
): Promise<void> {
  const { machine, account } = environment;
  const own = {
    port: String(orders.record.port),
    listen_addresses: listen.join(','),
    unix_socket_directories: await machine.reach(place.socketDir, account.user),
  };
  const address = renderConfig({ own, user: {} });
  await machine.writeCredentials(place.homeDir, { address }, account.user);
}
