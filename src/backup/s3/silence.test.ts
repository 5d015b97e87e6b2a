/** A service that accepts connections, and then is silent or slow. */
import { createServer, type RequestListener } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import {
  errorOf,
  errorWith,
  listenOnLoopback,
  skippableTime,
} from '../../system/testing/fixtures.ts';
import { TIMEOUT_MS } from '../store.ts';
import { Attempts } from './attempts.ts';
import { LIMITS, S3Client } from './client.ts';
import { Stalled } from './explain.ts';
import { S3Store } from './s3-store.ts';
import type { S3Settings } from './settings.ts';

async function serving(serve: RequestListener): Promise<S3Settings> {
  const server = createServer(serve);
  const endpoint = `http://127.0.0.1:${await listenOnLoopback(server)}`;
  onTestFinished(() => server.closeAllConnections());
  const keys = { accessKeyId: 'a', secretAccessKey: 'b' };
  return {
    endpoint,
    bucket: 'backups',
    prefix: 'here',
    region: 'us-east-1',
    style: 'path',
    ...keys,
  };
}

const { signal } = new AbortController();

const storeAt = async (serve: RequestListener, silence: number): Promise<S3Store> =>
  new S3Store(await serving(serve), { signal, limits: { silence, firstWait: 1 } });

it('replaces a used connection once, and gives the next one the whole time limit', () => {
  const attempts = new Attempts(LIMITS);
  expect(attempts.timeoutIfUsed).toBeLessThan(TIMEOUT_MS);
  expect(attempts.fail(new Stalled(attempts.timeoutIfUsed, true))).toBe(0);
  expect(attempts.timeoutIfUsed).toBe(TIMEOUT_MS);
  expect(attempts.fail(new Stalled(TIMEOUT_MS, true))).toBe(null);
  expect(new Attempts(LIMITS).fail(new Stalled(TIMEOUT_MS, false))).toBe(null);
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

it('goes on while the server slowly reads what the kernel has buffered', async () => {
  const skip = skippableTime();
  let requests = 0;
  const store = await storeAt(async (request, answer) => {
    requests++;
    for (let step = 0; step < 25; step++) {
      while (request.read(64 << 10) === null && !request.destroyed) await pause(1);
      await pause(5);
      skip(60_000);
    }
    request.on('end', () => answer.writeHead(200, { etag: 'x' }).end()).resume();
  }, 600_000);
  await store.put('a', Buffer.alloc(3 << 20));
  expect(requests).toBe(1);
});

it('waits for a server that takes most of the time limit for each answer', async () => {
  const skip = skippableTime();
  const methods: unknown[] = [];
  const settings = await serving(({ method, url }, answer) => {
    methods.push(method);
    skip(480_000);
    const name = url!.includes('uploads') ? 'Initiate' : 'Complete';
    const result = `${name}MultipartUploadResult`;
    answer.writeHead(200, { etag: 'x' });
    answer.end(`<${result}><UploadId>1</UploadId><ETag>x</ETag></${result}>`);
  });
  const client = new S3Client(settings, signal, { ...LIMITS, silence: 600_000 });
  const upload = await client.upload('a');
  await upload.part(1, Buffer.from('x'));
  await upload.complete(1);
  // Only the part is sent again, because its connection has been used.
  expect(methods).toEqual(['POST', 'PUT', 'PUT', 'POST']);
});
