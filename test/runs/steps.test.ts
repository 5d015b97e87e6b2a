import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryFolder } from '../../src/system/testing/fixtures.ts';
import { exitCodeOf, runSteps, tableOf, type Outcomes, type Step } from './steps.ts';

test('a run goes on after a failure, and its continuation repeats only what has not passed', async () => {
  const log = join(temporaryFolder(), 'log');
  const step = (name: string, check: string): Step => ({
    name,
    command: ['sh', '-c', `echo ${name} $1 >> "$0"; ${check}`, log],
    continueOption: '--continue',
    reset: () => appendFileSync(log, `reset ${name}\n`),
  });
  const steps = [
    step('bad', 'test -n "$1"'),
    step('good', 'true'),
    { ...step('absent', 'true'), whyNot: async () => 'no tool' },
  ];
  const outcomes: Outcomes = {};
  await runSteps(steps, outcomes, () => {});
  expect(tableOf(steps, outcomes)).toMatch(
    /^bad +failed.*\ngood +passed.*\nabsent +could not run +no tool$/,
  );
  expect(exitCodeOf(steps, outcomes)).toBe(1);
  await runSteps(steps, outcomes, () => {});
  expect(readFileSync(log, 'utf8')).toBe(
    'reset bad\nbad\nreset good\ngood\nreset absent\nbad --continue\nreset absent\n',
  );
  expect([steps, steps.slice(0, 2)].map((some) => exitCodeOf(some, outcomes))).toEqual([2, 0]);
});

test('an interrupted step has not passed, whatever its exit code', async () => {
  const stop = new AbortController();
  const steps = ['first', 'second'].map((name) => ({ name, command: ['true'] }));
  const outcomes: Outcomes = {};
  await runSteps(steps, outcomes, () => stop.abort(), stop.signal);
  expect(tableOf(steps, outcomes)).toMatch(/^first +interrupted\nsecond +not begun$/);
});
