import { childrenOf, commandOf } from '../../src/system/proc.ts';

/** How many of pgorbit's sessions on this postmaster wait for a lock, by their process titles. */
export const waitingOn = (postmaster: number): number =>
  childrenOf(postmaster).filter((child) => /pgorbit_.* waiting/.test(commandOf(child).join(' ')))
    .length;
