/** A service that accepts connections, and then is silent or slow. */
import { createServer, type RequestListener } from 'node:http';
import { expect, it, onTestFinished } from 'vitest';
import {
  errorOf,
  errorWith,
  listenOnLoopback,
  skippableTime,
} from '../../system/testing/fixtures.ts';
import { TIMEOUT_MS } from '../store.ts';
import { Attempts } from './attempts.ts';
import { LIMITS } from './client.ts';
import { Stalled } from './explain.ts';
import { S3Store } from './s3-store.ts';

async function storeAt(serve: RequestListener, silence: number): Promise<S3Store> {
  const server = createServer(serve);
  const endpoint = `http://127.0.0.1:${await listenOnLoopback(server)}`;
  onTestFinished(() => server.closeAllConnections());
  const keys = { accessKeyId: 'a', secretAccessKey: 'b' };
  return new S3Store(
    { endpoint, bucket: 'backups', prefix: 'here', region: 'us-east-1', style: 'path', ...keys },
    { signal: new AbortController().signal, limits: { silence, firstWait: 1 } },
  );
}

it('spends the time limit once for all attempts', () => {
  const attempts = new Attempts(LIMITS);
  let waited = 0;
  for (let pause: number | null = 0; pause !== null; pause = attempts.fail(new Stalled()))
    waited += pause + attempts.timeout;
  expect(waited).toBeCloseTo(TIMEOUT_MS);
});

it.each<[string, RequestListener, (store: S3Store) => Promise<unknown>]>([
  ['never answers', () => {}, (store) => store.create('a', Buffer.from('x'))],
  ['stops reading a body', () => {}, (store) => store.put('a', Buffer.alloc(32 << 20))],
  [
    'stops in the middle of a body',
    ({ headers }, answer) => {
      answer.writeHead(headers.range ? 206 : 200, { 'content-length': 9 }).flushHeaders();
      if (!headers.range) answer.write('half');
    },
    (store) => store.get('a'),
  ],
])('names a repository that %s', async (_, serve, work) => {
  expect(await errorOf(work(await storeAt(serve, 300)))).toEqual(
    errorWith('host-unreachable', 'the repository s3://backups/here at http://127.0.0.1'),
  );
});

it('goes on with an upload that takes longer than the time limit', async () => {
  const skip = skippableTime();
  const [size, step] = [192 << 20, 16 << 20];
  let requests = 0;
  const store = await storeAt((request, answer) => {
    requests++;
    let [done, next] = [0, step];
    request.on('data', ({ length }: Buffer) => {
      if ((done += length) < next || done === size) return;
      next += step;
      skip(100_000);
    });
    request.on('end', () => answer.writeHead(200, { etag: 'x' }).end());
  }, 600_000);
  await store.put('a', Buffer.alloc(size));
  expect(requests).toBe(1);
});
