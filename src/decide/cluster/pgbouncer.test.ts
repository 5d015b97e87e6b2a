import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { pgBouncerConnections } from '../../manifest/connections.ts';
import { loadManifest } from '../../manifest/load.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { pgBouncerReasons } from '../health/pgbouncer.ts';
import { keepPoolModes, refuseTrustingRules } from './pgbouncer.ts';
import { changedProxies } from './routers.ts';

const TRUST = 'host all app all trust';

function documentOf(group: object): { manifest: string; spec: ClusterSpec } {
  const main = { storage: 'local', members: { n1: 'primary' }, ...group };
  const manifest = stringify({ cluster: 'shop', hosts: { h1: '10.0.0.1' }, groups: { main } });
  const loaded = loadManifest(manifest, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  return { manifest, spec: loaded.spec };
}
const specOf = (group: object): ClusterSpec => documentOf(group).spec;
const pooling = specOf({ pgbouncer: { mode: 'transaction' } });

test.each([
  [specOf({}), true, 'session', []],
  [pooling, true, 'transaction', ['pgbouncer-mode-unwritten']],
  [pooling, { port: 6500 }, 'transaction', ['pgbouncer-mode-unwritten']],
  [pooling, { mode: 'transaction' }, 'transaction', []],
  [pooling, { mode: 'session' }, 'session', []],
])('only a written mode changes that of a PgBouncer: %#', (before, pgbouncer, mode, codes) => {
  const { manifest, spec: wanted } = documentOf({ pgbouncer });
  const spec = keepPoolModes(before, wanted, manifest);
  const group = spec.groups['main']!;
  expect(group.pgbouncer!.mode).toBe(mode);
  expect(pgBouncerReasons({ manifest, spec }, group, []).map(({ code }) => code)).toEqual(codes);
});

test('a running version with a hole that is not listed degrades the group', () => {
  const reports = ['1.18.0', '1.26.1', '1.18.0'].map((version, i) => ({ host: `h${i}`, version }));
  const reasonsWith = (pgbouncer: object) => {
    const document = documentOf({ pgbouncer });
    return pgBouncerReasons(document, document.spec.groups['main']!, reports);
  };
  expect(reasonsWith({})).toMatchObject([{ code: 'pgbouncer-vulnerable', subject: 'h0, h2' }]);
  expect(reasonsWith({ cves: { 'CVE-2026-107350': 'fixed' } })).toEqual([]);
});

test.each([
  [{ mode: 'transaction', clients: 5 }, []],
  [{ mode: 'session' }, ['h1']],
  [{ mode: 'transaction', cves: { 'CVE-2026-107350': 'fixed' } }, ['h1']],
])('a change to %j has the version checked on %j', (pgbouncer, hosts) => {
  expect(changedProxies(pooling, specOf({ pgbouncer }))).toMatchObject([{ hosts }]);
});

test('only a change that can add a hole may be refused for it', () => {
  const sessions = specOf({ pgbouncer: { mode: 'session' } });
  expect(changedProxies(pooling, sessions)).toMatchObject([{ isKnown: true }]);
  expect(changedProxies(sessions, pooling)).toMatchObject([{ isKnown: false }]);
  expect(changedProxies(null, sessions)).toMatchObject([{ isKnown: false }]);
});

test.each([
  [{ '107350': 'fixed' }, 'this is no CVE ID'],
  [{ 'CVE-2026-107350': true }, 'CVE-2026-107350'],
])('`cves: %j` is refused', (cves, words) => {
  expect(() => specOf({ pgbouncer: { cves } })).toThrow(words);
});

test('a rule that trusts TCP is refused where it is new to a PgBouncer', () => {
  const both = specOf({ pgbouncer: true, pg_hba: [TRUST] });
  for (const before of [null, pooling, specOf({ pg_hba: [TRUST] })])
    expect(() => refuseTrustingRules(before, both)).toThrow(TRUST);
  expect(() => refuseTrustingRules(both, both)).not.toThrow();
  for (const group of [{ pg_hba: [TRUST] }, { pgbouncer: true, pg_hba: ['local all app trust'] }])
    expect(() => refuseTrustingRules(null, specOf(group))).not.toThrow();
});

test.each([
  ['session', 483],
  ['transaction', 50],
])('in %s mode, one PgBouncer gets %i of 500 connections', (mode, connections) => {
  const spec = specOf({ pgbouncer: { mode }, settings: { max_connections: 500 } });
  expect(pgBouncerConnections(spec, spec.groups['main']!)).toBe(connections);
});
