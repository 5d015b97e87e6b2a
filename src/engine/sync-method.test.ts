import { expect, onTestFinished, test, vi } from 'vitest';
import { isSyncfsSafe, prefersSyncfs } from './sync-method.ts';

test.each([
  ['5.8.0', ['ext4', 'xfs', 'btrfs'], true],
  ['5.14.0-427.el9.x86_64', ['xfs'], true],
  ['6.1.0-18-amd64', ['ext4'], true],
  ['5.4.0-150-generic', ['ext4'], false],
  ['4.18.0-513.el8.x86_64', ['xfs'], false],
  ['6.1.0', ['ext4', 'nfs'], false],
  ['6.1.0', ['fuse'], false],
])('syncfs on Linux %s with %j is safe: %s', (kernel, types, isSafe) => {
  expect(isSyncfsSafe(kernel, types)).toBe(isSafe);
});

test('a disk that hangs holds up only the first caller, and is asked once', async () => {
  const hanging = vi.fn<(dataDir: string) => Promise<boolean>>(
    () => new Promise<boolean>(() => {}),
  );
  expect(await prefersSyncfs('/hangs', hanging)).toBe(false);
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  expect(await prefersSyncfs('/hangs-later', async () => true)).toBe(true);
  for (let turn = 0; turn < 2; turn += 1) {
    vi.advanceTimersByTime(60_000);
    expect(await prefersSyncfs('/hangs', hanging)).toBe(false);
    expect(await prefersSyncfs('/hangs-later', hanging)).toBe(true);
  }
  expect(hanging.mock.calls).toEqual([['/hangs'], ['/hangs-later']]);
});
