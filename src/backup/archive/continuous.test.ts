import { once } from 'node:events';
import { expect, test } from 'vitest';
import { archiveContinuously, type Progress, readGap } from './continuous.ts';

test('reports a repository that hangs while it is opened', async () => {
  const end = new AbortController();
  const source = { member: 'n1', host: '127.0.0.1', port: 1, user: 'u', password: 'p', slot: null };
  const told: Progress[] = [];
  let now = 0;
  await archiveContinuously({
    cluster: 'shop',
    group: 'main',
    grant: { clusterId: 'id', epoch: 1 },
    where: '/srv/frozen',
    orders: () => ({ sources: [source], flushMs: 1_000 }),
    signal: end.signal,
    now: () => now,
    open: async () => {
      now += 16_000;
      await once(end.signal, 'abort');
      throw end.signal.reason;
    },
    onProgress: (progress) => {
      told.push(progress);
      end.abort();
    },
  });
  expect(told).toMatchObject([
    { state: 'waiting', error: { message: 'archiving to /srv/frozen has not begun within 15 s' } },
  ]);
});

test.each([
  ['ended before it', 2, '0/1800', 1, true],
  ['ended after it', 2, '0/3000', 9, false],
  ['is of an earlier timeline', 1, '0/3000', 9, true],
  ['is of a later timeline, and began before the gap was found', 3, '0/800', 1, true],
  ['followed a restore to an earlier position', 3, '0/800', 9, false],
])('a gap, if the newest backup %s', async (_, timeline, stopLsn, startedMs, matters) => {
  const gap = { timeline: 2, from: '0/1000', to: '0/2000' };
  const system = {
    key: String,
    path: String,
    store: { get: () => Buffer.from(JSON.stringify(gap)), stat: () => ({ modifiedMs: 5 }) },
    labels: () => ['newest'],
    info: () => ({ timeline, stopLsn, startedAt: new Date(startedMs).toISOString() }),
  };
  expect(await readGap(system as never)).toEqual(matters ? gap : null);
});
