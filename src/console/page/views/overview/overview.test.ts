import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { ArchiveStatus, GroupStatus } from '../../../../model/api.ts';
import type { BackupStatus } from '../../../../model/backups.ts';
import type { Live, Risk } from '../../../../model/live.ts';
import {
  demoChanging,
  demoGroup,
  demoLive,
  demoMember,
  demoRouter,
  demoSharded,
} from '../../testing/demo.ts';
import { clock } from '../../format.ts';
import { endpointsOf } from './endpoints.ts';
import { factsOf } from './facts.ts';
import { arrange, route, type Length, type Wire } from './layout.ts';

describe('the layout', () => {
  it('keeps the order of the hosts, joins their members, and wraps after four', () => {
    const items = ['b', 'a', 'b', 'c', 'c', 'new'].map((host) => ({ host }));
    const rows = arrange(items, ['a', 'b', 'unused', 'c']).map((boxes) =>
      boxes.map((box) => box.host.repeat(box.items.length)),
    );
    expect(rows).toEqual([
      ['a', 'bb', 'c'],
      ['c', 'new'],
    ]);
  });

  it('draws each wire as one unbroken line that ends at its target', async () => {
    const cell = fc.record({ row: fc.nat(2), column: fc.nat(3) });
    const kind = fc.constantFrom<Wire['kind']>('write', 'read', 'stream', 'replay');
    await fc.assert(
      fc.property(fc.record({ kind, from: cell, to: cell, broken: fc.boolean() }), (wire) => {
        const px = ([share, more]: Length, whole: number): number => share * whole + more;
        const pieces = route([wire], 4, true).pieces.map(({ row, shape, x, y, length }) => {
          const [left, top] = [px(x, 1000), row * 300 + px(y, 300)];
          const end =
            shape === 'across' ? [left + px(length, 1000), top] : [left, top + px(length, 300)];
          return [`${left} ${top}`, end.join(' ')];
        });
        const ends = pieces.flat();
        expect(
          ends.filter((end) => ends.filter((other) => other === end).length % 2 === 1),
        ).toHaveLength(2);
        const [x, y] = pieces.at(-1)![0]!.split(' ').map(Number);
        expect({ row: Math.floor(y! / 300), column: Math.floor(x! / 250) }).toEqual(wire.to);
      }),
    );
  });
});

describe('the endpoints', () => {
  const routers = [demoRouter('h1')];
  const words = (group: GroupStatus, more: Partial<Live> = {}): string[] =>
    endpointsOf({ ...demoLive([group]), ...more }, group).map(
      (one) => `${one.title} ${one.address} ${one.words}`,
    );

  it('lead to the primary and to the replicas that get reads', () => {
    const members = [
      demoMember(1),
      demoMember(2),
      demoMember(3, { reads: false }),
      demoMember(4, { role: 'standby' }),
    ];
    expect(words(demoGroup({ routers, members }))).toEqual([
      'Write 10.0.0.1:6432 to n1',
      'Read 10.0.0.1:6433 to n2',
      'Split 10.0.0.1:6434 to both',
    ]);
    expect(words(demoGroup({ members: [demoMember(1)] }))).toEqual([
      'Write null to n1',
      'Read null to n1',
    ]);
  });

  it('say whose router is the trouble, and that the primary alone serves', () => {
    const group = demoGroup({ routers: [...routers, demoRouter('h2')], members: [demoMember(1)] });
    expect(words(group, demoLive([group], {}, ['h2'])).at(-1)).toBe(
      'Split 10.0.0.1:6434 to n1; no news of the router on h2',
    );
  });

  it('have the address of a router that accepts clients', () => {
    const both = [demoRouter('h1', null), { ...demoRouter('h2'), address: '::2' }];
    expect(words(demoGroup({ routers: both }))[0]).toMatch(/^Write \[::2\]:6432 /);
  });

  it('name the successor only when it has been chosen', () => {
    const during = (name: 'elect' | 'replay'): string | undefined =>
      words(demoGroup({ routers }), {
        changing: { main: demoChanging({ phase: { name, ms: 0 } }) },
      })[0];
    expect([during('elect'), during('replay')]).toEqual([
      'Write 10.0.0.1:6432 writes wait',
      'Write 10.0.0.1:6432 waiting for n2',
    ]);
  });

  it('of a datanode are the coordinators', () => {
    const coordinators = [
      { ...demoRouter('h1'), name: 'co1' },
      { ...demoRouter('h2', null), name: 'co2' },
    ];
    const groups = [
      demoGroup({ name: 'gtm', sharding: { datanodes: ['main'] }, routers: coordinators }),
      demoGroup(),
    ];
    expect(endpointsOf(demoLive(groups), groups[1]!)).toMatchObject([
      { title: 'co1', address: '10.0.0.1:6432', writer: { name: 'n1' } },
      { title: 'co2', writer: null, trouble: 'bad' },
    ]);
  });
});

