/** The duration and result of each test file's last run. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { Reporter, TestModule } from 'vitest/node';
import { ROOT } from '../support/built.ts';
import { skippedIn, type SkippedTest } from './skipped.ts';

/** `passed` is missing if the file has not run since the last fresh start. */
export type Results = Record<
  string,
  { seconds: number; passed?: boolean; skipped?: SkippedTest[] }
>;

export const resultsFile = (run: 'quick' | 'long'): string =>
  join(ROOT, '.cache', `${run}-tests.json`);

export const readResults = (file: string): Results =>
  existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Results) : {};

const pathOf = ({ moduleId }: TestModule): string => relative(ROOT, moduleId);

function writeResults(file: string, results: Results): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(`${file}.${process.pid}`, `${JSON.stringify(results, null, 2)}\n`, { flush: true });
  renameSync(`${file}.${process.pid}`, file);
}

/** Makes a fresh start for these test files. Their durations stay. */
export function forgetVerdicts(file: string, paths: readonly string[]): void {
  const results = readResults(file);
  for (const path of paths) delete results[path]?.passed;
  writeResults(file, results);
}

/**
 * Vitest keeps an unhandled error apart from the result of the file that has caused it. It names
 * that file only if the thrown value is an object; any file may have caused another one.
 */
function mayHaveCaused({ moduleId }: TestModule, error: unknown): boolean {
  const { VITEST_TEST_PATH: path, type } = error as { VITEST_TEST_PATH?: string; type?: string };
  return path === undefined
    ? /^(Unhandled Rejection|Uncaught Exception)$/.test(type ?? '')
    : path === moduleId;
}

/** Adds each result to `file` at once, so that an interrupted run can be continued. */
export function recording(file: string, counts: (path: string) => boolean): Reporter {
  let isCancelled = false;
  let unhandled = (): unknown[] => [];
  const hasPassed = (module: TestModule): boolean =>
    ['passed', 'skipped'].includes(module.state()) &&
    !unhandled().some((error) => mayHaveCaused(module, error));
  const record = (module: TestModule): void => {
    // After Ctrl-C, the tests that have not run count as skipped, and their file as passed.
    if (isCancelled || !counts(pathOf(module))) return;
    const { collectDuration, duration } = module.diagnostic();
    const seconds = Math.round((collectDuration + duration) / 1000);
    const result = { seconds, passed: hasPassed(module), skipped: skippedIn(module) };
    writeResults(file, { ...readResults(file), [pathOf(module)]: result });
  };
  return {
    onInit(vitest) {
      vitest.onCancel(() => void (isCancelled = true));
      unhandled = () => vitest.state.getUnhandledErrors();
    },
    onTestModuleEnd: record,
    // An error can arrive after the end of its file, and a file whose process has died has no end.
    onTestRunEnd(modules) {
      for (const module of modules) if (!hasPassed(module)) record(module);
    },
  };
}
