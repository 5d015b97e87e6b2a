import { expect, it } from 'vitest';
import { withOwnCounts } from './compat.ts';

it('counts the clients under each limit itself if the supervisor lacks the call', async () => {
  const counter = withOwnCounts({
    enter: () => Promise.reject(new Error('unknown call')),
    leave: () => undefined,
  });
  expect(await counter.enter('ann', 1)).toBe(true);
  expect(await counter.enter('ann', 1)).toBe(false);
  expect(await counter.enter('bob', 1)).toBe(true);
  counter.leave('ann');
  expect(await counter.enter('ann', 1)).toBe(true);
});

it('leaves the decision to a supervisor that answers', async () => {
  const left: string[] = [];
  const counter = withOwnCounts({
    enter: async (key) => key === 'ann',
    leave: (key) => void left.push(key),
  });
  expect(await counter.enter('ann', 0)).toBe(true);
  expect(await counter.enter('bob', 9)).toBe(false);
  counter.leave('ann');
  expect(left).toEqual(['ann']);
});
