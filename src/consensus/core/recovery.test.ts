/** Raft's safety properties under random schedules in which disks are wiped or go back in time. */
import { array, assert, boolean, constantFrom, nat, property, record } from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Network, type NetworkOptions } from './testing/network.ts';

const schedule = array(nat(2 ** 31), { minLength: 40, maxLength: 220, size: 'max' });
const shape = record({
  voters: constantFrom(2, 3, 3, 3, 4, 5),
  spares: constantFrom(0, 0, 1, 2),
  seed: nat(1000),
  storm: boolean(),
  lockstep: boolean(),
  disks: constantFrom('doubted', 'faulty', 'faulty', 'faulty'),
});

function play(options: NetworkOptions, choices: number[]): Network {
  const network = new Network(options);
  for (const choice of choices) network.act(choice);
  return network;
}

describe('Raft with one disk at a time that is wiped or goes back', () => {
  it('stays safe, and ends with equal states', async () => {
    let replaced = 0;
    let highest = 0;
    await assert(
      property(shape, schedule, (options, choices) => {
        const network = play(options, choices);
        replaced += network.replaced;
        highest = Math.max(highest, network.invariants.highest);
        network.recover();
        const leaders = network.nodes.filter(({ raft }) => raft!.status().role === 'leader');
        expect(leaders).toHaveLength(1);
        const { conf, committed } = leaders[0]!.raft!.status();
        for (const node of network.nodes) {
          if (![...conf.voters, ...conf.learners].includes(node.id)) continue;
          expect(node.raft!.status()).toMatchObject({ applied: committed, recovery: null });
          expect(node.machine).toEqual(leaders[0]!.machine);
        }
      }),
      { numRuns: 200, seed: 1 },
    );
    expect(replaced).toBeGreaterThan(150);
    expect(highest).toBeGreaterThan(20);
  });

  it('is found unsafe if nodes believe their disks', async () => {
    const checked = assert(
      property(shape, schedule, (options, choices) => {
        play({ ...options, spares: 0, disabledRules: ['recovery'] }, choices);
      }),
      { numRuns: 3000, seed: 1, endOnFailure: true },
    );
    expect(await checked.catch((error: Error) => String(error.cause))).toMatch(
      /election safety|both lead|leader completeness|state machine safety|committed/,
    );
  });
});
