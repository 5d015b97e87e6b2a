import { expect, test } from 'vitest';
import { allEnded } from './all-ended.ts';
import { sleep } from './lifecycle.ts';

test('returns the results in the order of the promises', async () => {
  expect(await allEnded([sleep(5).then(() => 1), Promise.resolve('two')])).toEqual([1, 'two']);
});

test('throws an error only after all other promises have settled', async () => {
  let ended = false;
  const slow = sleep(20).then(() => {
    ended = true;
  });
  await expect(allEnded([Promise.reject(new Error('failed')), slow])).rejects.toThrow('failed');
  expect(ended).toBe(true);
});
