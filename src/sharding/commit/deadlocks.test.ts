import { expect, it } from 'vitest';
import { victimsOf } from './deadlocks.ts';

it('chooses one victim per cycle, regardless of the order of the waits', () => {
  const cycle = [
    ['a', 'b'],
    ['b', 'c'],
    ['c', 'a'],
  ] as const;
  expect(victimsOf(cycle)).toEqual(['c']);
  expect(victimsOf(cycle.toReversed())).toEqual(['c']);
  expect(victimsOf([...cycle, ['x', 'y'], ['y', 'x'], ['d', 'a']])).toEqual(['c', 'y']);
  expect(
    victimsOf([
      ['a', 'b'],
      ['b', 'c'],
    ]),
  ).toEqual([]);
});
