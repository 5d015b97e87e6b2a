/** The sharding engines that tests run against. Citus is looked for in the same places as by `up`. */
import { describe } from 'vitest';
import type { ShardingSettings } from '../../model/spec.ts';
import { findCitus, NO_CITUS } from './find-citus.ts';

const citus = await findCitus();

/** Declares the tests of `body` for the default engine on each of `versions`, and for Citus. */
export function describeEngines(
  versions: readonly number[],
  body: (engine: ShardingSettings['engine'], version: number) => void,
): void {
  describe.each(versions)('with the default engine on PostgreSQL %i', (version) =>
    body('postgres', version),
  );
  describe.skipIf(!citus)(`with Citus${citus ? '' : ` (${NO_CITUS})`}`, () =>
    body('citus', citus?.major ?? 0),
  );
}
