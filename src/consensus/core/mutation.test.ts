/**
 * Checks the tests themselves: with one safety rule disabled, the random schedules must find a
 * violation.
 */
import { array, assert, boolean, constantFrom, nat, property, record } from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Network, type NetworkOptions } from './testing/network.ts';

const schedule = array(nat(2 ** 31), { minLength: 40, maxLength: 220, size: 'max' });
const shape = record({
  voters: constantFrom(3, 5),
  spares: constantFrom(0),
  seed: nat(1000),
  storm: boolean(),
});

/**
 * Returns the violation in the first failing schedule, or null if all `runs` pass. The seeds were
 * chosen to find it quickly.
 */
function firstViolation(
  broken: Partial<NetworkOptions>,
  runs: number,
  seed = 7,
): Promise<string | null> {
  return assert(
    property(shape, schedule, (options, choices) => {
      const network = new Network({ ...options, ...broken });
      for (const choice of choices) network.act(choice);
    }),
    { numRuns: runs, seed, endOnFailure: true },
  ).then(
    () => null,
    (error: Error) => String(error.cause),
  );
}

describe('the random schedules detect', () => {
  it("votes that ignore the state of the candidate's log", async () => {
    expect(await firstViolation({ disabledRules: ['vote-log-check'] }, 3000)).toMatch(
      /leader completeness|state machine safety|committed/,
    );
  });

  it('entries of an earlier term that are committed by counting replicas', async () => {
    expect(await firstViolation({ disabledRules: ['commit-own-term'] }, 3000, 3)).toMatch(
      /leader completeness|state machine safety|committed/,
    );
  });

  it('replies that are sent before the state they confirm is on disk', async () => {
    expect(await firstViolation({ sendBeforePersist: true }, 3000, 2)).toMatch(
      /election safety|both lead|lost entries|leader completeness|state machine safety|committed/,
    );
  });

  it('reads that a leader answers without confirming its leadership', async () => {
    expect(await firstViolation({ disabledRules: ['read-quorum'] }, 3000)).toMatch(
      /linearizable reads/,
    );
  });

  it('votes that a node grants although it has recently heard from a leader', async () => {
    expect(
      await firstViolation({ disabledRules: ['vote-promise'], lockstep: true }, 3000, 6),
    ).toMatch(/mandate/);
  });

  it('nothing while all rules are enabled', async () => {
    expect(await firstViolation({}, 300)).toBeNull();
    expect(await firstViolation({ lockstep: true }, 100)).toBeNull();
  });
});
