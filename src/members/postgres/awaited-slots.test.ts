import { assert, integer, property, subarray } from 'fast-check';
import { expect, it } from 'vitest';
import { slotName } from '../../decide/group/goals.ts';
import { synchronousNames } from '../../decide/group/quorum.ts';
import { specOf } from '../../decide/group/testing/build.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { awaitedSlots } from './awaited-slots.ts';

const [NEAR, FAR] = ['0/10000000', '0/1000000'];

/** @param streaming the flush position by application_name. The term is 7. */
function awaited(
  count: number,
  streaming: Record<string, string>,
  { loggers = [], ...patch }: Partial<GroupSpec> & { loggers?: string[] } = {},
): string[] {
  const names = Array.from({ length: count }, (_, i) => `n${i + 1}`);
  const spec = specOf(names, { storage: 'local', volume: null, commit: 'quorum', ...patch });
  for (const name of loggers) if (name in spec.members) spec.members[name]!.role = 'logger';
  const followers = Object.entries(streaming).map(([name, flush]) => ({
    name,
    flush,
    replay: flush,
    synchronous: true,
  }));
  const goal = {
    kind: 'primary',
    change: 0,
    slots: names.slice(1).map(slotName),
    synchronousNames: synchronousNames(spec.commit === 'quorum' ? names : [], 'n1', 7),
  } as const;
  return awaitedSlots({ spec, term: 7 }, goal, { followers, lsn: NEAR }).map((slot) =>
    slot.replace('pgorbit_', ''),
  );
}

it.each<[string, Record<string, string>, string[]]>([
  ['both replicas keep up', { 'n2@7': NEAR, 'n3@7': NEAR }, ['n2', 'n3']],
  ['one is absent', { 'n3@7': NEAR }, ['n3']],
  ['one is far behind', { 'n2@7': FAR, 'n3@7': NEAR }, ['n3']],
  ['both are far behind', { 'n2@7': FAR, 'n3@7': FAR }, ['n2']],
  ['one has not proved its WAL', { 'n2@0': NEAR, 'n3@7': FAR }, ['n3']],
  ['both are absent', {}, ['n2', 'n3']],
])('of three voters, if %s', (_, streaming, expected) => {
  expect(awaited(3, streaming)).toEqual(expected);
});

it('names a logger only in the place of a replica', () => {
  expect(awaited(3, { 'n2@7': NEAR, 'n3@7': NEAR }, { loggers: ['n2'] })).toEqual(['n3']);
  expect(awaited(3, { 'n2@7': NEAR }, { loggers: ['n2'] })).toEqual(['n2']);
});

it('waits for an absent asynchronous replica, unless the storage is shared', () => {
  const streaming = { 'n2@7': NEAR };
  expect(awaited(3, streaming, { commit: 'async' })).toEqual(['n2', 'n3']);
  expect(awaited(3, streaming, { commit: 'async', storage: 'shared' })).toEqual(['n2']);
});

it('names at least half of the voters, and no absent one if enough stream', async () => {
  const others = ['n2', 'n3', 'n4', 'n5', 'n6', 'n7'];
  const some = subarray(others);
  await assert(
    property(integer({ min: 2, max: 7 }), some, some, some, (count, up, far, loggers) => {
      const present = others.slice(0, count - 1).filter((name) => up.includes(name));
      const flushes = present.map((name) => [`${name}@7`, far.includes(name) ? FAR : NEAR]);
      const named = awaited(count, Object.fromEntries(flushes), { loggers });
      const needed = Math.floor(count / 2);
      expect(named.length).toBeGreaterThanOrEqual(needed);
      expect(named.every((name) => present.includes(name))).toBe(present.length >= needed);
    }),
  );
});
