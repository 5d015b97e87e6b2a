/**
 * The cluster's own certificate authority. Every agent and the CLI has a certificate that this
 * authority signed. The name in the certificate decides which calls its holder may make
 * (rpc/rights.ts).
 *
 * Keys are EC P-256, signatures ECDSA with SHA-256. The package that encodes certificates is
 * imported only when a certificate is issued, to save memory in agents that never issue one.
 */
import { createHash, randomBytes, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { PgorbitError } from '../../system/errors.ts';
import { LastResult } from '../../system/same.ts';
import { sign, type AltName, type Draft } from './signer.ts';
import { makeKey, publicKeyOf } from './request.ts';

/**
 * The TLS credentials of an agent or of the CLI, all PEM: the trusted authority certificates (more
 * than one while the authority is being replaced), the holder's certificate and its private key.
 */
export interface Identity {
  ca: string;
  cert: string;
  key: string;
}

/**
 * The authority with its private key. Anybody who has `key` can admit hosts to the cluster. The key
 * is stored in the cluster state and, with mode 0600, on the machine where the cluster was created.
 */
export interface Authority {
  clusterId: string;
  cert: string;
  key: string;
  /** The time from which the lifetime of its certificates counts. The default is Date.now(). */
  now?: number;
}

/** The common name of the CLI's certificate. No host may have this name. */
export const ADMIN = 'admin';
const SITE_PREFIX = 'site:';
const SERVER_PREFIX = 'server:';
/** The organizational unit (OU) in the certificate of a control host. */
const CONTROL_UNIT = 'control';
/** In an administrator's certificate, the OU has this prefix and the name of the login. */
const LOGIN_UNIT = 'login:';

const AUTHORITY_YEARS = 10;
const LEAF_YEARS = 1;
/**
 * Every certificate is valid from this time on. If the beginning depended on the signer's clock, a
 * fast one would lock out all hosts whose clocks are right.
 */
const BEGINNING = new Date(0);
const URN_PREFIX = 'urn:pgorbit:cluster:';
const NAME_PREFIX = 'pgorbit cluster ';

/**
 * Creates the authority of the cluster `clusterId`, valid for ten years.
 * @param replaces the authority in force. The new one gets another name, because OpenSSL looks up the
 * issuer of a certificate by name. It gets the same beginning, because a command may take an
 * authority that begins earlier for the outdated one.
 */
export async function createAuthority(
  clusterId: string,
  replaces?: Pick<Authority, 'cert' | 'now'>,
): Promise<Authority> {
  const key = makeKey();
  const cert = await sign({
    name: `${NAME_PREFIX}${clusterId}${replaces ? ` ${randomBytes(4).toString('hex')}` : ''}`,
    names: [],
    use: 'authority',
    issuer: { key },
    ...validFor(AUTHORITY_YEARS, replaces?.now),
    ...(replaces && { notBefore: new Date(new X509Certificate(replaces.cert).validFrom) }),
  });
  // Format the certificate exactly as trusted() does. Coordinators restart if this text changes.
  return { clusterId, cert: `${cert}\n`, key };
}

/**
 * The same authority with a new certificate, for its own cluster or for one that takes its place. It
 * has the same name and key, so that PostgreSQL's clients verify its servers with the file that they
 * have. Its certificates name the cluster, by which the agents of two refuse each other
 * (isOfSameCluster()).
 */
export async function inheritAuthority(
  { cert, key }: Authority,
  clusterId: string,
): Promise<Authority> {
  const own = await sign({
    name: commonName(cert),
    names: [{ type: 'url', value: `${URN_PREFIX}${clusterId}` }],
    use: 'authority',
    issuer: { key },
    ...validFor(AUTHORITY_YEARS),
  });
  return { clusterId, cert: `${own}\n`, key };
}

const clusterAmong = (altNames = ''): string | undefined =>
  altNames
    .split(', ')
    .find((name) => name.startsWith(`URI:${URN_PREFIX}`))
    ?.split(URN_PREFIX)[1];

const lastCluster = new LastResult<string | undefined>();
const clusterOn = (cert: string): string | undefined =>
  lastCluster.of([cert], () => clusterAmong(new X509Certificate(cert).subjectAltName));

/** Whether the same cluster has issued the certificates at both ends of a connection. */
export const isOfSameCluster = (
  own: Pick<Identity, 'cert'>,
  peer: PeerCertificate | null,
): boolean => clusterOn(own.cert) === clusterAmong(peer?.subjectaltname);

export interface CertifiedHost {
  host: string;
  address: string;
  /** Whether the host is a control host: isControlHost() reads this from the certificate. */
  control: boolean;
}

/**
 * Issues the certificate of a host's agent, for use as a TLS server and as a client, valid for a
 * year. CN and DNS name are the host's name. The other names are the host's address, 127.0.0.1 and
 * a URI with the cluster's id.
 * @throws PgorbitError `manifest-invalid` for a host named `admin`, the name of the CLI's
 * certificate
 */
export async function issueHost(authority: Authority, of: CertifiedHost): Promise<Identity> {
  const key = makeKey();
  return { ca: authority.cert, cert: await certifyHost(authority, of, publicKeyOf(key)), key };
}

/** Like issueHost(), for an existing key pair: returns only the certificate, as PEM. */
export async function certifyHost(
  authority: Authority,
  of: CertifiedHost,
  publicKey: string,
): Promise<string> {
  if (of.host === ADMIN) {
    throw new PgorbitError(
      'manifest-invalid',
      `No host can be called "${ADMIN}": that is the name of the CLI's certificate.`,
      {
        hint: 'Give the host another name in the manifest.',
      },
    );
  }
  const names: AltName[] = [
    { type: 'dns', value: of.host },
    { type: 'ip', value: '127.0.0.1' },
  ];
  if (isIP(of.address) === 0) {
    if (of.address !== of.host) names.push({ type: 'dns', value: of.address });
  } else if (of.address !== '127.0.0.1') {
    names.push({ type: 'ip', value: of.address });
  }
  return certify(
    authority,
    of.host,
    names,
    ['serverAuth', 'clientAuth'],
    publicKey,
    of.control ? CONTROL_UNIT : undefined,
  );
}

/**
 * Whether a certificate of the cluster's authority belongs to a control host. Agents accept
 * decisions, and the messages of the consensus, only from control hosts.
 */
export function isControlHost(
  certificate: string | Partial<Pick<PeerCertificate, 'subject'>> | null,
): boolean {
  if (typeof certificate !== 'string') return certificate?.subject?.OU === CONTROL_UNIT;
  const { subject } = new X509Certificate(certificate);
  return subject.split('\n').includes(`OU=${CONTROL_UNIT}`);
}

/**
 * Issues the CLI's certificate (`CN=admin`). It is valid for TLS clients only, so that its holder
 * can't pose as an agent.
 */
export async function issueAdmin(authority: Authority): Promise<Identity> {
  const key = makeKey();
  return { ca: authority.cert, cert: await certifyAdmin(authority, publicKeyOf(key)), key };
}

/** Like issueAdmin(), for an existing key pair: returns only the certificate, as PEM. */
export const certifyAdmin = (
  authority: Authority,
  publicKey: string,
  login?: string,
): Promise<string> =>
  certify(
    authority,
    ADMIN,
    [],
    ['clientAuth'],
    publicKey,
    login && LOGIN_UNIT + Buffer.from(login).toString('base64url'),
  );

export const loginOn = ({ subject: { OU } }: PeerCertificate): string | null =>
  typeof OU === 'string' && OU.startsWith(LOGIN_UNIT)
    ? Buffer.from(OU.slice(LOGIN_UNIT.length), 'base64url').toString()
    : null;

/**
 * Issues the certificate with which the other site's agents call this site. It is valid for TLS
 * clients only, and no host can have its name. It allows the calls that name `SITES`.
 */
export const certifySite = (
  authority: Authority,
  cluster: string,
  publicKey: string,
): Promise<string> => certify(authority, `${SITE_PREFIX}${cluster}`, [], ['clientAuth'], publicKey);

/**
 * Issues the certificate of a host's PostgreSQL servers and loggers. It names only the host's
 * address and is valid for TLS servers only, so that agents do not accept it from a caller.
 */
export async function certifyServer(
  authority: Authority,
  { host, address }: { host: string; address: string },
  publicKey: string,
): Promise<string> {
  // libpq before version 15 looks for an IP address among the DNS names.
  const names: AltName[] = [{ type: 'dns', value: address }];
  if (isIP(address) !== 0) names.push({ type: 'ip', value: address });
  if (isLocalhost(address)) names.push({ type: 'dns', value: 'localhost' });
  return certify(authority, serverNameOf(host), names, ['serverAuth'], publicKey);
}

/** Whether clients also reach this address by the name `localhost`. */
export const isLocalhost = (address: string): boolean =>
  address === '127.0.0.1' || address === '::1';

/**
 * The common name in the certificate of a host's PostgreSQL servers. No host can have this name.
 */
export const serverNameOf = (host: string): string => `${SERVER_PREFIX}${host}`;
/** The host to which a name made by serverNameOf() belongs; null for any other name. */
export const hostOfServers = (name: string): string | null =>
  name.startsWith(SERVER_PREFIX) ? name.slice(SERVER_PREFIX.length) : null;

/**
 * Like checkServerIdentity() of node:tls, for the certificate of an agent. It also compares the
 * common name, because the certificate of the host's PostgreSQL servers names the same address.
 */
export function checkAgent(
  host: string,
  certificate: PeerCertificate,
  own: Pick<Identity, 'cert'>,
): Error | undefined {
  if (!isOfSameCluster(own, certificate))
    return new Error('the certificate is that of another cluster');
  const error = checkServerIdentity(host, certificate);
  if (error !== undefined || certificate.subject.CN === host) return error;
  return new Error(`the certificate is not that of the agent of ${host}`);
}

export const isSite = (caller: string): boolean => caller.startsWith(SITE_PREFIX);
/** The cluster to which a site's certificate was issued. */
export const siteNamed = (caller: string): string => caller.slice(SITE_PREFIX.length);

/** The SHA-256 hash of the first certificate in `cert`, in base64url. */
export const fingerprintOf = (cert: string): string =>
  createHash('sha256').update(new X509Certificate(cert).raw).digest('base64url');

/** Splits a PEM text into its certificates. */
export const certificatesIn = (pem: string): string[] =>
  pem.match(/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----\n?/g) ?? [];

/** The trusted authority that has signed the identity's certificate, as PEM. */
export function issuerOf({ ca, cert }: Pick<Identity, 'ca' | 'cert'>): string | undefined {
  const certificate = new X509Certificate(cert);
  return certificatesIn(ca).find((one) => {
    const issuer = new X509Certificate(one);
    return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
  });
}

/** Restores an Authority from its certificate and key, both PEM. */
export const authorityFrom = (cert: string, key: string): Authority => ({
  clusterId: clusterOfAuthority(cert),
  cert,
  key,
});

/** The cluster's id is part of the certificate's name, unless the authority is inherited. */
export function clusterOfAuthority(cert: string): string {
  const name = commonName(cert);
  if (!name.startsWith(NAME_PREFIX))
    throw new PgorbitError(
      'other-cluster',
      `The certificate of "${name}" is not one of a pgorbit cluster.`,
    );
  return clusterOn(cert) ?? name.slice(NAME_PREFIX.length).split(' ')[0]!;
}

/** The common name of a PEM certificate, or "". */
export function commonName(cert: string): string {
  const line = new X509Certificate(cert).subject.split('\n').find((part) => part.startsWith('CN='));
  return line?.slice(3) ?? '';
}

function certify(
  issuer: Authority,
  name: string,
  own: AltName[],
  use: Draft['use'],
  publicKey: string,
  unit?: string,
): Promise<string> {
  const names: AltName[] = [...own, { type: 'url', value: `${URN_PREFIX}${issuer.clusterId}` }];
  return sign({ name, unit, names, use, issuer, publicKey, ...validFor(LEAF_YEARS, issuer.now) });
}

function validFor(years: number, now = Date.now()): Pick<Draft, 'notBefore' | 'notAfter'> {
  const notAfter = new Date(now);
  notAfter.setUTCFullYear(notAfter.getUTCFullYear() + years);
  return { notBefore: BEGINNING, notAfter };
}
