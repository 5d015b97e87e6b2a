/** Says in one line what a run has skipped because the machine lacks something. */
import type { Reporter, TestModule } from 'vitest/node';

export interface SkippedTest {
  name: string;
  note?: string | undefined;
}

/** These are not meant to run here: they belong to another level, engine or version. */
const NOT_MEANT = /\((left to|only (with|from|before|on)) /;
const REASON = /\((?:skipped: |(?=needs? ))((?:[^()]|\([^()]*\))+)\)/;

export function skippedLine(tests: readonly SkippedTest[]): string {
  const counts = new Map<string, number>();
  for (const { name, note } of tests.filter((test) => !NOT_MEANT.test(test.name))) {
    const reason = note ?? REASON.exec(name)?.[1] ?? `no reason is given for "${name}"`;
    counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }
  if (counts.size === 0) return 'No test was skipped for lack of a tool.';
  const parts = [...counts].map(([reason, count]) => `${count} (${reason})`);
  return `Tests skipped for lack of a tool: ${parts.join(', ')}. docs/testing.md lists the tools.`;
}

/** A filter skips tests too, and so does a failed hook. */
const isWhole = (module: TestModule): boolean =>
  module.ok() && !module.project.globalConfig.testNamePattern;

export const skippedIn = (module: TestModule): SkippedTest[] =>
  [...(isWhole(module) ? module.children.allTests('skipped') : [])].map((test) => ({
    name: test.fullName,
    note: (test.result() as { note?: string }).note,
  }));

export const SKIPPED: Reporter = {
  onTestRunEnd(modules) {
    if (modules.some(isWhole)) console.log(skippedLine(modules.flatMap(skippedIn)));
  },
};
