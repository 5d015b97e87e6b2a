import { expect, test } from 'vitest';
import { RELEASE } from '../../contract/release.ts';
import { lateVotes } from './votes.ts';

const late = { host: 'h3', state: 'follower', release: RELEASE, voter: false } as const;
const voters = (length: number) => Array.from({ length }, () => ({ ...late, voter: true }));

test('a change waits for the vote of a new host', () => {
  expect(lateVotes([...voters(2), late], {})).toEqual(['the agent of h3 has no vote yet']);
});

test('it does not wait for a host that is away, is old, or is not needed', () => {
  expect(lateVotes([{ ...late, state: 'unreachable' }], {})).toEqual([]);
  expect(lateVotes([{ ...late, release: '0.1.0' }], {})).toEqual([]);
  expect(lateVotes([...voters(5), late], {})).toEqual([]);
});

test('waits until a vote has moved out of a zone with the majority', () => {
  const inZones = (count: number): Parameters<typeof lateVotes>[0] =>
    ['a', 'a', 'a', 'b', 'b', 'c'].map((zone, index) => ({
      host: `h${index + 1}`,
      zone,
      state: 'follower',
      release: RELEASE,
      voter: index < count,
    }));
  expect(lateVotes(inZones(5), {})).toEqual(['the agent of h6 has no vote yet']);
  expect(lateVotes(inZones(6), {})).toEqual(['a vote of the agents is moving to another zone']);
  expect(
    lateVotes(
      inZones(6).map((one) => ({ ...one, voter: one.host !== 'h1' })),
      {},
    ),
  ).toEqual([]);
});

test("it waits for the vote of a standby's host only if it is the third, and until a fourth is gone", () => {
  const far = { isForStandbys: true };
  const agents = (count: number, voting: number): Parameters<typeof lateVotes>[0] =>
    Array.from({ length: count }, (_, i) => ({ ...late, host: `h${i + 1}`, voter: i < voting }));
  expect(lateVotes(agents(3, 2), { h1: {}, h2: {}, h3: far })).toEqual([
    'the agent of h3 has no vote yet',
  ]);
  const four = { h1: {}, h2: {}, h3: {}, h4: far };
  expect(lateVotes(agents(4, 3), four)).toEqual([]);
  expect(lateVotes(agents(4, 4), four)).toEqual(["a standby's host still has a vote"]);
});
