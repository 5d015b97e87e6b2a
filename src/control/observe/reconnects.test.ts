import { expect, it, onTestFinished, vi } from 'vitest';
import { awaitReconnects } from './reconnects.ts';

it.each([
  ['waits for a member that reconnects', 'catching-up', 2_000, 'streaming', 2_000],
  ['gives up on one that stays behind', 'catching-up', 60_000, 'catching-up', 10_000],
  ['does not wait for one that has failed', 'failed', 2_000, 'failed', 0],
])('a command %s', async (_, first, streamsAt, last, waitedMs) => {
  let now = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now);
  onTestFinished(() => clock.mockRestore());
  const group = () => ({
    name: 'main',
    members: [{ name: 's1', error: null, state: now < streamsAt ? first : 'streaming' }],
  });
  const { members } = await awaitReconnects(
    { progress: { step() {}, detail() {} } } as never,
    { hosts: [], status: async () => ({ groups: [group()] }) } as never,
    { rest: async (ms: number) => void (now += ms) } as never,
    group() as never,
  );
  expect([members[0]!.state, now]).toEqual([last, waitedMs]);
});
