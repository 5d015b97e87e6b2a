import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { Conf } from '../../consensus/core/types.ts';
import { nextVoterStep, type VoterStep } from './voters.ts';

const all = ['h1', 'h2', 'h3'];
const step = (
  conf: Conf,
  hosts: string[],
  patch: {
    joined?: string[];
    abandoned?: string[];
    inUse?: string[];
    chosen?: string[];
    ready?: string[];
    down?: string[];
    lost?: string[];
    zones?: string;
    leader?: string;
    writing?: string[];
    far?: string[];
  } = {},
): VoterStep => {
  const has = (list: string[] | undefined, host: string): boolean => list?.includes(host) === true;
  return nextVoterStep({
    conf,
    hosts,
    declared: Object.fromEntries(
      [...hosts, ...(patch.abandoned ?? [])].map((host) => [
        host,
        { isForStandbys: has(patch.far, host) },
      ]),
    ),
    joined: patch.joined ?? all,
    abandoned: patch.abandoned ?? [],
    inUse: new Set(patch.inUse),
    chosen: new Set([...(patch.chosen ?? []), ...(patch.ready ?? [])]),
    ready: (host) => has(patch.ready, host),
    heard: (host) => !has(patch.down, host) && !has(patch.lost, host),
    lost: (host) => has(patch.lost, host),
    zoneOf: (host) => /[a-z]/.exec(patch.zones?.[Number(host.slice(1)) - 1] ?? '')?.[0],
    leader: patch.leader ?? null,
    writing: new Set(patch.writing),
  });
};

it('adds a host as a learner before it votes, and removes a host before forgetting it', () => {
  const voters = ['h1', 'h2'];
  expect(step({ voters, learners: [] }, all)).toEqual({ do: 'add', host: 'h3' });
  expect(step({ voters, learners: ['h3'] }, all)).toEqual({ do: 'choose', host: 'h3' });
  expect(step({ voters, learners: ['h3'] }, all, { chosen: ['h3'] })).toBeNull();
  expect(step({ voters, learners: ['h3'] }, all, { ready: ['h3'] })).toEqual({
    do: 'promote',
    host: 'h3',
  });
  expect(step({ voters: all, learners: [] }, all)).toBeNull();
  expect(step({ voters: all, learners: [] }, voters)).toEqual({ do: 'remove', host: 'h3' });
  expect(step({ voters, learners: [] }, voters)).toEqual({ do: 'forget', host: 'h3' });
  expect(step({ voters, learners: [] }, voters, { joined: voters })).toBeNull();
});

it('removes a host from the voters only after its members are gone', () => {
  const conf: Conf = { voters: all, learners: [] };
  expect(step(conf, ['h1', 'h2'], { inUse: ['h3'] })).toBeNull();
  expect(step(conf, ['h1', 'h2'])).toEqual({ do: 'remove', host: 'h3' });
});

it('makes a learner of a silent host that the manifest no longer names but that has members', () => {
  const [rest, patch] = [['h1', 'h2'], { inUse: ['h3'], down: ['h3'] }];
  expect(step({ voters: all, learners: [] }, rest, patch)).toEqual({ do: 'remove', host: 'h3' });
  expect(step({ voters: rest, learners: [] }, rest, patch)).toEqual({ do: 'add', host: 'h3' });
  expect(step({ voters: rest, learners: ['h3'] }, rest, patch)).toBeNull();
  expect(step({ voters: rest, learners: ['h3'] }, rest, { inUse: ['h3'] })).toBeNull();
});

it('takes the vote of a lost machine at once, and forgets it when no group needs its members', () => {
  const [rest, lost] = [['h1', 'h2'], { abandoned: ['h3'], down: ['h3'] }];
  const needed = { ...lost, inUse: ['h3'] };
  expect(step({ voters: all, learners: [] }, rest, needed)).toEqual({ do: 'remove', host: 'h3' });
  expect(step({ voters: rest, learners: [] }, rest, needed)).toBeNull();
  expect(step({ voters: rest, learners: [] }, rest, lost)).toEqual({ do: 'forget', host: 'h3' });
});

