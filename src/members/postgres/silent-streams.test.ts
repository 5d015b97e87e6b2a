import { expect, it } from 'vitest';
import type { Orders } from '../orders.ts';
import type { Observation } from './observe.ts';
import { SilentStreams } from './silent-streams.ts';

const ORDERS = { spec: { settings: {} } } as Orders;
const SECONDS = [0, 1, 2, 3, 4, 5, 6];

function eachSecond(pingFailure: string | null, seenAt: (second: number) => Partial<Observation>) {
  const streams = new SilentStreams((_, __, ___, done) => {
    done(pingFailure);
    return () => {};
  });
  const quiet: Partial<Observation> = { streamingFrom: null, heardMs: null, followers: [] };
  return SECONDS.map((n) =>
    streams.apply({ ...quiet, ...seenAt(n) } as Observation, ORDERS, n * 1000),
  );
}

const noMessage = (n: number) => ({ streamingFrom: 'h1:5432', heardMs: n * 1000 });

it('hears an idle upstream that answers pings', () => {
  expect(eachSecond(null, noMessage).at(-1)).toMatchObject({
    streamingFrom: 'h1:5432',
    heardMs: 1000,
  });
});

it('counts the silence of one that does not, and takes it for disconnected after 3 s', () => {
  const seen = eachSecond('no answer', noMessage);
  expect(seen.map(({ heardMs }) => heardMs)).toEqual([0, 1000, 2000, null, null, null, null]);
  expect(seen[3]!.streamingFrom).toBeNull();
});

const follower = (name: string, at: number) => ({
  name,
  repliedAt: `${at}`,
  replay: null,
  flush: null,
  synchronous: true,
});

it('leaves out a member that has not replied for 5 s', () => {
  const seen = eachSecond(null, (n) => ({
    followers: [follower('n2@1', n), follower('n3@1', 0), follower('pg_receivewal', 0)],
  }));
  expect(seen[4]!.followers).toHaveLength(3);
  expect(seen[5]!.followers.map(({ name }) => name)).toEqual(['n2@1', 'pg_receivewal']);
});
