import { assert, constantFrom, integer, pre, property } from 'fast-check';
import { expect, test } from 'vitest';
import { type Disk, movedWal, refusalOf, shortageOf, waitForRoom } from './space.ts';

const MB = 2 ** 20;
const disk = (id: string, free: number): Disk => ({
  id,
  place: id,
  freeBytes: free * MB,
  totalBytes: 2000 * MB,
});

test('freeing what the hint asks for is enough', async () => {
  const size = integer({ min: 0, max: 2 ** 32 });
  const work = constantFrom('restore', 'upgrade', 'copy', 'undo', 'reclone', 'rewind');
  await assert(
    property(work, size, size, size, (kind, freeBytes, dataBytes, walBytes) => {
      const on = (free: number) =>
        shortageOf(kind, [{ disk: { ...disk('a', 0), freeBytes: free }, dataBytes, walBytes }]);
      const shortage = on(freeBytes);
      pre(shortage !== null);
      const missing = Number(/^free (\d+) MB/.exec(refusalOf(shortage, {}).hint)![1]);
      expect(on(freeBytes + missing * MB)).toBeNull();
    }),
  );
});

test('two paths on one file system add up', () => {
  const beside = (id: string) =>
    shortageOf('restore', [
      { disk: disk('a', 500), dataBytes: 200 * MB },
      ...movedWal(disk(id, 500), 100 * MB),
    ]);
  expect(beside('b')).toBeNull();
  expect(beside('a')).toMatchObject({ neededBytes: 586 * MB });
});

test('a full disk for WAL suffices if its former WAL is deleted first', () => {
  expect(shortageOf('restore', movedWal(disk('wal', 0), 100 * MB))).not.toBeNull();
  expect(shortageOf('restore', movedWal(disk('wal', 0), 100 * MB, 400 * MB))).toBeNull();
});

test('the hint names --discard unless nothing is set aside', () => {
  const hint = (hasAside?: boolean) =>
    waitForRoom('reclone', [{ disk: disk('a', 1), dataBytes: MB }], { hasAside })?.hint;
  expect(hint(true)).toContain('restore --discard');
  expect(hint()).toContain('restore --discard');
  expect(hint(false)).toBe('free that much on a');
});
