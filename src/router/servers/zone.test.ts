import { expect, it } from 'vitest';
import { homeOf } from './zone.ts';

it('sends a session back to its first replica, or into the zone, but never out of it', () => {
  expect(homeOf('n2', null, [])).toEqual([]);
  expect(homeOf('n2', 'n2', [])).toEqual([]);
  expect(homeOf('n2', 'n3', [])).toEqual(['n3']);
  expect(homeOf('n2', null, ['n4'])).toEqual(['n4']);
  expect(homeOf('n4', 'n2', ['n4', 'n5'])).toEqual([]);
  expect(homeOf('n4', 'n5', ['n4', 'n5'])).toEqual(['n5']);
});
