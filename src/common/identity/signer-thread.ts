/** The worker thread of signer.ts. An error terminates it, and arrives there as an event. */
import { createPrivateKey, createPublicKey, subtle } from 'node:crypto';
import { parentPort } from 'node:worker_threads';
// @peculiar/x509 needs this, and must be loaded after it.
import 'reflect-metadata';
import * as x509 from '@peculiar/x509';
import type { Draft } from './signer.ts';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };

function extensionsOf({ use, names }: Draft): x509.Extension[] {
  const { keyCertSign, cRLSign, digitalSignature } = x509.KeyUsageFlags;
  if (use === 'authority')
    return [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ];
  const named = new x509.SubjectAlternativeNameExtension(names);
  if (use === 'any') return [new x509.BasicConstraintsExtension(true, undefined, true), named];
  return [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(use.map((one) => x509.ExtendedKeyUsage[one])),
    named,
  ];
}

parentPort!.on('message', async (draft: Draft) => {
  const { name, unit, issuer, publicKey = issuer.key, notBefore, notAfter } = draft;
  const subject = new x509.Name([{ CN: [name] }, ...(unit === undefined ? [] : [{ OU: [unit] }])]);
  const key = createPrivateKey(issuer.key).export({ format: 'der', type: 'pkcs8' });
  const spki = createPublicKey(publicKey).export({ format: 'der', type: 'spki' });
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer.cert === undefined ? subject : new x509.X509Certificate(issuer.cert).subjectName,
    notBefore,
    notAfter,
    // The import refuses a key of another kind.
    publicKey: await subtle.importKey('spki', spki, ALGORITHM, true, ['verify']),
    signingKey: await subtle.importKey('pkcs8', key, ALGORITHM, false, ['sign']),
    signingAlgorithm: ALGORITHM,
    extensions: extensionsOf(draft),
  });
  parentPort!.postMessage(certificate.toString('pem'), []);
});
