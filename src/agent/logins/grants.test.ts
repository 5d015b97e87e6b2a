import { expect, it } from 'vitest';
import { SESSION_MS, type ApiToken, type Grant } from '../../model/console.ts';
import {
  redeem,
  validGrants,
  withApiToken,
  withEnded,
  withGrant,
  withoutApiToken,
} from './grants.ts';

const grant = (kind: Grant['kind'], hash: string, login = 'a'): Grant => ({
  kind,
  hash,
  login,
  role: 'viewer',
  expires: 1_000,
});
const token = (created: number): ApiToken => ({
  hash: 'h',
  role: 'viewer',
  created,
  expires: created + 10,
});

it('exchanges a link for a new session, and a ticket for the rest of one', () => {
  const all = [grant('link', 'l'), grant('ticket', 't'), grant('session', 's')];
  const use = (grants: Grant[], shown: string) => redeem(grants, { shown, session: 'new' }, 5);
  expect(use(all, 'l').session).toEqual({ ...grant('session', 'new'), expires: 5 + SESSION_MS });
  expect(use(all, 't').session).toEqual(grant('session', 'new'));
  expect(() => use(use(all, 'l').grants, 'l')).toThrow('used already');
  expect(() => use(all, 's')).toThrow('used already');
});

it('drops what has expired, or has logged out on another host', () => {
  const all = [grant('session', 's'), grant('ticket', 't'), grant('session', 'u', 'b')];
  expect(validGrants(all, null, 1_000)).toEqual([]);
  expect(validGrants(all, withEnded(null, ['a'], 0), 999)).toEqual([all[2]]);
  expect(Object.keys(withEnded(withEnded(null, ['a'], 0), ['b'], SESSION_MS).ended)).toEqual(['b']);
});

it('keeps a limited number of grants, and drops tickets first', () => {
  const session = grant('session', 's');
  let [ofOne, ofMany] = [[session], [session]];
  for (let i = 0; i < 1_010; i += 1) {
    ofOne = withGrant(ofOne, grant('ticket', `${i}`));
    ofMany = withGrant(ofMany, grant('ticket', `${i}`, `${i}`));
  }
  expect([ofOne.length, ofMany.length]).toEqual([17, 1_000]);
  for (const kept of [ofOne, ofMany])
    expect([kept[0], kept.at(-1)?.hash]).toEqual([session, '1009']);
});

it('gives a name to one valid token, and keeps a limited number of them', () => {
  let document = withApiToken(null, 'constructor', token(0));
  expect(() => withApiToken(document, 'constructor', token(9))).toThrow('already');
  expect(withApiToken(document, 'constructor', token(10)).tokens).toEqual({
    constructor: token(10),
  });
  expect(withoutApiToken(document, 'constructor').tokens).toEqual({});
  expect(() => withoutApiToken(document, 'toString')).toThrow('there is no token');
  for (let i = 1; i < 100; i += 1) document = withApiToken(document, `t${i}`, token(0));
  expect(() => withApiToken(document, 'more', token(9))).toThrow('the limit');
  expect(Object.keys(withApiToken(document, 'more', token(10)).tokens)).toEqual(['more']);
});
