/** Finds the root with which clients can verify a certificate of the user's. */
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { isAbsolute } from 'node:path';
import { getCACertificates } from 'node:tls';
import { keepAuthorities } from '../../decide/cluster/authorities.ts';
import { FORMER_FILE, isVerified, serverRoots } from '../../engine/server-tls.ts';
import type { HostCheck } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { readPrivateFile } from '../../system/paths/private-file.ts';
import { certificatesIn } from './ca.ts';

const parsed = (pem: string): X509Certificate[] =>
  certificatesIn(pem).map((one) => new X509Certificate(one));

const hasSigned = (issuer: X509Certificate, one: X509Certificate): boolean =>
  one.issuer === issuer.subject && one.verify(issuer.publicKey);
const isRoot = (one: X509Certificate): boolean => hasSigned(one, one);

let systemRoots: X509Certificate[] | undefined;

/** libpq accepts only a chain that ends in a certificate which has signed itself. */
function rootAmong(leaf: X509Certificate, known: X509Certificate[]): X509Certificate | undefined {
  if (isRoot(leaf)) return leaf;
  const issuers = known.filter(
    (one) => one.ca && one.validToDate > new Date() && hasSigned(one, leaf),
  );
  const others = known.filter((one) => !issuers.includes(one));
  return issuers.find(isRoot) ?? issuers.map((one) => rootAmong(one, others)).find(Boolean);
}

/**
 * @param address that of the host which presents it
 * @param caFile further authorities, beside those in the file itself and the system's
 * @returns PEM
 * @throws `setting-refused`
 */
export async function readRoot(file: string, address: string, caFile = ''): Promise<string> {
  const refusal = (why: string, remedy: string): PgorbitError =>
    new PgorbitError('setting-refused', `the certificate ${file} can't be verified: ${why}`, {
      hint: `${remedy}, or write \`verify_tls: false\` in the group`,
    });
  const read = (path: string): Promise<X509Certificate[]> =>
    readPrivateFile(path)
      .then(({ text }) => parsed(text))
      .catch(() => []);
  if (!isAbsolute(file)) throw refusal('its path is relative', 'name an absolute path');
  const [leaf, ...chain] = await read(file);
  if (leaf === undefined) throw refusal('it is unreadable', 'put it there in PEM format');
  if (leaf.validToDate < new Date()) throw refusal('it has expired', 'renew it');
  if ((isIP(address) === 0 ? leaf.checkHost(address) : leaf.checkIP(address)) === undefined)
    throw refusal(`it is not for ${address}`, "add the host's address to its subjectAltName");
  const known = [...chain, ...(isAbsolute(caFile) ? await read(caFile) : [])];
  const root =
    rootAmong(leaf, known) ??
    rootAmong(leaf, [
      ...known,
      ...(systemRoots ??= parsed(getCACertificates('system').join('\n'))),
    ]);
  if (root === undefined)
    throw refusal(
      "its root certificate is neither in that file, nor in ssl_ca_file, nor among the system's",
      'append the rest of the chain to the file',
    );
  return root.toString();
}

/** Adds roots. The former ones stay until they expire, because a server may not have reloaded yet. */
export const withRoots = (known: string, roots: readonly string[]): string =>
  [
    ...new Set([
      ...parsed(known)
        .filter((one) => one.validToDate > new Date())
        .map(String),
      ...roots,
    ]),
  ].join('');

/** The object identifiers of subjectKeyIdentifier and authorityKeyIdentifier, in DER. */
const KEY_IDENTIFIERS = ['0603551d0e', '0603551d23'].map((hex) => Buffer.from(hex, 'hex'));

/** An authority's certificate does not tell whether those that it has issued name its key. */
const namesItsKey = ({ subjectAltName, raw }: X509Certificate): boolean =>
  subjectAltName !== undefined && KEY_IDENTIFIERS.every((id) => raw.includes(id));

const subjectOf = ({ subject = '' }: X509Certificate): string =>
  subject.toLowerCase().replaceAll(/\s/g, '');

/**
 * Says why clients can't have all these roots at once. OpenSSL tries only the first root with the
 * issuer's name, unless key identifiers rule that one out (build_chain() in x509_vfy.c).
 */
export function clashIn(roots: string): string | undefined {
  const all = parsed(roots);
  const clashing = all.find((one) =>
    all.some(
      (other) =>
        subjectOf(one) === subjectOf(other) &&
        !one.raw.equals(other.raw) &&
        !(namesItsKey(one) && namesItsKey(other) && !one.publicKey.equals(other.publicKey)),
    ),
  );
  return (
    clashing &&
    `clients can't tell two root certificates with the subject "${clashing.subject?.replaceAll('\n', ', ') ?? ''}" apart (use one of them everywhere, or give each its own subject)`
  );
}

/**
 * Writes the roots that the checks of the hosts have found into `after`, so that a new certificate
 * is verified from the start. Servers that are not verified now have to be asked first.
 * @throws `setting-refused`
 */
export function trustFromStart(
  before: ClusterSpec | null,
  after: ClusterSpec,
  checks: readonly HostCheck[],
): void {
  const found = checks.flatMap(({ roots = [] }) => roots);
  const staying = Object.values(keepAuthorities(before ?? undefined, after).groups)
    .flatMap(({ authorities = {} }) => Object.entries(authorities))
    .flatMap(([file, roots]) => (file === FORMER_FILE ? [] : roots));
  const all = withRoots(
    staying.join(''),
    found.map(({ root }) => root),
  );
  for (const group of Object.values(after.groups)) {
    const [old, file] = [before?.groups[group.name], group.settings['ssl_cert_file']];
    const roots = withRoots(
      '',
      found.flatMap((one) => (one.group === group.name ? one.root : [])),
    );
    const clash = roots === '' ? undefined : clashIn(all);
    if (clash !== undefined)
      throw new PgorbitError(
        'setting-refused',
        `the certificate ${file} can't be verified: ${clash}`,
        {
          hint: '`verify_tls: false` in the group accepts any certificate',
        },
      );
    if (roots === '' || (old && (!isVerified(old) || old.settings['ssl_cert_file'] === file)))
      continue;
    const former = old === undefined ? '' : serverRoots(old);
    group.authorities = {
      [file!]: roots,
      ...(former !== '' && clashIn(`${roots}${former}`) === undefined && { [FORMER_FILE]: former }),
    };
  }
}
