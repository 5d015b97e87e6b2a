/** Checks Raft's safety properties under random schedules. testing/invariants.ts defines them. */
import { array, assert, boolean, constantFrom, nat, property, record } from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Network, type NetworkOptions } from './testing/network.ts';

const schedule = array(nat(2 ** 31), { minLength: 40, maxLength: 220, size: 'max' });
const shape = record<NetworkOptions>({
  voters: constantFrom(1, 2, 3, 3, 4, 5),
  spares: constantFrom(0, 0, 1, 2),
  seed: nat(1000),
  storm: boolean(),
});

function play(options: NetworkOptions, choices: number[]): Network {
  const network = new Network(options);
  for (const choice of choices) network.act(choice);
  return network;
}

/**
 * The leader of two voters commits its own removal and steps down with the longer log. The other
 * voter does not learn of the commit, and still needs the vote of the former leader. A leader must
 * be elected nevertheless.
 */
const REMOVED_LEADER: [NetworkOptions, number[]] = [
  { voters: 2, spares: 0, seed: 308, storm: false },
  [
    0, 705755930, 0, 636765240, 694367296, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1624749860, 0,
    0, 0, 1000165167, 16, 0, 1360072491, 0, 0, 0, 0, 0, 0, 801252530, 526347265, 20, 12, 20,
    2146435040,
  ],
];

describe('Raft under random schedules', () => {
  it('keeps election safety, log matching, leader completeness, state machine safety and linearizable reads', async () => {
    let highest = 0;
    let reads = 0;
    let terms = 0;
    await assert(
      property(shape, schedule, (options, choices) => {
        const network = play(options, choices);
        highest = Math.max(highest, network.invariants.highest);
        reads += network.invariants.answeredReads;
        terms = Math.max(terms, network.invariants.terms);
      }),
      { numRuns: 300 },
    );
    // Make sure that something has happened in the schedules.
    expect(highest).toBeGreaterThan(20);
    expect(reads).toBeGreaterThan(100);
    expect(terms).toBeGreaterThan(5);
  });

  it('has at most one mandate at a time, and none while a newer leader exists', async () => {
    let terms = 0;
    await assert(
      property(shape, schedule, (options, choices) => {
        terms += play({ ...options, lockstep: true }, choices).invariants.terms;
      }),
      { numRuns: 150 },
    );
    expect(terms).toBeGreaterThan(150);
  });

  it('recovers with equal states once all failures end', async () => {
    await assert(
      property(shape, schedule, (options, choices) => {
        const network = play(options, choices);
        network.recover();
        const leaders = network.nodes.filter(({ raft }) => raft!.status().role === 'leader');
        expect(leaders).toHaveLength(1);
        const { conf, committed } = leaders[0]!.raft!.status();
        expect(leaders[0]!.raft!.status().committedInTerm).toBe(true);
        for (const node of network.nodes.filter(
          ({ id }) => conf.voters.includes(id) || conf.learners.includes(id),
        )) {
          expect(node.raft!.status().applied).toBe(committed);
          expect(node.machine).toEqual(leaders[0]!.machine);
        }
      }),
      { numRuns: 150, examples: [REMOVED_LEADER] },
    );
  });
});
