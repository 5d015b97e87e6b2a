/** The program that sweepIfInterrupted() starts. */
import { Lab } from '../../chaos/machines/lab.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { isRoot } from '../../src/system/paths/trust.ts';
import { sweepStale } from './stale.ts';

/** Vitest's workers outlive it for a moment, and what a living process owns is not removed. */
const PAUSES_MS = [0, 2_000, 8_000, 20_000];

for (const pause of PAUSES_MS) {
  await sleep(pause);
  // What fails is tried again, and the next run reports it.
  await Promise.allSettled([sweepStale(), isRoot() && Lab.sweep()]);
}
