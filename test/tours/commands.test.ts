import { expect, test } from 'vitest';
import { allCommands } from '../support/every-command.ts';
import { commandOf, namedInTours, performs } from './tour.ts';

// This loads the whole command line, which on a busy machine exceeds the time limit of a test.
const commands = await allCommands();

test('every command is in a tour, and the tours name only commands', () => {
  expect(new Set(namedInTours().map(commandOf))).toEqual(new Set(commands));
});

test.each([
  'adopt --finish',
  'branch create --at',
  'host rm --force',
  'promote --as',
  'restore --as',
  'restore --in-place',
  'restore --undo',
  'upgrade --major',
  'upgrade --major --rehearse',
  'upgrade --rollback',
])('`%s`, which is an operation of its own, is in a tour', (named) => {
  expect(namedInTours()).toContain(named);
});

test.each([
  ['restart n2 --json', 'restart', true],
  ['restore --yes --in-place', 'restore --in-place', true],
  ['restore --as copy', 'restore --in-place', false],
  ['backup ls', 'backup ls', true],
  ['backup ls', 'backup', false],
  ['up --dry-run', 'up', false],
])('whether `%s` performs `%s` is %s', (args, named, expected) => {
  expect(performs(args.split(' '), named)).toBe(expected);
});
