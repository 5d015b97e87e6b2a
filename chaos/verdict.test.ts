import { expect, test } from 'vitest';
import { emptyHistory, type ClientHistory } from './clients/protocol.ts';
import type { Ack } from './history.ts';
import { topologyOf, type TopologyName } from './topologies.ts';
import { judge } from './verdict.ts';

const ack = (n: number, member: string, timeline: number): Ack => ({
  w: 1,
  n,
  sent: n * 10,
  acked: n * 10 + 1,
  member,
  timeline,
});
const sight = (recovery: boolean) => ({ w: 1, n: 3, at: 0, member: 'n2', recovery });

/** The primary has the rows 1 and 2. */
const failures = (history: Partial<ClientHistory>, name: TopologyName = 'three-node') =>
  judge(topologyOf(name), [{ ...emptyHistory(), ...history }], new Set(['1:1', '1:2'])).failures;

test('a round with a failover passes', () => {
  expect(failures({ acks: [ack(1, 'n1', 1), ack(2, 'n2', 2)] })).toEqual([]);
});

test.each<[string, Partial<ClientHistory>]>([
  ['1 acknowledged commits are missing', { acks: [ack(3, 'n1', 1)] }],
  ['acknowledged by an old primary', { acks: [ack(1, 'n2', 2), ack(2, 'n1', 1)] }],
  ['timeline 1 had several writers', { acks: [ack(1, 'n1', 1), ack(2, 'n2', 1)] }],
  ['1 rows were read and have disappeared', { sights: [sight(true)] }],
  ['sums of the bank', { sums: { looked: 2, wrong: [{ member: 'n1', at: 0, sum: 7 }] } }],
])('a round fails with "%s"', (message, history) => {
  expect(failures(history)).toEqual([expect.stringContaining(message)]);
});

test('with five voters, only rows that a replica showed may disappear', () => {
  expect(failures({ sights: [sight(true)] }, 'five')).toEqual([]);
  expect(failures({ sights: [sight(false)] }, 'five')).toHaveLength(1);
});
