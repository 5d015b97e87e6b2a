import { describe, expect, it } from 'vitest';
import {
  formatVerifier,
  makeVerifier,
  parseVerifier,
  ScramClient,
  ScramServer,
  type ScramVerifier,
  verifiersOf,
} from './scram.ts';

/** Runs one SCRAM exchange. Returns true if each side accepts the other's proof. */
function exchange(client: ScramClient, server: ScramServer): boolean {
  const final = server.finish(client.final(server.challenge(client.first())));
  if (final === null) return false;
  client.verify(final);
  return true;
}

describe('SCRAM-SHA-256', () => {
  it.each([
    ['I\u00adX', 'IX', true],
    ['\u2168', 'IX', true],
    ['a\u00a0b', 'a b', true],
    // SASLprep refuses the control character, so the password is used as it is.
    ['\u2168\u0007', 'IX\u0007', false],
  ])('takes %j for %j: %s', (typed, stored, isSame) => {
    expect(exchange(new ScramClient(typed), new ScramServer(makeVerifier(stored)))).toBe(isSame);
  });

  it('computes the proof and signature of RFC 7677, section 3', () => {
    // Only the server can be checked against the example, since our client sends no user name.
    const salt = Buffer.from('W22ZaJ0SNY7soEsUEjb6gQ==', 'base64');
    const server = new ScramServer(makeVerifier('pencil', salt), '%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0');
    expect(server.challenge('n,,n=user,r=rOprNGfwEbeRWgbNEkqO')).toBe(
      'r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096',
    );
    expect(
      server.finish(
        'c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=',
      ),
    ).toBe('v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
  });

  it('accepts only the correct password', () => {
    const verifier = parseVerifier(formatVerifier(makeVerifier('pässwörd')));
    expect(exchange(new ScramClient('pässwörd'), new ScramServer(verifier))).toBe(true);
    expect(exchange(new ScramClient('wrong'), new ScramServer(verifier))).toBe(false);
  });

  it('does not reveal whether a user exists', () => {
    const users = verifiersOf(new Map([['ann', makeVerifier('secret')]]));
    const serverFor = (user: string): ScramServer =>
      new ScramServer(users.get(user) as ScramVerifier);
    const saltOf = (user: string): string | undefined =>
      /s=([^,]*),i=4096$/.exec(serverFor(user).challenge(new ScramClient('').first()))?.[1];
    expect(saltOf('bob')).toBe(saltOf('bob'));
    expect(saltOf('bob')).toHaveLength(24);
    expect(saltOf('bob')).not.toBe(saltOf('eve'));
    expect(exchange(new ScramClient('secret'), serverFor('bob'))).toBe(false);
  });

  it('refuses a wrong signature or nonce from the server', () => {
    const client = new ScramClient('secret');
    const server = new ScramServer(makeVerifier('other'));
    client.final(server.challenge(client.first()));
    expect(() => client.verify('v=AAAA')).toThrow(/could not prove/);
    expect(() => new ScramClient('x').final('r=elsewhere,s=AAAA,i=4096')).toThrow(
      /invalid SCRAM challenge/,
    );
  });

  it('refuses a challenge with too many iterations', () => {
    expect(() => new ScramClient('x', 'n').final('r=nonce,s=AAAA,i=2000000000')).toThrow(
      /invalid SCRAM challenge/,
    );
  });

  it('refuses a changed channel binding or nonce', () => {
    const server = new ScramServer(makeVerifier('secret'));
    const client = new ScramClient('secret');
    const final = client.final(server.challenge(client.first()));
    expect(server.finish(final.replace('c=biws', 'c=eSws'))).toBeNull();
    expect(server.finish(final.replace(/r=./, 'r=!'))).toBeNull();
    expect(() => server.challenge('p=tls-unique,,n=,r=abc')).toThrow(/invalid SCRAM message/);
  });

  it('refuses a malformed verifier', () => {
    expect(() => parseVerifier('md5abc')).toThrow(/not of the form/);
  });
});
