/** A certificate of the user's, for PostgreSQL's servers. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { certifyServer, createAuthority } from '../../src/common/identity/ca.ts';
import { makeKey, publicKeyOf } from '../../src/common/identity/request.ts';
import { postgresAccount } from '../../src/system/account.ts';
import { writeDurably } from '../../src/system/durable.ts';

/** Writes one of a new authority. @returns the settings that name it, and the root */
export async function ownCertificate(
  folder: string,
  address: string,
  { name = 'own', withRoot = true } = {},
): Promise<{ settings: { ssl_cert_file: string; ssl_key_file: string }; root: string }> {
  const [authority, key] = [await createAuthority(crypto.randomUUID()), makeKey()];
  const cert = await certifyServer(authority, { host: 'db', address }, publicKeyOf(key));
  const [certFile, keyFile] = [join(folder, `${name}.crt`), join(folder, `${name}.key`)];
  await writeDurably(keyFile, key, { owner: (await postgresAccount()).user });
  await writeFile(certFile, `${cert.trim()}\n${withRoot ? authority.cert : ''}`, { mode: 0o644 });
  return {
    settings: { ssl_cert_file: certFile, ssl_key_file: keyFile },
    root: authority.cert.trim(),
  };
}

/** Writes one without key identifiers, as Debian's make-ssl-cert does. The key stays. @returns PEM */
export function selfSigned(
  { ssl_cert_file: file, ssl_key_file: key }: { ssl_cert_file: string; ssl_key_file: string },
  address: string,
): string {
  const extensions = [
    `subjectAltName=IP:${address}`,
    'subjectKeyIdentifier=none',
    'authorityKeyIdentifier=none',
  ];
  const request = ['req', '-x509', '-config', '/dev/null', '-subj', '/CN=db', '-key', key];
  const pem = execFileSync('openssl', [
    ...request,
    ...extensions.flatMap((one) => ['-addext', one]),
  ]);
  writeFileSync(file, pem);
  return pem.toString().trim();
}
