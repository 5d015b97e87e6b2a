import { expect, it } from 'vitest';
import { checkRequest, openApi } from './public-api.ts';

// To update the file, run `npx vitest run --update src/agent/api/public-api.test.ts`.
it('schema/openapi.json is up to date', async () => {
  await expect(openApi()).toMatchFileSnapshot(
    new URL('../../../schema/openapi.json', import.meta.url).pathname,
  );
});

it('refuses an invalid request, and names the field that is wrong', () => {
  const edit = { kind: 'add', role: 'replica' } as const;
  expect(checkRequest('POST /v1/edit', edit)).toBe(edit);
  const refused =
    (request: object): unknown =>
    () =>
      checkRequest('POST /v1/edit', request as typeof edit);
  expect(refused({ ...edit, port: 'x' })).toThrow('the request "POST /v1/edit" is wrong at port');
  expect(refused({ ...edit, path: 'here' })).toThrow('wrong at path');
  expect(refused({ ...edit, nmae: 'n4' })).toThrow('nmae');
  expect(refused({ kind: 'explode' })).toThrow('wrong at kind');
});
