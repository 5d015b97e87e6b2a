import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { down } from '../../decide/group/testing/build.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { ZoneOutlook } from '../../model/zones.ts';
import { Cluster, type Kind } from './testing/cluster.ts';
import { withZones, zoneOutlookOf } from './zones.ts';

/** `zones` has a letter for each of h1, h2, …, or `-` for a host without a zone. n1 is the primary. */
function inZones(kind: Kind, zones: string, members = zones.length): Cluster {
  const cluster = new Cluster(kind, members);
  zones.split('').forEach((zone, index) => {
    const host = `h${index + 1}`;
    if (index >= members) cluster.addHost(host, true);
    if (zone !== '-') cluster.hosts[host]!.zone = zone;
  });
  return cluster;
}

const outlookOf = (cluster: Cluster): ZoneOutlook =>
  zoneOutlookOf(cluster.context(), cluster.around)!;

/** The zones that must not be lost. `!` marks those that could take commits with them. */
const told = ({ zones }: ZoneOutlook): string =>
  zones
    .filter(({ risks }) => risks.length > 0)
    .map(({ name, keepsCommits, risks }) => `${name}${keepsCommits ? '' : '!'} ${risks.join(' ')}`)
    .join(', ');

const changed = (cluster: Cluster, change: (cluster: Cluster) => unknown): Cluster => {
  change(cluster);
  return cluster;
};
const makeLogger = (cluster: Cluster, name: string): void => {
  cluster.member(name).role = cluster.spec.members[name]!.role = 'logger';
};

it.each<[string, Cluster, string, RegExp[]]>([
  ['three voters in three zones', inZones('quorum', 'abc'), '', []],
  ['five voters in three zones', inZones('quorum', 'aabbc'), '', []],
  [
    'one zone',
    inZones('quorum', 'aaa'),
    'a! no-successor votes majority',
    [/two more zones/, /a replica/, /4 voters/, /3 hosts/],
  ],
  [
    'two zones',
    inZones('quorum', 'aab'),
    'a! votes majority',
    [/third zone/, /2 voters to group main outside zone a/, /2 hosts outside zone a/],
  ],
  [
    'a majority without the primary',
    inZones('quorum', 'abb'),
    'b votes majority',
    [/third zone/, /2 voters/, /2 hosts/],
  ],
  ['half of the voters', inZones('quorum', 'aabcc', 4), 'a votes', [/a voter .* outside zone a/]],
  ['half of the control hosts', inZones('quorum', 'abca', 3), 'a majority', [/a host outside/]],
  [
    'only loggers elsewhere',
    changed(inZones('quorum', 'abc'), (c) => ['n2', 'n3'].map((name) => makeLogger(c, name))),
    'a! no-successor',
    [/a replica .* outside zone a/],
  ],
  [
    'no replica elsewhere that may be promoted',
    changed(inZones('quorum', 'abc'), (c) => {
      makeLogger(c, 'n3');
      c.spec.members['n2']!.promote = false;
    }),
    'a no-successor',
    [/a replica/],
  ],
  ['asynchronous commits', inZones('async', 'abc'), 'a! async', [/commit: quorum/]],
  [
    'manual failovers',
    changed(inZones('quorum', 'abc'), (c) => (c.spec.failover = 'manual')),
    'a manual',
    [/failover: automatic/],
  ],
  [
    'a network volume',
    changed(inZones('network', 'abc'), (c) => (c.hosts['store']!.zone = 'c')),
    'c! storage',
    [/storage: local/],
  ],
  [
    'a volume on one machine',
    inZones('volume', 'abc'),
    'a! machine, b! machine, c! machine',
    [/machines of its own/],
  ],
  [
    'a machine in two zones',
    changed(inZones('quorum', 'abc'), (c) => (c.hosts['h3']!.address = c.hosts['h2']!.address)),
    'b machine, c machine',
    [/machines of its own/],
  ],
  ['a voter without a zone', inZones('quorum', 'ab-'), 'a! unzoned, b unzoned', [/of h3$/]],
  ['a host without a zone that may be anywhere', inZones('quorum', 'abcd-'), '', []],
  [
    'routers in one zone',
    changed(inZones('quorum', 'abc'), (c) => (c.routers = [{ host: 'h2', pid: 1 }])),
    'b router',
    [/router.hosts/],
  ],
  [
    'a voter that is down',
    changed(inZones('quorum', 'abc'), (c) => c.report('n3', down(false))),
    'a! votes, b votes',
    [/^wait for n3,/],
  ],
  [
    'a primary that is down',
    changed(inZones('quorum', 'abc'), (c) => c.report('n1', down(false))),
    'a! no-primary, b! no-primary, c! no-primary',
    [/has a primary/],
  ],
])('%s', (_, cluster, expected, advice) => {
  const outlook = outlookOf(cluster);
  expect(told(outlook)).toBe(expected);
  expect(outlook.survives).toBe(expected === '');
  expect(outlook.advice).toEqual(advice.map((one): unknown => expect.stringMatching(one)));
});

it('says nothing without zones, or on a standby site', () => {
  expect(outlookOf(inZones('quorum', '---'))).toBeNull();
  const standby = changed(inZones('quorum', 'abc'), (c) => (c.record!.standbySite = true));
  expect(outlookOf(standby)).toBeNull();
});

it('promises no more for a gtm than for its datanodes', () => {
  const groups = [{ name: 'gtm', sharding: { datanodes: ['dn1'] } }, { name: 'dn1' }];
  const [gtm] = withZones(groups as GroupStatus[], ({ name }) =>
    outlookOf(inZones(name === 'gtm' ? 'quorum' : 'async', 'abc')),
  );
  expect(gtm!.zones).toEqual(outlookOf(inZones('async', 'abc')));
});

it("promises only what the decider's election keeps, and has advice otherwise", async () => {
  const member = fc.record({
    zone: fc.constantFrom('a', 'b', 'c', 'd'),
    kind: fc.constantFrom('replica', 'replica', 'logger', 'never'),
  });
  let promised = 0;
  await fc.assert(
    fc.property(fc.array(member, { minLength: 1, maxLength: 4 }), (others) => {
      const cluster = inZones('quorum', `a${others.map(({ zone }) => zone).join('')}`);
      const named = others.map((one, index) => ({ ...one, name: `n${index + 2}` }));
      for (const { name, kind } of named)
        if (kind === 'logger') makeLogger(cluster, name);
        else if (kind === 'never') cluster.spec.members[name]!.promote = false;
      const { survives, zones, advice } = outlookOf(cluster);
      expect(advice.length === 0).toBe(survives);
      if (zones[0]!.risks.length > 0) return;
      promised += 1;
      expect(zones[0]!.keepsCommits).toBe(true);
      const left = named.filter(({ zone }) => zone !== 'a');
      for (const { name } of [{ name: 'n1' }, ...named.filter((one) => !left.includes(one))])
        cluster.quiet(name);
      for (const { name } of left) cluster.report(name, { streamingFrom: null });
      const { term } = cluster.decide(5_000);
      for (const { name } of left)
        cluster.report(name, { goalTerm: term, promised: { term, timeline: 1, lsn: '0/100' } });
      const { promotion } = cluster.decide();
      expect(promotion?.phase).toBe('promote');
      expect(left).toContainEqual(
        expect.objectContaining({ name: promotion!.candidate, kind: 'replica' }),
      );
    }),
    {
      examples: [
        [
          [
            { zone: 'b', kind: 'replica' },
            { zone: 'c', kind: 'logger' },
          ],
        ],
      ],
    },
  );
  expect(promised).toBeGreaterThan(0);
});
