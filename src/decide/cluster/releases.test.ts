import { expect, test } from 'vitest';
import { describeOutdated, isLater, outdated } from './releases.ts';
import { groupStatus, memberStatus } from './testing/specs.ts';

test.each([
  ['18.4', '18.7', true],
  ['18.9', '18.10', true],
  ['18.7', '18.7', false],
  ['18.7', '18.4', false],
  ['18.7', '19.0', false],
  ['19beta3', '19.0', false],
  ['20devel', '20devel', false],
])('running %s, installed %s: isLater() is %s', (runs, installed, expected) => {
  expect(isLater(runs, installed)).toBe(expected);
});

test('names the members that run an older release than is installed on their host', () => {
  const member = (name: string, runs: string, installed: string) =>
    memberStatus(name, { release: { runs, installed } });
  const group = groupStatus('main', [
    member('n1', '18.4', '18.7'),
    member('n2', '18.7', '18.7'),
    member('n3', '18.4', '18.7'),
    member('n4', '18.5', '18.7'),
    memberStatus('n5'),
  ]);
  expect(describeOutdated(outdated(group))).toEqual([
    'n1, n3 run PostgreSQL 18.4, and 18.7 is installed',
    'n4 runs PostgreSQL 18.5, and 18.7 is installed',
  ]);
});