it('does not add a host that has not joined, and keeps a voter that has announced no address', () => {
  expect(step({ voters: ['h1', 'h2'], learners: [] }, all, { joined: ['h1', 'h2'] })).toBeNull();
  expect(step({ voters: ['h1', 'h2'], learners: [] }, ['h1', 'h2'], { joined: [] })).toBeNull();
});

it('keeps a host that the remaining voters need for a majority', () => {
  const conf: Conf = { voters: ['h1', 'h2', 'h3', 'h4'], learners: [] };
  expect(step(conf, ['h1', 'h2', 'h3'], { down: ['h3'] })).toEqual({ do: 'remove', host: 'h4' });
  expect(step(conf, ['h1', 'h2', 'h3'], { down: ['h2', 'h3'] })).toBeNull();
});

describe('a cluster with more hosts than control hosts', () => {
  const hosts = ['h1', 'h2', 'h3', 'h4', 'h5', 'h6', 'h7'];
  const voters = hosts.slice(0, 5);
  const conf: Conf = { voters, learners: ['h6', 'h7'] };

  it('keeps five voters, and promotes a learner before it removes a departing voter', () => {
    expect(step(conf, hosts, { joined: hosts })).toBeNull();
    const left = hosts.slice(1);
    expect(step(conf, left, { joined: hosts, down: ['h6'] })).toEqual({ do: 'choose', host: 'h7' });
    expect(step(conf, left, { joined: hosts, ready: ['h7'] })).toEqual({
      do: 'promote',
      host: 'h7',
    });
    expect(step({ voters: [...voters, 'h7'], learners: ['h6'] }, left, { joined: hosts })).toEqual({
      do: 'remove',
      host: 'h1',
    });
  });

  it('demotes a control host that has long been silent to a learner, and chooses a replacement', () => {
    const patch = { joined: hosts, lost: ['h2'] };
    expect(step(conf, hosts, { joined: hosts, down: ['h2'] })).toBeNull();
    expect(step(conf, hosts, patch)).toEqual({ do: 'remove', host: 'h2' });
    const fewer = voters.filter((host) => host !== 'h2');
    expect(step({ voters: fewer, learners: ['h6', 'h7'] }, hosts, patch)).toEqual({
      do: 'add',
      host: 'h2',
    });
    const again: Conf = { voters: fewer, learners: ['h2', 'h6', 'h7'] };
    expect(step(again, hosts, { ...patch, chosen: ['h2'] })).toEqual({ do: 'choose', host: 'h6' });
    // If h2 returns before a replacement is chosen, it becomes a voter again.
    expect(step(again, hosts, { joined: hosts, ready: ['h2'] })).toEqual({
      do: 'promote',
      host: 'h2',
    });
  });

  it('keeps a silent control host if no learner is available to replace it', () => {
    expect(step(conf, hosts, { joined: hosts, lost: ['h2'], down: ['h6', 'h7'] })).toBeNull();
  });
});

describe("a standby's host", () => {
  const far = ['s1', 's2'];
  /** The hosts have joined, are ready to vote, and are separated by spaces. */
  const next = (voting: string, learning = '', patch: Parameters<typeof step>[2] = {}): string => {
    const [voters, learners] = [voting.split(' '), learning.split(' ').filter(Boolean)];
    const hosts = [...voters, ...learners];
    const found = step({ voters, learners }, hosts, { joined: hosts, ready: hosts, far, ...patch });
    return found === null ? '' : `${found.do} ${found.host}`;
  };

  it('gets a vote only as the third', () => {
    expect(next('h1', 's1 s2')).toBe('');
    expect(next('h1 h2', 's1 s2')).toBe('promote s1');
    expect(next('h1 h2 s1', 's2')).toBe('');
    expect(next('h1 h2 h3', 's1 s2')).toBe('');
    expect(next('h1 h2 h3 h4', 's1')).toBe('');
  });

  it('does not get the vote of a host that is late, silent or being replaced', () => {
    expect(next('h1', 's1 h2', { down: ['h2'] })).toBe('');
    expect(next('h1 h2', 's1 h3', { down: ['h3'] })).toBe('');
    expect(next('h1 h2', 's1', { abandoned: ['h3'] })).toBe('');
    expect(next('h1 h2 h3 h4 h5', 's1', { lost: ['h2'] })).toBe('');
  });

  it('gives up a vote that is not the third, after its successor has one', () => {
    expect(next('h1 s1')).toBe('demote s1');
    expect(next('h1 h2 s1', 'h3', { down: ['h3'] })).toBe('');
    expect(next('h1 h2 s1', 'h3')).toBe('promote h3');
    expect(next('h1 h2 s1 h3')).toBe('demote s1');
    expect(next('h1 h2 s1 h3', '', { leader: 's1' })).toBe('remove s1');
    expect(next('h1 h2 s1 s2', '', { down: ['s2'] })).toBe('demote s2');
  });

  it('keeps its vote while the others that answer are no majority', () => {
    expect(next('h1 h2 h3 h4 s1', '', { down: ['h1', 'h2'] })).toBe('');
  });

  it("hands the third vote to another standby's host if it is silent for long", () => {
    expect(next('h1 h2 s1', 's2', { down: ['s1'] })).toBe('');
    expect(next('h1 h2 s1', '', { lost: ['s1'] })).toBe('');
    expect(next('h1 h2 s1', 's2', { lost: ['s1'] })).toBe('remove s1');
    expect(next('h1 h2', 's1 s2', { lost: ['s1'] })).toBe('promote s2');
  });
});

