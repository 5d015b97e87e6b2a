import { expect, it, vi } from 'vitest';
import { setLock } from './change-lock.ts';
import { LOCK_EXPIRY_MS } from '../../common/change.ts';

const IDLE = { groups: new Map(), change: null, site: null, secrets: null, lock: null };
const lockedSince = (ms: number) => ({
  ...IDLE,
  lock: { holder: 'a', command: 'up', revision: 7, seenAt: performance.now() - ms },
});

it('lets another command take the lock only after the lock has expired', async () => {
  const compareAndSet = vi.fn<() => Promise<{ ok: true; revision: number }>>(async () => ({
    ok: true,
    revision: 8,
  }));
  const request = { holder: 'b', command: 'scale' };
  await expect(setLock({ compareAndSet }, lockedSince(0), request)).rejects.toMatchObject({
    code: 'locked',
  });
  await setLock({ compareAndSet }, lockedSince(0), { holder: 'b', command: null });
  expect(compareAndSet).not.toHaveBeenCalled();
  await setLock({ compareAndSet }, lockedSince(LOCK_EXPIRY_MS + 1), request);
  expect(compareAndSet).toHaveBeenCalledWith('lock', 7, request);
});

it('refuses the second of two commands that find the lock free', async () => {
  const store = { compareAndSet: async () => ({ ok: false as const, current: null }) };
  await expect(setLock(store, IDLE, { holder: 'b', command: 'up' })).rejects.toMatchObject({
    code: 'locked',
  });
});
