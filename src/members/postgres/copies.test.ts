import { expect, test } from 'vitest';
import { pageDamaged } from '../../engine/basebackup/damage.ts';
import { Copies } from './copies.ts';
import type { Member } from './member.ts';

const n1 = { member: 'n1', address: '127.0.0.1', port: 5432 };

/** A member whose copies fail in the given step. */
function failing(error: Error, step: 'checkpoint' | 'copy') {
  const goal = { kind: 'follow', upstream: n1, base: n1 };
  const clock = { now: 0 };
  const copies = new Copies({
    orders: { goal, term: 1, record: { incarnation: 1 } },
    now: () => clock.now,
    data: {
      async copyFrom(_: unknown, progress: (now: object) => void) {
        progress({ step });
        throw error;
      },
    },
  } as unknown as Member);
  /** Tries a copy, and returns the length of the pause after it in seconds. */
  async function pause(): Promise<number> {
    const from = clock.now;
    const taken = copies.take(n1, {} as never, () => {}, new AbortController().signal);
    await expect(taken).rejects.toThrow(error.message);
    while (copies.pausing) clock.now += 1000;
    return (clock.now - from) / 1000;
  }
  return { copies, goal, clock, pause };
}

test.each([
  [new Error('connection lost'), 'copy', [1, 2, 4, 8, 16, 32, 64, 128, 256, 300]],
  [pageDamaged('n1', 'a page'), 'copy', [60, 120, 240, 480, 960, 1920, 3600]],
  [new Error('connection refused'), 'checkpoint', [0, 0]],
] as const)('the pauses after "%s" in the step %s', async (error, step, expected) => {
  const { pause } = failing(error, step);
  for (const seconds of expected) expect(await pause()).toBe(seconds);
});

test('a damaged page is reported, and another source is tried at once', async () => {
  const { copies, goal, clock, pause } = failing(pageDamaged('n1', 'a page'), 'copy');
  await pause();
  clock.now = 0;
  expect(copies).toMatchObject({ pausing: true, check: { member: 'n1', page: 'a page' } });
  goal.base = { ...n1, member: 'n2' };
  expect(copies).toMatchObject({ pausing: false, changed: true });
});
