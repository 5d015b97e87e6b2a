import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { asNewCluster, keepChoices } from '../decide/cluster/compare.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { accessWarnings, openMembers, refuseOpenMembers } from './access.ts';
import { loadManifest } from './load.ts';

const REJECT = 'host all all all reject';
const OFF = { settings: { ssl: 'off' } };

function specOf(group: object, top: object = {}): ClusterSpec {
  const members = { n1: { host: 'h1', role: 'primary' }, n2: { host: 'h2' } };
  const main = { storage: 'local', router: { hosts: ['h1'] }, pg_hba: [REJECT], members, ...group };
  const hosts = { h1: '10.0.0.1', h2: '10.0.0.2' };
  const text = stringify({ cluster: 'shop', hosts, groups: { main }, ...top });
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  return loaded.spec;
}

test('a cluster of an earlier release is warned until its manifest chooses', () => {
  expect(accessWarnings(specOf({}))).toEqual([expect.stringContaining('enforce_pg_hba: true')]);
  expect(accessWarnings(specOf({ router: false }))).toEqual([]);
  expect(accessWarnings(specOf({}, { enforce_pg_hba: false }))).toEqual([]);
});

test.for([undefined, true, false])('a manifest without the key keeps %s', (chosen) => {
  const before = specOf({}, { enforce_pg_hba: chosen });
  expect(keepChoices(before, specOf({}), [], null).enforceHba).toBe(chosen);
  expect(asNewCluster(before).enforceHba).toBe(chosen ?? true);
});

test.for<[object, string[]]>([
  [{}, []],
  [OFF, ['to n2, so']],
  [{ settings: { ssl_ca_file: '/ca.crt' } }, ['to n2, so']],
  [{ pg_hba: ['host all all 10.0.0.0/8 ident'] }, ['to n2, so']],
  [{ ...OFF, router: true }, []],
  [{ ...OFF, pg_hba: ['host all all 10.9.0.0/16 reject'] }, []],
  [{ ...OFF, router: true, pg_hba: ['local all all peer', REJECT] }, ['Unix sockets']],
])('there is a warning if a router may have no way to a member: %j', ([group, words]) => {
  expect(accessWarnings(asNewCluster(specOf(group)))).toEqual(
    words.map((one) => expect.stringContaining(one)),
  );
});

function sharded(settings: object, rules?: string[], top: object = {}): ClusterSpec {
  const node = (name: string, host: string): object => ({
    storage: 'local',
    settings,
    members: { [name]: { host, role: 'primary' } },
  });
  const sharding = { datanodes: ['dn1'], coordinators: { co1: { host: 'h1' } } };
  const gtm = { ...node('g1', 'h1'), pg_hba: rules, sharding };
  return specOf({}, { groups: { gtm, dn1: node('d1', 'h2') }, ...top });
}

test.for<[ClusterSpec, boolean]>([
  [sharded({}), false],
  [sharded(OFF.settings), true],
  [sharded({ ssl_ca_file: '/ca.crt' }), true],
  [sharded(OFF.settings, ['host all app all scram-sha-256']), true],
  [sharded(OFF.settings, ['host all all 10.0.0.1/32 scram-sha-256']), true],
  [sharded(OFF.settings, ['host all all 10.0.0.0/24 scram-sha-256']), false],
  [sharded(OFF.settings, [REJECT]), false],
  [sharded(OFF.settings, undefined, { enforce_pg_hba: false }), false],
])("members that would admit applications need the user's word: %#", ([spec, isOpen]) => {
  const isRefused = (before: ClusterSpec | null): boolean => {
    try {
      refuseOpenMembers(before, spec);
      return false;
    } catch (error) {
      expect(error).toMatchObject({ code: 'setting-refused' });
      return true;
    }
  };
  expect([null, sharded({}), spec].map(isRefused)).toEqual([isOpen, isOpen, false]);
  expect(openMembers(spec, spec.groups['gtm']!) !== null).toBe(isOpen);
});
