import { expect, it } from 'vitest';
import { errorOf } from '../../system/testing/fixtures.ts';
import { RenewedKeys } from './keys.ts';

const MINUTE = 60_000;
const NEVER = new AbortController().signal;

function setUp(lifetime: number): {
  world: { now: number; fetches: number; fails: boolean };
  keys: RenewedKeys;
  at: (minutes: number) => Promise<string>;
} {
  const world = { now: 0, fetches: 0, fails: false };
  const keys = new RenewedKeys(
    async () => {
      const accessKeyId = `key ${++world.fetches}`;
      if (world.fails) throw new Error('no answer');
      return { accessKeyId, secretAccessKey: '', expiresAt: world.now + lifetime };
    },
    () => world.now,
  );
  const at = async (minutes: number): Promise<string> => {
    world.now = minutes * MINUTE;
    const [first] = await Promise.all([keys.current(NEVER), keys.current(NEVER)]);
    await new Promise(setImmediate);
    return first.accessKeyId;
  };
  return { world, keys, at };
}

it('renews keys once, before they expire, and lets no request wait for that', async () => {
  const { world, at } = setUp(60 * MINUTE);
  expect([await at(0), await at(54), world.fetches]).toEqual(['key 1', 'key 1', 1]);
  expect([await at(56), await at(56), world.fetches]).toEqual(['key 1', 'key 2', 2]);
  expect(await at(600)).toBe('key 3');
});

it('uses the old keys until they expire if a renewal fails, and pauses between tries', async () => {
  const { world, at } = setUp(60 * MINUTE);
  await at(0);
  world.fails = true;
  expect([await at(56), await at(56.5), world.fetches]).toEqual(['key 1', 'key 1', 2]);
  expect([await at(58), world.fetches]).toEqual(['key 1', 3]);
  expect(await errorOf(at(60))).toMatchObject({ message: 'no answer' });
  world.fails = false;
  expect(await at(60)).toBe('key 5');
});

it('does not fetch keys for each request if the clock is ahead', async () => {
  const { at } = setUp(-MINUTE);
  expect([await at(0), await at(0.01)]).toEqual(['key 1', 'key 1']);
});

it('replaces refused keys once, however many requests have used them', async () => {
  const { keys, at } = setUp(60 * MINUTE);
  const first = await keys.current(NEVER);
  keys.refused(first);
  expect(await at(0)).toBe('key 2');
  keys.refused(first);
  expect(await at(0)).toBe('key 2');
});

it('stops waiting for keys when the signal aborts', async () => {
  const stop = new AbortController();
  const waiting = errorOf(new RenewedKeys(() => new Promise(() => {})).current(stop.signal));
  stop.abort('ended');
  expect(await waiting).toBe('ended');
});
