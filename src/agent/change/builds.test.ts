import { expect, it } from 'vitest';
import { quorumManifest } from '../../../test/support/manifest.ts';
import { parseManifest } from '../../control/change/manifest.ts';
import type { Needs } from '../../model/build.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { movesOf, needsAfter } from './builds.ts';

const specOf = (options: Parameters<typeof quorumManifest>[0]): ClusterSpec =>
  parseManifest({ text: quorumManifest(options), shown: 'it', source: null, baseDir: '/' }).spec;

it('checks the hosts of new members with data, and all of them for another build', () => {
  const whole = specOf({});
  const alone = structuredClone(whole);
  for (const name of ['n2', 'n3']) delete alone.groups['main']!.members[name];
  expect(movesOf(whole, specOf({ settings: { work_mem: '8MB' } }))).toEqual([]);
  expect(movesOf(whole, alone)).toEqual([]);
  expect(movesOf(alone, whole)).toEqual([{ group: 'main', purpose: 'join', hosts: ['h2'] }]);
  expect(movesOf(whole, specOf({ version: 18, bin: '/opt/pg/bin' }))).toEqual([
    { group: 'main', purpose: 'replace', hosts: ['h1', 'h2'] },
  ]);
});

it('judges by the settings that the change brings, but remembers compressed values', () => {
  const settings = {
    shared_preload_libraries: 'old',
    wal_compression: 'zstd',
    default_toast_compression: 'lz4',
  };
  const needs = {
    libraries: [{ name: 'old', by: '', setting: 'shared_preload_libraries' }],
    features: [
      { name: 'zstd', by: '', setting: 'wal_compression' },
      { name: 'lz4', by: '', setting: 'default_toast_compression' },
    ],
  } as Needs;
  const { libraries, features } = needsAfter(
    needs,
    specOf({ settings }).groups['main']!,
    specOf({ settings: { shared_preload_libraries: 'new' } }).groups['main']!,
  );
  expect([...libraries, ...features].map(({ name }) => name)).toEqual(['new', 'lz4']);
});
