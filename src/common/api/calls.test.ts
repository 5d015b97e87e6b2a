import { expect, it } from 'vitest';
import { PUBLIC_CALLS } from '../../contract/public-calls.ts';
import { isOlder, RELEASE } from '../../contract/release.ts';
import { checkRequest } from '../../agent/rpc/check-request.ts';
import { CALLS } from './calls.ts';
import { edit as editCall } from './calls/change.ts';
import { openApi } from './testing/openapi.ts';

// To update the file, run `npx vitest run --update src/common/api/calls.test.ts`.
it('schema/openapi.json is up to date', async () => {
  await expect(openApi()).toMatchFileSnapshot(
    new URL('../../../schema/openapi.json', import.meta.url).pathname,
  );
});

it('refuses an invalid request, and names the field that is wrong', () => {
  const edit = { kind: 'add', role: 'replica' } as const;
  const refused =
    (request: object): unknown =>
    () =>
      checkRequest(editCall.name, editCall.request, request);
  expect(refused(edit)).not.toThrow();
  expect(refused({ ...edit, port: 'x' })).toThrow('the request "POST /v1/edit" is wrong at port');
  expect(refused({ ...edit, path: 'here' })).toThrow('wrong at path');
  expect(refused({ ...edit, nmae: 'n4' })).toThrow('nmae');
  expect(refused({ kind: 'explode' })).toThrow('wrong at kind');
});

it('defines each call once, and none for a later release', () => {
  expect(new Set(CALLS.map(({ name }) => name)).size).toBe(CALLS.length);
  expect(Object.values(PUBLIC_CALLS).filter((since) => isOlder(RELEASE, since))).toEqual([]);
  expect(CALLS.map(({ name }) => name)).toEqual(expect.arrayContaining(Object.keys(PUBLIC_CALLS)));
});

it('lets only administrators make all calls but these', () => {
  const open = CALLS.filter(({ callers }) => callers.join() !== 'administrator');
  const everybody = 'guest site host own-host administrator';
  expect(Object.fromEntries(open.map(({ name, callers }) => [name, callers.join(' ')]))).toEqual({
    'GET /v1/ca': everybody,
    'POST /v1/join': everybody,
    'POST /v1/notice': everybody,
    'POST /v1/login': everybody,
    'GET /v1/ping': 'host own-host administrator',
    'POST /v1/images': 'host own-host',
    'POST /v1/images/look': 'host own-host',
    'POST /v1/announce': 'host own-host',
    'POST /v1/certificate': 'host own-host administrator',
    'POST /v1/backups/look': 'host own-host administrator',
    'POST /v1/operation/announce': 'host own-host administrator',
    'GET /v1/here': 'own-host administrator',
    'GET /v1/events': 'own-host administrator',
    'GET /v1/logs': 'own-host administrator',
    'GET /v1/router/log': 'own-host administrator',
    'POST /v1/detach': 'own-host administrator',
    'POST /v1/part': 'own-host administrator',
    'GET /v1/site': 'site administrator',
    'POST /v1/site/certificate': 'site administrator',
    'POST /v1/site/switchover': 'site administrator',
    'POST /v1/site/detach': 'site administrator',
  });
});
