import { expect, it } from 'vitest';
import type { ClusterSpec } from '../model/spec.ts';
import { diffSpecs } from './diff.ts';
import { addHost } from './edit.ts';
import { formatErrors } from './format.ts';
import { loadManifest } from './load.ts';

const manifest = (more: string): string =>
  `cluster: shop\nhosts:\n  h1: { address: 127.0.0.1${more} }\ngroups: { main: { storage: local, members: { n1: primary } } }\n`;

function load(text: string): ClusterSpec {
  const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(formatErrors(loaded.errors, text));
  return loaded.spec;
}

it.each(['eu-central-1a', 'rack_7.b', '1'])('reads the zone %s', (zone) => {
  expect(load(manifest(`, zone: ${zone}`)).hosts['h1']!.zone).toBe(zone);
});

it.each(['East', '"a b"', '[a]', '1.5'])('refuses the zone %s', (zone) => {
  expect(() => load(manifest(`, zone: ${zone}`))).toThrow('such as `eu-central-1a`');
});

it('names a zone without a restart', () => {
  expect(diffSpecs(load(manifest('')), load(manifest(', zone: a')))).toMatchObject([
    { field: 'zone', before: null, after: 'a', needs: 'nothing', refused: null },
  ]);
});

it('adds a host with its zone', () => {
  const text = addHost(manifest(''), { name: 'h2', address: '10.0.0.2', port: null, zone: '2' });
  expect(load(text).hosts['h2']).toMatchObject({ address: '10.0.0.2', zone: '2' });
});
