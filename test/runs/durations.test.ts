import { expect, test } from 'vitest';
import { readDurations, shardsOf, slowestFirst } from './durations.ts';
import { BEFORE_RELEASE, longFiles, matches } from './files.ts';

const DURATIONS = { a: 10, b: 200, c: 90, d: 90, e: 10 };

test('the slowest file starts first, and a new one counts as slow', () => {
  expect(slowestFirst(['d', 'a', 'new', 'c', 'b'], DURATIONS)).toEqual(['b', 'new', 'c', 'd', 'a']);
});

test('shards take equally long, and do not depend on the order of the files', () => {
  for (const files of ['abcde', 'edcba'])
    expect(shardsOf([...files], DURATIONS, 2)).toEqual([['b'], ['c', 'd', 'a', 'e']]);
});

test.each([1, 3, 1000])('%i shards have every file once', (count) => {
  expect(shardsOf(longFiles(), readDurations(), count).flat().sort()).toEqual(longFiles());
});

test('what is left to a release exists', () => {
  const files = longFiles();
  const names = Object.values(BEFORE_RELEASE).flat();
  expect(names.filter((name) => !files.some((file) => matches(file, [name])))).toEqual([]);
});
