import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Point } from '../../model/history.ts';
import type { Promotion } from '../../model/record.ts';
import { Folder, type Second, type Values } from './fold.ts';

const PRIMARY: Values = { writes: 100, reads: 1, sessions: 5, lagMs: null, wal: 2_000 };
const REPLICA: Values = { writes: null, reads: 2, sessions: 3, lagMs: 4, wal: 2_000 };

const second = (
  members: Second['members'] = { n1: PRIMARY, n2: REPLICA },
  record: Partial<Second['record']> = {},
): Second => ({
  record: { group: 'main', term: 1, primary: 'n1', promotion: null, ...record },
  members,
});

/** The rows of the point that has these seconds. */
function folded(...seconds: Second[]): Point['groups'][string] {
  const folder = new Folder();
  for (const [i, one] of seconds.entries()) expect(folder.add(50_000 + i * 1000, [one])).toBeNull();
  const point = folder.add(60_000, []);
  expect(point?.time).toBe(50_000);
  return point!.groups['main']!;
}

test('a point has a row for each member, and one for the group', () => {
  expect(folded(second(), second({ n1: { ...PRIMARY, writes: 300 }, n2: REPLICA }))).toEqual({
    '': [[200, 100, 300], 3, 8, 4, 2_000],
    n1: [[200, 100, 300], 1, 5, null, 2_000],
    n2: [null, 2, 3, 4, 2_000],
  });
});

test.each<[string, Second]>([
  ['a change of the primary between two seconds', second(undefined, { term: 2 })],
  ['a promotion', second(undefined, { promotion: {} as Promotion })],
  ['no primary', second({}, { primary: null })],
  ['a primary that does not answer', second({ n1: { ...PRIMARY, writes: null, sessions: null } })],
])('%s is a second without writes', (_, stop) => {
  expect(folded(second(), stop)['']![0]).toEqual([50, 0, 100]);
});

test("the writes are unknown while only the primary's agent is silent", () => {
  expect(folded(second({ n2: REPLICA }))).toEqual({
    '': [null, 2, 3, 4, null],
    n2: [null, 2, 3, 4, 2_000],
  });
});

test('an agent that leads again does not show a change that it has not seen', () => {
  const folder = new Folder();
  folder.add(10_000, [second()]);
  folder.add(90_000, [second(undefined, { term: 5 })]);
  expect(folder.add(100_000, [])?.groups['main']?.['']?.[0]).toBe(100);
});

test('however the clock jumps, the lowest and the highest second are in a point', async () => {
  const seconds = fc.array(fc.tuple(fc.nat(60_000), fc.nat(100_000)), { minLength: 1 });
  await fc.assert(
    fc.property(seconds, (all) => {
      const folder = new Folder();
      const points = [
        ...all.map(([time, writes]) => folder.add(time, [second({ n1: { ...PRIMARY, writes } })])),
        folder.add(1e6, []),
      ];
      const kept = points.flatMap((point) => point?.groups['main']?.['n1']?.[0] ?? []);
      const given = all.map(([, writes]) => writes);
      expect(Math.min(...kept)).toBe(Math.min(...given));
      expect(Math.max(...kept)).toBe(Math.max(...given));
    }),
  );
});
