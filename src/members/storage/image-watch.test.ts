import { expect, it } from 'vitest';
import type { ImageState } from '../../model/images.ts';
import { ImageWatch } from './image-watch.ts';
import type { User } from './storage.ts';

const answer = (free: number, isDeleted = false) => ({ space: { free }, isDeleted }) as ImageState;
const ROOMY = answer(2 ** 30);

/** The codes of the problems after each answer of the storage host. Null is no answer. */
async function problemsAfter(...answers: (ImageState | null)[]): Promise<string[]> {
  let [now, tick] = [0, () => {}];
  let next = answers[0];
  const watch = new ImageWatch(
    {
      clock: { now: () => now, after: (_, then) => ((tick = then), () => {}) },
      host: 'storage',
      state: () => ({ is: 'working' }),
      look: async () => next ?? Promise.reject(new Error('no answer')),
      hasError: () => false,
    },
    { wake() {}, tell() {} } as unknown as User,
  );
  const found: string[] = [];
  for (next of answers) {
    now += 1_000;
    tick();
    await new Promise(setImmediate);
    tick();
    found.push(watch.problems.map(({ code }) => code).join());
  }
  return found;
}

it('bears one bad answer of the storage host, but not two', async () => {
  expect(await problemsAfter(null, ROOMY, null, null, ROOMY)).toEqual([
    '',
    '',
    '',
    'fence-unavailable',
    '',
  ]);
  const deleted = answer(2 ** 30, true);
  expect(await problemsAfter(deleted, deleted)).toEqual(['', 'image-deleted']);
});

it('reports a full volume at once, because the primary is about to crash', async () => {
  expect(await problemsAfter(answer(2 ** 20), ROOMY)).toEqual(['fence-unavailable', '']);
});
