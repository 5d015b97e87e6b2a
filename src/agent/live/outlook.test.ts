import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { down } from '../../decide/group/testing/build.ts';
import { Cluster, type Kind } from './testing/cluster.ts';

const WEAKENED = {
  code: 'commits-weakened',
  level: 'info',
  message: '',
  hint: '',
  since: '',
} as const;

it.each<[string, Kind, (cluster: Cluster) => unknown, string]>([
  ['a healthy quorum group', 'quorum', () => 0, 'n2, h1, h2, h3'],
  [
    'the replica with more WAL',
    'quorum',
    (c) => c.report('n3', { received: '0/200' }),
    'n3, h1, h2, h3',
  ],
  ['a logger', 'quorum', (c) => (c.member('n2').role = 'logger'), 'n3, h1, h2, h3'],
  [
    'a voter that is down',
    'quorum',
    (c) => c.report('n3', down(false)),
    'n2, h1 votes, h2 votes, h3',
  ],
  [
    'a voter whose WAL is not proven',
    'quorum',
    (c) => (c.member('n3').provenIn = 0),
    'n2, h1 votes, h2 votes, h3',
  ],
  [
    'a voter that is no witness',
    'quorum',
    (c) => c.report('n3', { pid: 5 }),
    'n2, h1 votes, h2, h3',
  ],
  [
    'a change to two voters',
    'quorum',
    (c) => (c.record!.voterChange = { number: 1, to: ['n1', 'n2'], lsn: null }),
    'n2, h1 votes, h2 votes, h3',
  ],
  [
    'an agent that is down',
    'quorum',
    (c) => (c.agents[2]!.state = 'unreachable'),
    'n2, h1 majority, h2 majority',
  ],
  [
    'an agent that is down, where no lease is needed',
    'network',
    (c) => (c.agents[2]!.state = 'unreachable'),
    'n2, h1 majority, h2, store storage',
  ],
  [
    'an agent that recovers',
    'quorum',
    (c) => (c.agents[2]!.recovering = true),
    'n2, h1 majority, h2 majority, h3',
  ],
  ['asynchronous commits', 'async', () => 0, 'n2, h1 async, h2, h3'],
  [
    'a role that does not wait for the quorum',
    'quorum',
    (c) => c.report('n1', { problems: [WEAKENED] }),
    'n2, h1 async, h2, h3',
  ],
  ['a network volume', 'network', () => 0, 'n2, h1, h2, h3, store storage'],
  ['a local volume', 'volume', () => 0, 'n2, h1 machine, h2 machine, h3 machine'],
  [
    'two hosts with one address',
    'quorum',
    (c) => (c.hosts['h3']!.address = '10.0.0.2'),
    'n2, h1, h2 machine, h3 machine',
  ],
  ['manual failover', 'quorum', (c) => (c.spec.failover = 'manual'), 'nobody, h1 manual, h2, h3'],
  ['a pause', 'quorum', (c) => (c.record!.pausedSince = 'now'), 'nobody, h1 paused, h2, h3'],
  [
    'replicas that may not be promoted',
    'quorum',
    (c) => (c.spec.members['n2']!.promote = c.spec.members['n3']!.promote = false),
    'nobody, h1 no-successor, h2, h3',
  ],
  [
    'the only router',
    'quorum',
    (c) =>
      (c.routers = [
        { host: 'h2', pid: 1 },
        { host: 'h3', pid: null },
      ]),
    'n2, h1, h2 router, h3',
  ],
  [
    'a primary that is down',
    'quorum',
    (c) => c.report('n1', down(false)),
    'nobody, h1 no-primary, h2 no-primary, h3 no-primary',
  ],
  [
    'a standby site',
    'quorum',
    (c) => (c.record!.standbySite = true),
    'nobody, h1 no-primary, h2 no-primary, h3 no-primary',
  ],
])('%s', (_what, kind, change, expected) => {
  const cluster = new Cluster(kind);
  change(cluster);
  expect(cluster.told).toBe(expected);
});

it("if the primary's host may fail, the rules elect a successor that has enough voters", async () => {
  const condition = fc.constantFrom(
    'well',
    'well',
    'well',
    'well',
    'well',
    'down',
    'silent',
    'logger',
    'restarted',
    'never',
  );
  let promised = 0;
  await fc.assert(
    fc.property(fc.array(condition, { minLength: 1, maxLength: 4 }), (conditions) => {
      const cluster = new Cluster('quorum', conditions.length + 1);
      const running: string[] = [];
      conditions.forEach((state, index) => {
        const name = `n${index + 2}`;
        if (state === 'silent') delete cluster.reports[name];
        else if (state === 'down') cluster.report(name, down(false));
        else running.push(name);
        if (state === 'logger')
          cluster.member(name).role = cluster.spec.members[name]!.role = 'logger';
        if (state === 'restarted') cluster.report(name, { pid: 5 });
        if (state === 'never') cluster.spec.members[name]!.promote = false;
      });
      const { successor, hosts } = cluster.outlook;
      if (hosts[0]!.risks.length > 0) return;
      promised += 1;
      cluster.quiet('n1');
      for (const name of running) cluster.report(name, { streamingFrom: null });
      const { term } = cluster.decide(5_000);
      for (const name of running)
        cluster.report(name, { goalTerm: term, promised: { term, timeline: 1, lsn: '0/100' } });
      expect(cluster.decide().promotion).toMatchObject({ phase: 'promote', candidate: successor });
      expect(running.length * 2).toBeGreaterThan(conditions.length + 1);
    }),
    { examples: [[['well', 'logger']]] },
  );
  expect(promised).toBeGreaterThan(0);
});
