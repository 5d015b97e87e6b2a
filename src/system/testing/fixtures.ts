/** Helpers that tests of all folders share. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';

/** Creates a folder that is deleted after the current test and its `afterEach` hooks. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgorbit-unit-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A list of functions that `hook` (`afterEach` or `afterAll`) calls, the newest first. */
export function cleanUpIn(hook: (run: () => Promise<void>) => void): (() => unknown)[] {
  const steps: (() => unknown)[] = [];
  hook(async () => {
    for (const step of steps.splice(0).toReversed()) await step();
  });
  return steps;
}

/** The error with which a promise is rejected, or the text `no error`. */
export const errorOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'no error',
    (error: unknown) => error,
  );
