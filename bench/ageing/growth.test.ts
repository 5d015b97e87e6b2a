import { expect, test } from 'vitest';
import { growthOf } from './growth.ts';

test.each([
  ['agent, MB', 100, 120, false],
  ['agent, MB', 100, 121, true],
  ['job, MB', undefined, 50, true],
  ["an agent's events, MB", 0.1, 2, false],
  ["an agent's events, MB", 0.1, 2.1, true],
])('%s from %s to %s has grown: %s', (figure, first, last, grown) => {
  const quarters = [first === undefined ? {} : { [figure]: first }, { [figure]: last }];
  expect(growthOf(quarters)).toMatchObject([{ figure, grown }]);
});
