/** The three depths of a test file: in `npm run test:tours`, in `test:long`, and with PGORBIT_TESTS=all. */
import { test } from 'vitest';

const level = process.env['PGORBIT_TESTS'];

/** Whether tests are repeated on other versions of PostgreSQL, other file systems and more seeds. */
export const EVERYTHING = level === 'all';

/** False in `npm run test:tours`, which runs only the quick part of a file that has long tests too. */
export const WITH_LONG = EVERYTHING || level === 'long';

/** This text is appended to the names of long tests and suites. */
export const LONG_NOTE = WITH_LONG ? '' : ' (left to npm run test:long)';

/** The same for repetitions. */
export const ALL_NOTE = EVERYTHING ? '' : ' (left to PGORBIT_TESTS=all)';

/** Like `test`, for a test that `npm run test:tours` leaves out. */
export function longTest(name: string, body: () => Promise<void>): void {
  test.skipIf(!WITH_LONG)(`${name}${LONG_NOTE}`, body);
}