/** `zones` has a letter for each of h1, h2, …, or `-` for a host without a zone. */
describe('with zones', () => {
  const hostsOf = (zones: string): string[] => zones.split('').map((_, index) => `h${index + 1}`);
  const first = (count: number, zones: string): Conf => ({
    voters: hostsOf(zones).slice(0, count),
    learners: hostsOf(zones).slice(count),
  });
  const next = (conf: Conf, zones: string, patch: Parameters<typeof step>[2] = {}): VoterStep =>
    step(conf, hostsOf(zones), { joined: hostsOf(zones), zones, ...patch });

  it('gives a free seat to the zone with the fewest votes', () => {
    expect(next(first(3, 'aababc'), 'aababc', { ready: ['h4'] })).toEqual({
      do: 'choose',
      host: 'h6',
    });
  });

  it('moves a vote out of a zone with the majority, but not that of the leader or a primary', () => {
    const zones = 'aaabbc';
    expect(next(first(5, zones), zones)).toEqual({ do: 'choose', host: 'h6' });
    expect(next(first(5, zones), zones, { ready: ['h6'] })).toEqual({ do: 'promote', host: 'h6' });
    expect(next(first(6, zones), zones, { leader: 'h1', writing: ['h2'] })).toEqual({
      do: 'demote',
      host: 'h3',
    });
  });

  it('moves none while a voter is silent, to a host without a zone, or for no gain', () => {
    expect(next(first(5, 'aaabbc'), 'aaabbc', { down: ['h4'] })).toBeNull();
    for (const zones of ['aaabb-', 'aabbcd', 'aaabbb', '------'])
      expect(next(first(5, zones), zones), zones).toBeNull();
  });

  it('comes to rest with five voters, of which no zone has three if that can be avoided', async () => {
    const layouts = fc.array(fc.constantFrom('a', 'b', 'c', 'd'), { minLength: 5, maxLength: 9 });
    await fc.assert(
      fc.property(layouts, fc.integer({ min: 1, max: 5 }), (letters, founders) => {
        const zones = letters.join('');
        const voters = new Set(first(founders, zones).voters);
        const ready = [...voters];
        for (let round = 0; ; round += 1) {
          expect(round).toBeLessThan(20);
          const learners = hostsOf(zones).filter((host) => !voters.has(host));
          const taken = next({ voters: [...voters], learners }, zones, { ready, leader: 'h1' });
          if (taken === null) break;
          if (taken.do === 'choose') ready.push(taken.host);
          else if (taken.do === 'promote') voters.add(taken.host);
          else voters.delete(taken.host);
        }
        const sizes = (hosts: string[]): number[] =>
          [...new Set(letters)].map(
            (zone) => hosts.filter((host) => zones[Number(host.slice(1)) - 1] === zone).length,
          );
        const seats = sizes(hostsOf(zones)).reduce((sum, size) => sum + Math.min(size, 2), 0);
        expect(voters.size).toBe(5);
        expect(Math.max(...sizes([...voters])) <= 2).toBe(seats >= 5);
      }),
    );
  });
});
