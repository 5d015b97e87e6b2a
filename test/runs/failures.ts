/** Prints a file's first failure as soon as the file has ended. */
import { relative } from 'node:path';
import type { Reporter } from 'vitest/node';
import { ROOT } from '../support/built.ts';

/** The long tests repeat them last, where a log that is cut short still has them. */
export const firstFailures: string[] = [];

/** Vitest prints errors only at the end, which may be an hour away. */
export const FAILURES_AT_ONCE: Reporter = {
  onTestModuleEnd(module) {
    const errors = [
      ...[module, ...module.children.allSuites()].flatMap((suite) => suite.errors()),
      ...[...module.children.allTests('failed')].flatMap((test) => test.result().errors ?? []),
    ];
    // Later failures are usually consequences of the first.
    for (const { stack, message, diff } of errors.slice(0, 1)) {
      const text = `First failure in ${relative(ROOT, module.moduleId)}: ${stack ?? message}\n${String(diff ?? '')}`;
      firstFailures.push(text);
      console.log(text);
    }
  },
};
