import { expect, it } from 'vitest';
import { isOfFamily, type EventKind } from './event-kinds.ts';

it('finds a family by its first words, also for a kind of a later release', () => {
  expect(isOfFamily('backup-test-failed', 'branch-', 'backup-test')).toBe(true);
  expect(isOfFamily('backup-copied' as EventKind, 'backup-')).toBe(true);
  expect(isOfFamily('branch-created', 'backup')).toBe(false);
});

it('does not compile with a misspelt kind or prefix', () => {
  // @ts-expect-error The kind is not listed.
  expect(isOfFamily('backup-dnoe', 'branch-')).toBe(false);
  // @ts-expect-error No kind begins with this word.
  expect(isOfFamily('backup-done', 'bakup-')).toBe(false);
});
