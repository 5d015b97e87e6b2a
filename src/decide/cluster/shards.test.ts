import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { loadManifest } from '../../manifest/load.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { compareSpecs } from './compare.ts';
import { datanodeNotes, withCoordinator, withDatanode, withoutNodes } from './shards.ts';

const EXAMPLE = readFileSync(new URL('../../../examples/sharded.yaml', import.meta.url), 'utf8');
const DATANODES = '[dn1, dn2, dn3]';

function specOf(text: string): ClusterSpec {
  const loaded = loadManifest(text, { file: 'the manifest', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]?.message);
  return loaded.spec;
}

test('a new datanode is modelled on the last one; adding it is idempotent and reversible', () => {
  const { text, name } = withDatanode(EXAMPLE, specOf(EXAMPLE), { host: 'pg2' });
  expect(specOf(text).groups['dn4']).toMatchObject({
    commit: 'quorum',
    members: {
      dn4a: { host: 'pg2', role: 'primary', port: null },
      dn4b: { host: 'pg1', role: 'replica' },
      dn4c: { host: 'pg3', role: 'logger' },
    },
  });
  expect(withDatanode(text, specOf(text), { name }).text).toBe(text);
  expect(withoutNodes(text, specOf(text), [name, 'gtm2'])).toEqual({
    text: EXAMPLE,
    others: ['gtm2'],
  });
});

test('datanodes can be written as a block list', () => {
  const text = EXAMPLE.replace(DATANODES, '\n        - dn1\n        - dn2\n        - dn3');
  const edited = withoutNodes(text, specOf(text), ['dn2']).text;
  expect(specOf(edited).groups['gtm']?.sharding?.datanodes).toEqual(['dn1', 'dn3']);
});

test('adding a coordinator keeps the default coordinators', () => {
  const text = EXAMPLE.replaceAll(/^ +(coordinators|co\d):.*\n/gm, '');
  const edited = withCoordinator(text, specOf(text), {}).text;
  expect(compareSpecs(specOf(text), specOf(edited), null)).toMatchObject([
    { op: '+', kind: 'coordinator', name: 'co4' },
  ]);
});

test('changes that would lose rows or definitions are refused', () => {
  const [all, two] = [specOf(EXAMPLE), specOf(EXAMPLE.replace(DATANODES, '[dn1, dn2]'))];
  expect(() => compareSpecs(all, two, null)).toThrow('cannot become an ordinary group');
  expect(() => compareSpecs(two, all, null)).toThrow('lacks the definitions');
  expect(() => compareSpecs(all, specOf(EXAMPLE.replaceAll('dn', 'new')), null)).toThrow(
    'no datanode would be left',
  );
});

test.each([
  ['co2: { host: pg2', 'dn1: { host: pg2', 'cannot be the name of a coordinator'],
  ['co2: { host: pg2', 'co2: { host: pg9', 'there is no host'],
  ['24077', '24072', 'already used'],
])('refuses the manifest if "%s" is replaced by "%s"', (from, to, message) => {
  expect(() => specOf(EXAMPLE.replace(from, to))).toThrow(message);
});

test.each([
  ['sharded', []],
  ['citus', [expect.stringContaining('as a superuser')]],
])('a change of datanodes says if it trusts the owners of tables: %s', (example, notes) => {
  const text = readFileSync(new URL(`../../../examples/${example}.yaml`, import.meta.url), 'utf8');
  const fewer = specOf(text);
  const more = specOf(withDatanode(text, fewer, {}).text);
  expect(datanodeNotes(fewer, more)).toEqual(notes);
  expect(datanodeNotes(more, fewer)).toEqual(notes);
  expect(datanodeNotes(more, more)).toEqual([]);
});
