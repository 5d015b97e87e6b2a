import { expect, test } from 'vitest';
import { loadManifest } from '../../manifest/load.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { lossByForce, lossesOf } from './losses.ts';

function specOf(keys: string, members = 'n1: primary, n2: replica, n3: replica'): ClusterSpec {
  const text = `{ cluster: shop, hosts: { h1: 127.0.0.1 }, groups: { main: { storage: local, members: { ${members} }, ${keys} } } }`;
  const loaded = loadManifest(text, { file: 'the manifest', baseDir: '/' });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  return loaded.spec;
}

const A = '{ to: /a, full: daily 02:30 }';
const B = '{ to: /b, full: daily 02:30 }';

test.for([
  ['commit: quorum', 'commit: async', 'commits of group main will no longer wait for a quorum'],
  [`backup: ${A}`, '', 'ends the backups and the archiving of group main to /a'],
  [`backup: ${A}`, `backup: ${B}`, 'ends the backups and the archiving of group main to /a'],
  [
    `backup: [${A}, ${B}]`,
    `backup: ${A}`,
    'ends the backups and the archiving of group main to /b',
  ],
  [`backup: ${A}`, 'archive: { to: /a }', 'ends the scheduled backups of group main to /a'],
  ['backup: { to: /a }', 'backup: { to: /a, full: never }', 'ends the scheduled backups'],
  ['archive: { to: /a }', '', 'ends the archiving of group main to /a'],
] as const)('a change from `%s` to `%s` is a loss', ([before, after, loss]) => {
  expect(lossesOf(specOf(before), specOf(after))).toEqual([expect.stringContaining(loss)]);
});

test.for([
  ['commit: async', 'commit: quorum'],
  [`backup: ${A}`, 'backup: { to: /a }'],
  ['archive: { to: /a }', `backup: ${A}`],
  [`backup: ${A}`, `backup: [${B}, ${A}]`],
  [`backup: ${A}`, 'backup: { to: /a, full: daily 04:00 }'],
] as const)('a change from `%s` to `%s` is no loss', ([before, after]) => {
  expect(lossesOf(specOf(before), specOf(after))).toEqual([]);
});

test('a standby is a loss unless the request names it, and a replica is none', () => {
  const before = specOf('', 'n1: primary, n2: replica, s1: standby');
  const after = specOf('', 'n1: primary');
  expect(lossesOf(before, after)).toEqual([
    'this deletes the standby s1 of group main, with its data',
  ]);
  expect(lossesOf(before, after, { kind: 'remove', members: ['n2', 's1'] })).toEqual([]);
});

test('a forced promotion without a quorum names its loss, and an archive that is ahead', () => {
  const n2 = { name: 'n2', timeline: 1, lsn: '0/100' } as MemberStatus;
  const lossWith = (commit: string, state: string, lsn: string) => {
    const [members, archive] = [[{ name: 'n1', state }], { to: '/a', timeline: 1, lsn }];
    const group = { storage: 'local', commit, primary: 'n1', members, archive };
    return lossByForce(group as GroupStatus, n2);
  };
  expect(lossWith('async', 'unknown', '0/100')).toContain('--at latest --timeline 1');
  expect(lossWith('async', 'unknown', '0/900')).toContain('/a has WAL up to 0/900');
  expect(lossWith('async', 'running', '0/900')).toBeNull();
  expect(lossWith('quorum', 'unknown', '0/900')).toBeNull();
});
