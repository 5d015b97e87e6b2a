/**
 * To finish within minutes, `npm test` skips long tests that only vary the conditions of shorter
 * ones. PGORBIT_TESTS=all runs them too, and runs all suites on every version of PostgreSQL.
 */
import { test } from 'vitest';

export const EVERYTHING = process.env['PGORBIT_TESTS'] === 'all';

/** This text is appended to the names of skipped tests and suites. */
export const ONLY_WITH_ALL = 'skipped: runs only with PGORBIT_TESTS=all';

/** Like `test`, for a test that only PGORBIT_TESTS=all runs. */
export function longTest(name: string, body: () => Promise<void>): void {
  test.skipIf(!EVERYTHING)(`${name}${EVERYTHING ? '' : ` (${ONLY_WITH_ALL})`}`, body);
}
