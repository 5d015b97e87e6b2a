import { describe, expect, it } from 'vitest';
import { RELEASE } from '../../contract/release.ts';
import { diffSpecs } from '../../manifest/diff.ts';
import { loadManifest } from '../../manifest/load.ts';
import { coordinatorsOf, proxyHosts } from '../../manifest/routers.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { asNewCluster, keepChoices } from './compare.ts';
import { firstVoters, isSureOfVote, votesOfHosts } from './control-hosts.ts';
import { nextHost } from './names.ts';
import { mayLackMajority } from './no-majority.ts';
import { withStandbyHosts } from './standby-hosts.ts';

function parse(groups: string): ClusterSpec {
  const loaded = loadManifest(
    `cluster: shop\nhosts: { h1: 10.0.0.1, far: 10.0.0.9, h2: 10.0.0.2 }\ngroups: ${groups.replaceAll('\n', ' ')}`,
    { file: 'shop.yaml', baseDir: '/srv' },
  );
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  return loaded.spec;
}
const STANDBY = 's1: { host: far, role: standby }';
const REPLICA = 'n3: { host: far, role: replica }';
const written = (members: string, proxies = 'router: true, pgbouncer: true'): ClusterSpec =>
  parse(`{ main: { storage: local, ${proxies}, members: {
    n1: { host: h1, role: primary }, n2: { host: h2, role: replica }, ${members} } } }`);
const changed = (before: ClusterSpec, wanted: ClusterSpec): ClusterSpec =>
  keepChoices(before, wanted, [], null);
const routers = (spec: ClusterSpec, kind: 'router' | 'pgbouncer' = 'router'): string[] =>
  proxyHosts(spec, spec.groups['main']!, kind).map(({ name }) => name);

describe("a standby's host", () => {
  const created = asNewCluster(written(STANDBY));

  it('gets no router or PgBouncer unless it is named', () => {
    expect(routers(created)).toEqual(['h1', 'h2']);
    expect(routers(created, 'pgbouncer')).toEqual(['h1', 'h2']);
    expect(routers(changed(created, written(STANDBY)))).toEqual(['h1', 'h2']);
    const named = written(STANDBY, 'router: { hosts: [h1, far] }');
    expect(routers(changed(created, named))).toEqual(['h1', 'far']);
  });

  it('may be added empty first, and the plan shows what its standby changes', () => {
    const empty = asNewCluster(written(''));
    expect(routers(empty)).toEqual(['h1', 'far', 'h2']);
    const after = changed(empty, written(STANDBY));
    expect(routers(after)).toEqual(['h1', 'h2']);
    expect(diffSpecs(empty, after, null)).toContainEqual(
      expect.objectContaining({ op: '~', kind: 'host', name: 'far' }),
    );
  });

  it('stays apart when its standby leaves, until it gets a replica', () => {
    expect(routers(changed(created, written('')))).toEqual(['h1', 'h2']);
    expect(routers(changed(created, written(`${STANDBY}, ${REPLICA}`)))).toContain('far');
  });

  it('keeps its router if it had the standby without a mark, or has had a replica', () => {
    expect(routers(changed(written(STANDBY), written(STANDBY)))).toContain('far');
    const mixed = asNewCluster(written(`${STANDBY}, ${REPLICA}`));
    expect(routers(changed(mixed, written(STANDBY)))).toContain('far');
  });

  it('is not marked while an agent would still expect a router there', () => {
    const under = (release: string): string[] =>
      routers(withStandbyHosts(written(''), created, [{ host: 'h1', release }]));
    expect(under('0.6.0')).toContain('far');
    expect(under(RELEASE)).not.toContain('far');
  });

  it('is not the default host of a new replica', () => {
    expect(nextHost(created, created.groups['main']!, ['h1'])).toBe('h2');
    expect(nextHost(created, created.groups['main']!, ['h1'], 'standby')).toBe('far');
  });

  it('gets a coordinator only by name or with a replica, and no other one is renamed', () => {
    const sharded = (members: string, more = ''): ClusterSpec =>
      parse(`{
        gtm: { storage: local, sharding: { datanodes: [dn1], ${more} }, members: { g: { host: h1, role: primary } } },
        dn1: { storage: local, members: { d: { host: h2, role: primary }, ${members} } } }`);
    const placed = (spec: ClusterSpec): string[] =>
      coordinatorsOf(spec.groups['gtm']).map(({ name, host }) => `${name}@${host}`);
    const first = asNewCluster(sharded(STANDBY));
    expect(placed(first)).toEqual(['co1@h1', 'co3@h2']);
    expect(placed(changed(first, sharded(REPLICA)))).toEqual(['co1@h1', 'co2@far', 'co3@h2']);
    expect(placed(changed(sharded(STANDBY), sharded(STANDBY)))).toContain('co2@far');
    expect(placed(asNewCluster(sharded(STANDBY, 'coordinators: { c: { host: far } }')))).toEqual([
      'c@far',
    ]);
  });
});

describe('what the command line expects of the votes', () => {
  const far = { isForStandbys: true };
  const one = { s1: far, s2: far, h1: {} };
  const two = { ...one, h2: {} };
  const three = { ...two, h3: {} };

  it("founds a cluster with a standby's host only if that is the third, or the only one here", () => {
    expect(firstVoters(one, Object.keys(one))).toEqual(['h1']);
    expect(firstVoters(two, Object.keys(two))).toEqual(['h1', 'h2', 's1']);
    expect(firstVoters(three, Object.keys(three))).toEqual(['h1', 'h2', 'h3']);
    expect(firstVoters(three, ['s1', 'h1', 'h2'])).toEqual(['h1', 'h2']);
    expect(firstVoters(three, ['s1', 's2'])).toEqual(['s1']);
  });

  it('counts only the hosts that may vote', () => {
    const votes = [one, two, three].map((hosts) => votesOfHosts(hosts, Object.keys(hosts)));
    expect(votes).toEqual([1, 3, 3]);
    expect(mayLackMajority(one, ['h1'], Object.keys(one))).toBe(true);
    expect(mayLackMajority(three, ['h1', 's1', 's2'], Object.keys(three))).toBe(false);
    expect(isSureOfVote({ h1: {}, h2: {}, s1: far }, 's1')).toBe(true);
    expect(isSureOfVote(three, 's1')).toBe(false);
  });
});

it('leaves an empty host as it is if it breaks the tie between two zones', () => {
  const isMarked = (zones: Record<string, string>) => {
    const [before, wanted] = [written(''), written(STANDBY)];
    for (const { hosts } of [before, wanted])
      for (const [name, zone] of Object.entries(zones)) hosts[name]!.zone = zone;
    return withStandbyHosts(before, wanted).hosts['far']!.isForStandbys === true;
  };
  expect(isMarked({ h1: 'a', h2: 'b', far: 'c' })).toBe(false);
  expect(isMarked({ h1: 'a', h2: 'a', far: 'c' })).toBe(true);
});
