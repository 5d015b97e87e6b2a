/** Says in one line what a run has skipped because the machine lacks something. */
import type { Reporter } from 'vitest/node';

/** These are not meant to run here: they belong to another level, engine or version. */
const NOT_MEANT = /\((left to|only (with|from|before|on)) /;
const REASON = /\((?:skipped: |(?=needs? ))((?:[^()]|\([^()]*\))+)\)/;

export function skippedLine(tests: readonly { name: string; note?: string | undefined }[]): string {
  const counts = new Map<string, number>();
  for (const { name, note } of tests.filter((test) => !NOT_MEANT.test(test.name))) {
    const reason = note ?? REASON.exec(name)?.[1] ?? `no reason is given for "${name}"`;
    counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }
  if (counts.size === 0) return 'No test was skipped for lack of a tool.';
  const parts = [...counts].map(([reason, count]) => `${count} (${reason})`);
  return `Tests skipped for lack of a tool: ${parts.join(', ')}. docs/testing.md lists the tools.`;
}

export const SKIPPED: Reporter = {
  onTestRunEnd(modules) {
    // A filter skips tests too, and so does a failed hook.
    const whole = modules.filter((one) => one.ok() && !one.project.globalConfig.testNamePattern);
    const tests = whole.flatMap(({ children }) => [...children.allTests('skipped')]);
    const noteOf = ({ note }: { state: string; note?: string | undefined }) => note;
    if (whole.length > 0)
      console.log(
        skippedLine(tests.map((test) => ({ name: test.fullName, note: noteOf(test.result()) }))),
      );
  },
};
