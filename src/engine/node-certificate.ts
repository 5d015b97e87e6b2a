/**
 * The client certificates with which pgorbit's programs log in as users whose passwords they do not
 * know: the nodes of Citus, which connect to each other as the user of a statement, and routers, for
 * sessions whose password has changed.
 *
 * The cluster's authority has not signed them, so agents reject them. Every host derives them from
 * the agents' password, so they change whenever the passwords do.
 */
import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  sign,
  X509Certificate,
  type KeyObject,
} from 'node:crypto';
import type { Accounts } from '../model/spec.ts';

/** A certificate and its key, as PEM. */
export interface Certified {
  cert: string;
  key: string;
}

const hex = (text: string): Buffer => Buffer.from(text, 'hex');

/** Encodes an ASN.1 value of less than 64 kB by the rules of DER. */
function der(tag: number, ...parts: (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const { length } = body;
  const size =
    length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length];
  return Buffer.from([tag, ...size, ...body]);
}

const [INTEGER, BITS, TEXT, UTC_TIME, LONG_TIME, SEQUENCE, SET] = [2, 3, 12, 23, 24, 48, 49];
/** The algorithm, and the beginning of a private key in PKCS #8 (RFC 8410). */
const ED25519 = hex('300506032b6570');
const BEFORE_SEED = hex('302e020100300506032b657004220420');
const COMMON_NAME = hex('0603550403');

const ROUTERS = 'pgorbit routers';

/**
 * The loopback address from which routers log in with a certificate. A rule in pg_hba.conf has only
 * one method, so these connections need an address that no other client has.
 */
export const ROUTER_SOURCE = '127.80.71.1';

export const nodeCertificate = (secrets: Pick<Accounts, 'agent'>): Certified =>
  certify(keyFor(secrets, 'node certificate'), 'pgorbit node', 'pgorbit node');

/** The authority whose certificates the servers accept from routers. */
export const routerAuthority = (secrets: Pick<Accounts, 'agent'>): Certified =>
  certify(keyFor(secrets, 'router authority'), ROUTERS, ROUTERS);

/** @param key that of routerAuthority() */
export const userCertificate = (key: string, user: string): Certified =>
  certify(createPrivateKey(key), ROUTERS, user);

/**
 * It gets PgBouncer past the rules that reject its host. Its name is longer than that of any role, so
 * it is no login without a password.
 */
export const pgBouncerCertificate = (secrets: Pick<Accounts, 'agent'>): Certified =>
  certify(
    keyFor(secrets, 'router authority'),
    ROUTERS,
    'pgorbit pgbouncer'.padEnd(64, '.'),
    keyFor(secrets, 'pgbouncer'),
  );

/** With it, routers ask each other for a connection to a member's Unix socket. */
export const relayKey = ({ agent }: Pick<Accounts, 'agent'>): string =>
  createHmac('sha256', agent.password).update('router relay').digest('base64url');

function keyFor({ agent }: Pick<Accounts, 'agent'>, purpose: string): KeyObject {
  const seed = createHmac('sha256', agent.password).update(purpose).digest();
  return createPrivateKey({
    key: Buffer.concat([BEFORE_SEED, seed]),
    format: 'der',
    type: 'pkcs8',
  });
}

const nameOf = (text: string): Buffer =>
  der(SEQUENCE, der(SET, der(SEQUENCE, COMMON_NAME, der(TEXT, text))));

/** Ed25519 signatures are deterministic. */
function certify(signer: KeyObject, issuer: string, subject: string, key = signer): Certified {
  // This is TBSCertificate of RFC 5280, with the date that means "does not expire".
  const content = der(
    SEQUENCE,
    der(INTEGER, hex(issuer === subject ? '01' : '02')),
    ED25519,
    nameOf(issuer),
    der(SEQUENCE, der(UTC_TIME, '200101000000Z'), der(LONG_TIME, '99991231235959Z')),
    nameOf(subject),
    createPublicKey(key).export({ format: 'der', type: 'spki' }),
  );
  const signed = der(SEQUENCE, content, ED25519, der(BITS, hex('00'), sign(null, content, signer)));
  return {
    cert: new X509Certificate(signed).toString(),
    key: key.export({ format: 'pem', type: 'pkcs8' }).toString(),
  };
}
