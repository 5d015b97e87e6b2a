import { expect, test } from 'vitest';
import { compareSpecs } from '../decide/cluster/compare.ts';
import type { StatusDocument } from '../model/api.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { formatErrors } from './format.ts';
import { loadManifest } from './load.ts';

function spec(keys: string): ClusterSpec {
  const text = `cluster: c
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    members: { n1: primary }
    roles: { r: {} }
    databases: { shop: { read: [r], ${keys} } }
`;
  const loaded = loadManifest(text, { file: 'm', baseDir: '/' });
  if (!loaded.ok) throw new Error(formatErrors(loaded.errors, text));
  return loaded.spec;
}

test('`read_except` is a change of its database, which all agents have to know', () => {
  const compare = (release: string): unknown => {
    const status = { groups: [], agents: [{ host: 'h1', release }] } as unknown as StatusDocument;
    return compareSpecs(spec(''), spec('read_except: [hr.pay]'), status);
  };
  expect(compare('0.4.0')).toMatchObject([
    { kind: 'database', field: 'read_except', after: 'hr.pay' },
  ]);
  expect(() => compare('0.3.0')).toThrow('`read_except` needs agents');
});

test.each([
  ['read_except: pay', 'a list of tables'],
  ['read_except: ["a\\0"]', "a table's name"],
  ['read_except: [pay], write: [r]', 'has no effect on'],
])('%s is refused', (keys, words) => {
  expect(() => spec(keys)).toThrow(words);
});
