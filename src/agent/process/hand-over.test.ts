import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Scene } from '../../decide/group/testing/build.ts';
import type { AgentStatus } from '../../model/api.ts';
import { sleep } from '../../system/lifecycle.ts';
import { handOver } from './hand-over.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const SWITCHOVER = { id: 's', kind: 'switchover', from: 'n1', to: 'n2', step: 'stop' } as const;

function world() {
  const { spec, record } = new Scene();
  record!.members['n2']!.host = 'h2';
  return { spec, record: record!, stopping: [] as string[], leader: 'h1' };
}

/** Stops h1, which has the primary and the lead. Returns what it has done at which second. */
async function stop(script: Record<number, (state: ReturnType<typeof world>) => unknown>) {
  const state = world();
  const done: string[] = [];
  const began = Date.now();
  const note = (what: string) => done.push(`${Math.round((Date.now() - began) / 1000)} ${what}`);
  for (const [second, act] of Object.entries(script))
    if (second === '0') act(state);
    else setTimeout(act, Number(second) * 1000, state);
  const ended = handOver({
    host: 'h1',
    groups: () => [state],
    voters: () => ['h1', 'h2', 'h3'],
    connected: () => ['h2', 'h3'],
    agents: () => state.stopping.map((host) => ({ host, stopping: true }) as AgentStatus),
    leader: () => state.leader,
    announce: () => state.stopping.push('h1'),
    drain: async (signal) => {
      note('drain');
      await sleep(2_000, signal);
    },
    transferLead: (to) => note(`lead to ${(state.leader = to)}`),
    warn: (message) => note(message.split(': ')[1]!),
  }).then(() => note('end'));
  await vi.advanceTimersByTimeAsync(100_000);
  await ended;
  return done;
}

it('waits for the switchover, drains, and then passes the lead on', async () => {
  const done = await stop({
    1: ({ record }) => (record.operation = SWITCHOVER),
    20: ({ record }) => Object.assign(record, { operation: null, primary: 'n2' }),
  });
  expect(done).toEqual(['20 drain', '22 lead to h2', '22 end']);
});

it('gives up after 5 s if no switchover begins, and after a minute if one hangs', async () => {
  expect(await stop({})).toContain('5 no replica has taken over in time');
  const done = await stop({ 1: ({ record }) => (record.operation = SWITCHOVER) });
  expect(done).toContain('60 no replica has taken over in time');
});

it('gives up as soon as no majority stays, also while it drains', async () => {
  const done = await stop({ 1: ({ stopping }) => stopping.push('h3') });
  expect(done).toEqual(['1 too few other hosts stay', '1 end']);
  expect((await stop({ 6: ({ stopping }) => stopping.push('h3') })).at(-1)).toBe('6 end');
});

it('does nothing in a pause, or with manual failover', async () => {
  expect(await stop({ 0: ({ record }) => (record.pausedSince = 'noon') })).toEqual(['0 end']);
  expect(await stop({ 0: ({ spec }) => (spec.failover = 'manual') })).toEqual(['0 end']);
});