describe('the facts', () => {
  const outlook = (...risks: Risk[][]): Live['outlook'][string] => ({
    successor: 'n2',
    hosts: risks.map((own, at) => ({
      host: `h${at + 1}`,
      risks: own,
      shares: risks.flat().includes('machine') ? [`h${2 - at}`] : [],
    })),
  });
  const fact = (at: number, live: Live): (string | undefined)[] => {
    const { value, note } = factsOf(live, live.status.groups[0]!, 0)[at]!;
    return [value, note];
  };

  it('say which hosts may fail, and why the others may not', () => {
    const of = (...risks: Risk[][]): unknown =>
      fact(0, { ...demoLive(), outlook: { main: outlook(...risks) } });
    expect(of([], [], [])).toEqual(['any one host', 'n2 would take over']);
    expect(of([], [], ['storage'])).toEqual(['h1 or h2', 'but not h3: it has the volume']);
    expect(of(['router'], ['machine'])).toEqual([
      'PostgreSQL on n1',
      'n2 would take over. All hosts are on one machine, which must not fail.',
    ]);
    expect(of(['paused'], ['machine'])).toEqual(['no host', 'the cluster is paused']);
    expect(fact(0, demoLive())).toEqual(['not known', undefined]);
  });

  it('say which zones may be lost, and the worst that another would do', () => {
    const of = (...risks: Risk[][]): unknown => {
      const zones = risks.map((own, index) => ({
        name: 'abc'[index]!,
        hosts: [],
        keepsCommits: !own.includes('async'),
        risks: own,
      }));
      const survives = risks.flat().length === 0;
      return fact(
        1,
        demoLive([demoGroup({ zones: { survives, zones, awaited: [], advice: [] } })]),
      );
    };
    expect(of([], [], [])).toEqual(['any one zone', 'all commits stay, and writes go on']);
    expect(of(['votes'], [], [])).toEqual([
      'zone b or c',
      'without zone a, writes could stop: too few voters would be left',
    ]);
    expect(of(['majority'], ['async'])).toEqual([
      'no zone',
      'without zone b, commits could be lost: the last commits would be lost',
    ]);
    expect(of(['no-primary'])).toEqual(['not known', undefined]);
  });

  it('count the risks of all datanodes for a sharded cluster', () => {
    const live = demoLive([
      demoGroup({ name: 'gtm', sharding: { datanodes: ['main'] } }),
      demoGroup(),
    ]);
    expect(
      fact(0, { ...live, outlook: { gtm: outlook([], []), main: outlook([], ['async']) } })[0],
    ).toBe('h1');
  });

  it('do not take a repository that is away for an empty one', () => {
    const of = (...tasks: string[]): unknown => {
      const archive = { gap: null, lagMs: 0, error: null } as ArchiveStatus;
      const backups = { last: null, errors: tasks.map((task) => ({ task })) } as BackupStatus;
      return fact(1, demoLive([demoGroup({ archive, backups })]))[0];
    };
    expect([of(), of('look')]).toEqual(['not possible', 'not known']);
  });

  it('give the range of the marks for each group of a sharded cluster', () => {
    const [from, until] = ['10:30:04', '10:39:40'].map((time) => clock(`2026-11-21T${time}Z`));
    const of = (groups: GroupStatus[], now = '10:40:00'): string[] =>
      groups.map((group) => {
        const all = factsOf(demoLive(groups), group, Date.parse(`2026-11-21T${now}Z`));
        return `${all[1]!.value}; ${all[1]!.note}`;
      });
    const twice = (pattern: string): unknown[] => Array(2).fill(expect.stringMatching(pattern));
    expect(of(demoSharded())).toEqual(twice(`^until .*${until} .*; from .*${from} `));
    expect(of(demoSharded({ problem: 'EACCES' }))).toEqual(
      twice(`^only until .*${until} .*; no further moment can be marked$`),
    );
    expect(of(demoSharded(), '10:50:00')).toEqual(twice('^only until .*; an archive is behind$'));
  });

  it('promise no restore that the archive does not allow', () => {
    const of = (more: Partial<ArchiveStatus>): unknown => {
      const archive = { gap: null, error: null, lagMs: 800, ...more } as ArchiveStatus;
      const backups = { last: {}, restorableFrom: '2026-11-21T10:30:00Z', errors: [] } as never;
      return fact(1, demoLive([demoGroup({ archive, backups })]))[0];
    };
    expect(of({})).toBe('until 1 s ago');
    const error = { code: 'volume-full', message: '' } as const;
    expect(of({ error })).toMatch(/^only until /);
    expect(of({ error, lagMs: null })).toBe('not to the present');
    expect(of({ lagMs: null })).toBe('not known');
    expect(of({ gap: { timeline: 1, from: '0/1', to: '0/2' } })).toBe('not to the present');
    expect(fact(1, demoLive())).toEqual(['not set up', 'the manifest names no archive']);
  });
});
