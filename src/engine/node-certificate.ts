/**
 * The client certificate with which the nodes of Citus connect to each other. Citus connects as the
 * user whose statement it executes, and does not know this user's password.
 *
 * The certificate is self-signed, so agents reject it. Servers accept no other client certificate.
 * Every host derives it from the agents' password, so it changes whenever the passwords do.
 */
import { createHmac, createPrivateKey, createPublicKey, sign, X509Certificate } from 'node:crypto';
import type { Accounts } from '../model/spec.ts';

const hex = (text: string): Buffer => Buffer.from(text, 'hex');

/** Encodes an ASN.1 value of less than 256 bytes by the rules of DER. */
function der(tag: number, ...parts: (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.from([tag, ...(body.length < 0x80 ? [] : [0x81]), body.length, ...body]);
}

const [INTEGER, BITS, TEXT, UTC_TIME, LONG_TIME, SEQUENCE, SET] = [2, 3, 12, 23, 24, 48, 49];
/** The algorithm, and the beginning of a private key in PKCS #8 (RFC 8410). */
const ED25519 = hex('300506032b6570');
const BEFORE_SEED = hex('302e020100300506032b657004220420');
const COMMON_NAME = hex('0603550403');

/** Returns the certificate and its key as PEM. Ed25519 signatures are deterministic. */
export function nodeCertificate({ agent }: Pick<Accounts, 'agent'>): { cert: string; key: string } {
  const seed = createHmac('sha256', agent.password).update('node certificate').digest();
  const key = createPrivateKey({
    key: Buffer.concat([BEFORE_SEED, seed]),
    format: 'der',
    type: 'pkcs8',
  });
  const name = der(SEQUENCE, der(SET, der(SEQUENCE, COMMON_NAME, der(TEXT, 'pgorbit node'))));
  // This is TBSCertificate of RFC 5280, with the date that means "does not expire".
  const content = der(
    SEQUENCE,
    der(INTEGER, hex('01')),
    ED25519,
    name,
    der(SEQUENCE, der(UTC_TIME, '200101000000Z'), der(LONG_TIME, '99991231235959Z')),
    name,
    createPublicKey(key).export({ format: 'der', type: 'spki' }),
  );
  const signed = der(SEQUENCE, content, ED25519, der(BITS, hex('00'), sign(null, content, key)));
  return {
    cert: new X509Certificate(signed).toString(),
    key: key.export({ format: 'pem', type: 'pkcs8' }).toString(),
  };
}
