import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { asNewCluster, keepChoices } from '../decide/cluster/compare.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { connectionWarnings } from './connections.ts';
import { loadManifest } from './load.ts';

function specOf(routers: number, group: object = {}): ClusterSpec {
  const hosts = Object.fromEntries(
    Array.from({ length: routers }, (_, i) => [`h${i}`, `10.0.0.${i + 1}`]),
  );
  const main = {
    storage: 'local',
    router: true,
    members: { n1: { host: 'h0', role: 'primary' } },
    ...group,
  };
  const loaded = loadManifest(stringify({ cluster: 'shop', hosts, groups: { main } }), {
    file: 'shop.yaml',
    baseDir: '/',
  });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  return loaded.spec;
}
const outcomeOf = (spec: ClusterSpec): [limit: number, warnings: number] => [
  spec.groups['main']!.router!.connections,
  connectionWarnings(spec).length,
];
const fitted = asNewCluster(specOf(3));
const EXPLICIT = { router: { connections: 50 } };

test('a new cluster gets limits that fit, unless its manifest names one', () => {
  expect(outcomeOf(fitted)).toEqual([27, 0]);
  expect(outcomeOf(asNewCluster(specOf(1)))).toEqual([50, 0]);
  expect(outcomeOf(asNewCluster(specOf(3, EXPLICIT)))).toEqual([50, 1]);
});

test.each([
  ['of an earlier release', specOf(3), specOf(3), [50, 1]],
  ['with the same manifest', fitted, specOf(3), [27, 0]],
  ['with another host', fitted, specOf(4), [27, 1]],
  ['with fewer hosts', fitted, specOf(2), [27, 0]],
  ['with lower max_connections', fitted, specOf(3, { settings: { max_connections: 50 } }), [27, 1]],
  [
    'with higher max_connections',
    fitted,
    specOf(3, { settings: { max_connections: 300 } }),
    [50, 0],
  ],
  ['with a limit in the manifest', fitted, specOf(3, EXPLICIT), [50, 1]],
  ['with its first routers', specOf(3, { router: false }), specOf(3), [27, 0]],
])('the limit of a cluster %s', (_, before, wanted, outcome) => {
  const after = keepChoices(before, wanted, [], null);
  expect(outcomeOf(after)).toEqual(outcome);
  expect(keepChoices(before, after, [], null)).toEqual(after);
});
