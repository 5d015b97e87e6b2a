import { expect, test } from 'vitest';
import { formerClients, haveLoggedIn, type FormerClients } from './former-clients.ts';

const client = (ptr: string, more = {}) => ({
  type: 'C',
  user: 'app',
  database: 'shop',
  ptr,
  connect_time: 'noon',
  ...more,
});
const next = (before: FormerClients, isLocked: boolean, ...sockets: ReturnType<typeof client>[]) =>
  formerClients(before, [{ name: 'app', isLocked }], sockets);
const NONE = new Map();

test('a reused name is not free before PgBouncer has locked it, even without clients', () => {
  const locking = next(NONE, false);
  expect([...locking]).toEqual([['app', null]]);
  expect(next(locking, true).size).toBe(0);
});

test('only the clients from before the lock keep it', () => {
  const locked = next(NONE, true, client('a'));
  expect([...next(locked, true, client('a'), client('b'))]).toEqual([['app', ['a noon']]]);
  expect(next(locked, true, client('b'), client('a', { connect_time: 'later' })).size).toBe(0);
});

test.for([{ type: 'S' }, { user: 'other' }, { database: 'pgbouncer' }])(
  '%o keeps no lock',
  (more) => {
    expect(next(NONE, true, client('a', more)).size).toBe(0);
  },
);

test('a client counts as logged in only once its login has ended', () => {
  const loggingIn = client('a', { state: 'cl_login' });
  const former = next(NONE, true, loggingIn);
  expect(haveLoggedIn(former, [loggingIn, client('b', { state: 'cl_active' })])).toBe(false);
  expect(haveLoggedIn(former, [client('a', { state: 'cl_active' })])).toBe(true);
});
