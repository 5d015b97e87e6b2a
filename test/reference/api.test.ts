/** docs/api.md has every public request, and its examples are requests that an agent accepts. */
import { expect, it } from 'vitest';
import { checkRequest } from '../../src/agent/rpc/check-request.ts';
import { CALLS } from '../../src/common/api/calls.ts';
import { PUBLIC_CALLS } from '../../src/contract/public-calls.ts';
import { clusterEdit, operateRequest } from '../../src/model/requests.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

const page = textOf('docs/api.md');
const rows = rowsOf(sectionsOf(page).get('Requests')!);

it('has every public request with its release, and no other', () => {
  const documented = rows.map(([request, since]) => [codeIn(request)[0], since]);
  expect(documented.sort()).toEqual(Object.entries(PUBLIC_CALLS).sort());
});

it.each([
  ['an edit', clusterEdit, /The `kind` of an edit is ([^.]*)\./],
  ['an operation', operateRequest, /`POST \/v1\/operate` \|.*\| Begins a ([^.]*)\./],
])('has every kind of %s, and no other', (_, union, sentence) => {
  const kinds = union.options.map(({ shape }) => shape.kind.value);
  expect(codeIn(sentence.exec(page)?.[1]).sort()).toEqual(kinds.sort());
});

it('shows only valid requests', () => {
  const shown = [...page.matchAll(/^call '?(\/[\w/]+)(?:\?(.*)'| --json '(.*)')?$/gm)];
  expect(shown).toHaveLength(page.match(/^call /gm)!.length);
  for (const [, path, query, body] of shown) {
    const name = `${body === undefined ? 'GET' : 'POST'} ${path}`;
    expect(PUBLIC_CALLS).toHaveProperty([name]);
    const { request } = CALLS.find((call) => call.name === name)!;
    const given: object =
      body === undefined ? Object.fromEntries(new URLSearchParams(query)) : JSON.parse(body);
    expect(() => checkRequest(name, request, given)).not.toThrow();
  }
});
