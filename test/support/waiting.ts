import { childrenOf, commandOf } from '../../src/system/proc.ts';

/** How many of pgorbit's sessions on this postmaster wait for a lock, by their process titles. */
export const waitingOn = (postmaster: number, title = /pgorbit_.* waiting/): number =>
  childrenOf(postmaster).filter((child) => title.test(commandOf(child).join(' '))).length;
