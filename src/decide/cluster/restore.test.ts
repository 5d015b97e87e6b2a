import { expect, test } from 'vitest';
import type { ClusterSpec } from '../../model/spec.ts';
import { manifestLags, whyNoDelta } from './restore.ts';

test.each([
  ['names the former version', 15, [18, 18], true, true],
  ['names the version that was rolled back', 18, [15], false, true],
  ['names only a folder, and the group has been upgraded', null, [18], true, true],
  ['names only a folder, and nothing has been upgraded', null, [18], false, false],
  ['names the version of all groups', 18, [18, 18], true, false],
  ['has groups of two versions', 15, [18, 15], true, false],
])('a manifest that %s', (_, version, majors, hasUpgraded, lags) => {
  expect(manifestLags(version, majors, hasUpgraded)).toBe(lags);
});

test('only a network volume rules a delta restore out', () => {
  const spec = {
    volumes: { near: {}, far: { host: 'storage' } },
    groups: { a: { volume: null }, b: { volume: 'near' }, c: { volume: 'far' } },
  } as unknown as ClusterSpec;
  const codes = ['a', 'b', 'c'].map((name) => whyNoDelta(spec, name)?.code);
  expect(codes).toEqual([undefined, undefined, 'unsafe']);
});
