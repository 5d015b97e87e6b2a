import { createPrivateKey, X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { nodeCertificate } from './node-certificate.ts';

const derivedFrom = (password: string) => nodeCertificate({ agent: { user: 'agent', password } });

it("the node certificate is self-signed, and depends only on the agent's password", () => {
  const { cert, key } = derivedFrom('one');
  const parsed = new X509Certificate(cert);
  expect(derivedFrom('one')).toEqual({ cert, key });
  expect(parsed.checkPrivateKey(createPrivateKey(key))).toBe(true);
  expect(parsed.verify(parsed.publicKey)).toBe(true);
  expect(new X509Certificate(derivedFrom('two').cert).verify(parsed.publicKey)).toBe(false);
});
