/** Finds Citus for tests and benchmarks, which run without it where it is not installed. */
import { findEngine, type Engine } from '../../engine/find.ts';
import { errnoOf } from '../../system/errors.ts';

/** The reason that the names of skipped suites show. */
export const NO_CITUS = 'skipped: Citus is not installed';

/** Throws `engine-missing` with instructions. */
export const requireCitus = (): Promise<Engine> =>
  findEngine({ kind: 'postgres', version: null, bin: null, needsCitus: true }, '');

export const findCitus = (): Promise<Engine | null> =>
  requireCitus().catch((error: unknown) => {
    if (errnoOf(error) !== 'engine-missing') throw error;
    return null;
  });
