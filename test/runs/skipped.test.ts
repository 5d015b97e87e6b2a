import { expect, test } from 'vitest';
import { skippedLine } from './skipped.ts';

test('skipped tests are counted by their reasons, however those are given', () => {
  expect(
    skippedLine([
      { name: 'a volume (needs root) > grows' },
      { name: 'a lab (skipped: needs root) > boots' },
      { name: 'on btrfs (skipped: mkfs (btrfs) is missing) > clones (twice)' },
      { name: 'a key', note: 'age is not installed' },
      { name: 'a forgotten test' },
    ]),
  ).toBe(
    'Tests skipped for lack of a tool: 2 (needs root), 1 (mkfs (btrfs) is missing), 1 (age is not installed), ' +
      '1 (no reason is given for "a forgotten test"). docs/testing.md lists the tools.',
  );
});

test('tests of another level, engine or version lack nothing', () => {
  expect(
    skippedLine([
      { name: 'a volume (needs root) > is lost (left to npm run test:long)' },
      { name: 'with the default engine > moves shards (only with Citus)' },
    ]),
  ).toBe('No test was skipped for lack of a tool.');
});
