/** How a member connects to the foreign server that its cluster is adopting. Pure. */
import { rootCertificates } from 'node:tls';
import type { SourceServer } from '../../model/adoption.ts';
import type { Endpoint } from '../../model/record.ts';
import type { SecretsDocument } from '../../model/spec.ts';

/** Undefined unless the endpoint is the source. A cluster that adopts has no other site. */
export const sourceAt = (
  { adoption }: SecretsDocument,
  { site, address, port }: Endpoint,
): SourceServer | undefined =>
  site === undefined || adoption === undefined
    ? undefined
    : { ...adoption.server, host: address, port };

/** The files for the source's TLS. The key is deleted when the adoption ends. */
export function sourceCredentials({ adoption }: SecretsDocument): Partial<CredentialFiles> {
  const tls = adoption?.server.tls;
  if (tls == null) return {};
  return {
    ...(tls.mode !== 'require' && { sourceAuthorities: tls.ca ?? rootCertificates.join('\n') }),
    ...(tls.cert !== undefined && { sourceIdentity: `${tls.cert}\n${tls.key}` }),
  };
}

/** The libpq parameters for TLS. */
export function sourceSslMode(
  { tls }: SourceServer,
  files: CredentialFiles,
): Record<string, string> {
  if (tls === null) return { sslmode: 'disable' };
  return {
    sslmode: tls.mode,
    ...(tls.mode !== 'require' && { sslrootcert: files.sourceAuthorities }),
    ...(tls.cert !== undefined && { sslcert: files.sourceIdentity, sslkey: files.sourceIdentity }),
  };
}

/** The paths of the credential files, or their contents. */
export interface CredentialFiles {
  /** Contains the replication password. */
  passfile: string;
  /** The certificate authorities that an upstream's certificate is checked against. */
  authorities: string;
  /** The same for an upstream on the other site. */
  siteAuthorities: string;
  certificate: string;
  key: string;
  /** The certificate with which Citus nodes authenticate to each other. */
  nodeCertificate: string;
  nodeKey: string;
  /** The authority of the routers' client certificates. */
  routerAuthority: string;
  /** For the source of an adoption: its authorities, and the client's certificate with its key. */
  sourceAuthorities: string;
  sourceIdentity: string;
  /** The server's port and addresses, which `pg_ctl start` has to use, too. */
  address: string;
}
