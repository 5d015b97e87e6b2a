import { expect, it, onTestFinished, vi } from 'vitest';
import { UpstreamError } from '../wire/client.ts';
import type { ReplicationClient } from '../wire/replication-client.ts';
import { fetchHistory, WalStream } from './receive.ts';

it('fetches the timeline history even if the server lacks the history file of an earlier timeline', async () => {
  const files = new Map([
    [4, '1\t0/3000000\tx\n2\t0/5000000\tx\n3\t0/7000000\tx\n'],
    [3, '1\t0/3000000\tx\n2\t0/5000000\tx\n'],
  ]);
  const command = (text: string): Promise<unknown> => {
    const timeline = Number(text.replace('TIMELINE_HISTORY ', ''));
    const content = files.get(timeline);
    return content === undefined
      ? Promise.reject(
          new UpstreamError('h:1', { severity: 'ERROR', code: '58P01', message: 'no file' }),
        )
      : Promise.resolve({ kind: 'rows', rows: [['', content]] });
  };
  const saved: number[] = [];
  const history = await fetchHistory(
    { command } as unknown as ReplicationClient,
    4,
    () => false,
    (timeline) => saved.push(timeline),
  );
  expect(history.parents.map(({ timeline }) => timeline)).toEqual([1, 2, 3]);
  expect(saved).toEqual([4, 3]);
});

it('asks an idle server for a reply, so that only a lost one is silent', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const asked: boolean[] = [];
  const client = { stream: () => {}, write: (status: Buffer) => asked.push(status.at(-1) === 1) };
  void new WalStream(
    client as unknown as ReplicationClient,
    { write: () => {}, durable: () => 0n, end: () => {} },
    { isCut: () => false, silenceMs: 60_000, statusMs: 1_000 },
  ).run();
  vi.advanceTimersByTime(2_000);
  expect(asked).toEqual([false, true, true]);
});
