import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { Deadline, type Control } from '../../common/control.ts';
import { withLock, withLockWhenFree } from './lock.ts';
import { temporaryFolder, errorWith } from '../../system/testing/fixtures.ts';

let home: string;
beforeEach(() => {
  home = temporaryFolder();
});

it('refuses a second command, and names the command that holds the lock', async () => {
  mkdirSync(join(home, 'shop'));
  const result = await withLock(home, 'shop', 'add replica', async () => {
    await expect(withLock(home, 'shop', 'scale', async () => 'never')).rejects.toEqual(
      errorWith(
        'locked',
        `\`pgorbit add replica\` is changing this cluster just now (process ${process.pid}`,
      ),
    );
    return 'done';
  });
  expect(result).toBe('done');
  expect(readdirSync(join(home, 'shop'))).toEqual([]);
});

it('lets the last step of a command wait for the lock, until its time limit', async () => {
  const [step, work] = [vi.fn<() => void>(), vi.fn<() => Promise<void>>()];
  const { signal } = new AbortController();
  const control = { home, signal, progress: { step } } as unknown as Control;
  const finish = (limitMs: number) =>
    withLockWhenFree(control, 'shop', 'upgrade', new Deadline(control, limitMs), work);
  const { waiting } = await withLock(home, 'shop', 'set', async () => {
    await expect(finish(0)).rejects.toEqual(errorWith('timed-out', '`pgorbit set` is changing'));
    const finishing = finish(Infinity);
    await expect.poll(() => step.mock.calls.length).toBe(2);
    expect(work).not.toHaveBeenCalled();
    return { waiting: finishing };
  });
  await waiting;
  expect(work).toHaveBeenCalledOnce();
});

it('removes the folders that it created for the lock, unless they contain other files', async () => {
  const below = join(home, 'new');
  const failed = withLock(below, 'shop', 'up', () => Promise.reject(new Error('refused')));
  await expect(failed).rejects.toThrow('refused');
  expect(readdirSync(home)).toEqual([]);
  await withLock(below, 'shop', 'up', async () => writeFileSync(join(below, 'shop', 'x'), ''));
  expect(readdirSync(join(below, 'shop'))).toEqual(['x']);
});
