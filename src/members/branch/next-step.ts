/** What an agent does next for a branch on which nobody is working. Pure. */
import { reserveOf } from '../../model/space.ts';
import type { BranchFile } from '../../contract/copies.ts';
import type { SpaceFacts } from '../../volume/space.ts';

export interface BranchFacts {
  state: BranchFile['state'];
  isExpired: boolean;
  runs: boolean;
  isClusterStopped: boolean;
  /** Of the file system with its data; null if that can't be read. */
  space: Pick<SpaceFacts, 'total' | 'free'> | null;
}

export type BranchStep = 'remove' | 'give-up' | 'stop' | 'make-room' | 'start' | 'refresh' | 'rest';

/** A running branch stops at half of the reserve, and starts again when all of it is free. */
const lacksRoom = ({ space, runs }: BranchFacts): boolean =>
  space !== null && space.free < reserveOf(space.total) / (runs ? 2 : 1);

const STEPS: readonly [BranchStep, (facts: BranchFacts) => boolean][] = [
  ['remove', ({ state, isExpired }) => state === 'removing' || isExpired],
  // The agent that was creating it has exited. It may still have its source's passwords.
  ['give-up', ({ state }) => state === 'creating'],
  ['rest', ({ state }) => state === 'failed'],
  ['stop', ({ isClusterStopped }) => isClusterStopped],
  ['make-room', lacksRoom],
  ['start', ({ runs }) => !runs],
];

export const nextStep = (facts: BranchFacts): BranchStep =>
  STEPS.find(([, applies]) => applies(facts))?.[0] ?? 'refresh';
