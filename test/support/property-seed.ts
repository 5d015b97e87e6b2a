/** Makes fast-check use the seed of the run. Vitest loads this before each file of unit tests. */
import { configureGlobal } from 'fast-check';
import { SEED } from '../../src/system/testing/random.ts';

configureGlobal({ seed: SEED });
