import { setImmediate } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openDataDirectory } from '../engine/data-directory.ts';
import { measureTask } from '../volume/folder-tasks.ts';
import { type Account, openAgentsAccount } from './account.ts';
import { childrenOf, commandOf } from './proc.ts';
import { errorWith, temporaryFolder } from './testing/fixtures.ts';

const taskProcesses = (): number[] =>
  childrenOf(process.pid).filter((pid) => commandOf(pid).join(' ').includes('/tasks/'));

/** The account of an ordinary user's agent, and the processes that it has started. */
function opened(): { account: Account; started: () => number[] } {
  const before = taskProcesses();
  const account = openAgentsAccount(null);
  onTestFinished(() => account.close());
  return { account, started: () => taskProcesses().filter((pid) => !before.includes(pid)) };
}

const measure = (account: Account): Promise<unknown> =>
  account.run(measureTask, { volume: '/', driver: 'copy', members: [] });

it("runs only an agent's bulk tasks in a process, which ends when it is idle", async () => {
  const { account, started } = opened();
  expect(await openDataDirectory(account, temporaryFolder()).walLink()).toBeNull();
  expect(started()).toEqual([]);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  try {
    await Promise.all([measure(account), measure(account)]);
    const first = started();
    expect(first).toHaveLength(1);
    vi.advanceTimersByTime(60_000);
    await measure(account);
    expect(started()).toEqual(first);
    vi.advanceTimersByTime(90_000);
    // The first process has not exited yet.
    expect(await measure(account)).toMatchObject({ logical: 0 });
    expect(started().filter((pid) => !first.includes(pid))).toHaveLength(1);
  } finally {
    vi.useRealTimers();
  }
  await account.close();
  await expect.poll(started).toEqual([]);
});

it('fails the bulk task whose process dies, and runs the next one', async () => {
  const { account, started } = opened();
  await measure(account);
  const [pid] = started();
  process.kill(pid!, 'SIGSTOP');
  const failing = measure(account);
  await setImmediate();
  process.kill(pid!, 'SIGKILL');
  await expect(failing).rejects.toEqual(errorWith('operation-failed', 'has exited'));
  expect(await measure(account)).toMatchObject({ logical: 0 });
});
