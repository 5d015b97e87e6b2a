/** Reads the user's certificate for a router or a PgBouncer. No error shows any of the files' text. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import type { Certified } from '../../engine/node-certificate.ts';
import type { CertificateFiles } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { readOrRefuse } from '../../system/named-file.ts';
import { readPrivateFile } from '../../system/paths/private-file.ts';

const refusal = (file: string, why: string): PgorbitError =>
  new PgorbitError('usage', `${file} ${why}`, {
    hint: 'on every host, put a valid certificate and its key there, in PEM format and without a passphrase; RSA needs 2,048 bits, and a signature SHA-256 or better',
  });

async function read<T>(
  file: string,
  what: string,
  parse: (pem: string) => T,
): Promise<[string, T]> {
  const { text } = await readOrRefuse(file, (why) => refusal(file, why), readPrivateFile);
  try {
    return [text, parse(text)];
  } catch {
    throw refusal(file, `has no ${what}`);
  }
}

/**
 * Why OpenSSL refuses the pair at the security level of Debian's libpq and PgBouncer; null if it
 * does not. That level refuses short keys and weak signatures anywhere in the chain.
 */
export function flawOf({ cert, key }: Certified): string | null {
  try {
    createSecureContext({ cert, key, ciphers: 'DEFAULT:@SECLEVEL=2' });
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

/** @throws `usage`, and `unsafe` for a path that root does not follow */
export async function readOwnCertificate(
  files: CertificateFiles,
  now = Date.now(),
): Promise<Certified> {
  const [cert, certificate] = await read(
    files.cert,
    'certificate',
    (pem) => new X509Certificate(pem),
  );
  const [key, privateKey] = await read(files.key, 'unencrypted key', createPrivateKey);
  const [from, to] = [new Date(certificate.validFrom), new Date(certificate.validTo)];
  if (to.getTime() < now) throw refusal(files.cert, `has expired on ${to.toISOString()}`);
  if (from.getTime() > now) throw refusal(files.cert, `is not valid before ${from.toISOString()}`);
  if (!certificate.checkPrivateKey(privateKey))
    throw refusal(files.cert, `does not fit the key in ${files.key}`);
  const flaw = flawOf({ cert, key });
  if (flaw !== null) throw refusal(files.cert, `can't be used: ${flaw}`);
  return { cert, key };
}
