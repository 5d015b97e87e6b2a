/** Faults of S3: lost connections, errors, timeouts, corruption, wrong keys, expired locks. */
import { setTimeout as delay } from 'node:timers/promises';
import { utimesSync } from 'node:fs';
import { afterEach, describe, expect, it, beforeEach } from 'vitest';
import { type Asked, type Fault, TestS3, type TestS3Options } from '../testing/s3-server.ts';
import { freePort } from '../../wal/testing/postgres.ts';
import { openRepository } from '../repository.ts';
import { explainS3 } from './explain.ts';
import type { S3Store } from './s3-store.ts';
import { cleanUpIn, errorOf, errorWith, skippableTime } from '../../system/testing/fixtures.ts';

const NEVER = new AbortController().signal;
const cleanup = cleanUpIn(afterEach);
let s3: TestS3;
beforeEach(async () => {
  s3 = await TestS3.start(cleanup);
});

/** Injects a fault into the first `times` requests that `which` selects. */
function spoil(
  fault: Fault,
  times: number,
  which: (asked: Asked) => boolean = () => true,
): { left: number } {
  const state = { left: times };
  s3.fault = (asked) => (state.left > 0 && which(asked) && state.left-- > 0 ? fault : null);
  return state;
}

async function upload(store: S3Store, files: Record<string, Buffer>): Promise<unknown[]> {
  const failures: unknown[] = [];
  const target = store.target('f/one/data', NEVER);
  await target.prepare();
  const tree = target.open(
    () => {},
    (error) => void failures.push(error),
  );
  for (const [path, bytes] of Object.entries(files)) {
    const sink = tree.file(path, bytes.length);
    sink.add(bytes);
    sink.end();
  }
  await tree.settled();
  return failures;
}

describe('transient failures', () => {
  it.each<[string, Fault]>([
    ['500', { kind: 'status', status: 500, code: 'InternalError' }],
    ['503', { kind: 'status', status: 503, code: 'SlowDown' }],
    ['a timeout of the server', { kind: 'status', status: 400, code: 'RequestTimeout' }],
    ['a broken connection', { kind: 'drop', done: false }],
    ['a lost answer', { kind: 'drop', done: true }],
    ['silence', { kind: 'silence' }],
  ])('a request is retried after %s', async (_name, fault) => {
    const store = s3.store({ limits: { silence: 60_000 } });
    if (fault.kind === 'silence') {
      const skip = skippableTime();
      s3.onSilence = () => skip(61_000);
    }
    // A silent connection is replaced only once.
    const times = fault.kind === 'silence' ? 1 : 2;
    await store.put('other', Buffer.from('x'));
    for (const work of [
      () => store.put('a', Buffer.from('one')),
      async () => expect((await store.get('a'))?.toString()).toBe('one'),
      async () => expect(await store.list('.')).toHaveLength(2),
      async () => expect(await store.stat('a')).toMatchObject({ size: 3 }),
      () => store.delete('a'),
    ]) {
      const state = spoil(fault, times);
      await work();
      expect(state.left).toBe(0);
    }
    const state = spoil(fault, times, ({ headers }) => headers['if-none-match'] !== undefined);
    expect(await store.create('b', Buffer.from('two'))).toBe(true);
    expect(state.left).toBe(0);
    expect((await store.get('b'))?.toString()).toBe('two');
  });

  it('an object that was corrupted in transit is sent again', async () => {
    spoil({ kind: 'flip' }, 1);
    await s3.store().put('a', Buffer.from('one'));
    expect((await s3.store().get('a'))?.toString()).toBe('one');
    expect(s3.asked.filter(({ method }) => method === 'PUT')).toHaveLength(2);
  });

  it('a download resumes where the connection broke', async () => {
    const store = s3.store();
    const bytes = Buffer.from(Array.from({ length: 300_000 }, (_, at) => at % 251));
    await store.put('a', bytes);
    spoil({ kind: 'cut', bytes: 100_000 }, 2, ({ method }) => method === 'GET');
    expect((await store.get('a'))?.equals(bytes)).toBe(true);
    expect(
      s3.asked.filter(({ method }) => method === 'GET').map(({ headers }) => headers['range']),
    ).toEqual([
      undefined,
      expect.stringMatching(/^bytes=[1-9]\d*-$/),
      expect.stringMatching(/^bytes=[1-9]\d*-$/),
    ]);
  });

  it('a download does not resume if the object has changed', async () => {
    const store = s3.store();
    await store.put('a', Buffer.alloc(300_000, 'a'));
    s3.fault = ({ method, headers }) => {
      if (method !== 'GET' || headers['range'] !== undefined) return null;
      return { kind: 'cut', bytes: 100_000 };
    };
    const reading = store.read('a')[Symbol.asyncIterator]();
    await reading.next();
    await store.put('a', Buffer.alloc(300_000, 'b'));
    const rest = async (): Promise<void> => {
      while ((await reading.next()).done !== true);
    };
    expect(await errorOf(rest())).toEqual(
      errorWith('operation-failed', 'changed while it was read'),
    );
  });

  it('a persistent failure is reported after the last attempt', async () => {
    s3.fault = () => ({ kind: 'status', status: 503, code: 'SlowDown' });
    expect(await errorOf(s3.store().put('a', Buffer.from('x')))).toEqual(
      errorWith('host-unreachable', '503 SlowDown'),
    );
    expect(s3.asked).toHaveLength(5);
  });

  it('an abort interrupts the pause before a retry, but still allows clean-up requests', async () => {
    const stop = new AbortController();
    const store = s3.store({
      signal: stop.signal,
      limits: { firstWait: 60_000, mostWait: 60_000, silence: 600_000 },
    });
    await store.put('a', Buffer.from('x'));
    s3.fault = ({ method }) =>
      method === 'PUT' ? { kind: 'status', status: 500, code: 'InternalError' } : null;
    const putting = errorOf(store.put('b', Buffer.from('x')));
    while (s3.asked.length < 2) await delay(5);
    stop.abort(new Error('ended'));
    expect(await putting).toMatchObject({ message: 'ended' });
    await store.delete('a');
    expect(s3.keys()).toEqual([]);
  });
});

describe('large objects', () => {
  const limits = { part: 50_000 };
  const large = Buffer.alloc(170_000, 'large');

  it('are uploaded in parts, and lost parts are sent again', async () => {
    const store = s3.store({ limits });
    const count = new Map<string, number>();
    s3.fault = ({ query }) => {
      const part = query['partNumber'];
      if (part === undefined) return null;
      count.set(part, (count.get(part) ?? 0) + 1);
      if (count.get(part) !== 1) return null;
      if (part === '1') return { kind: 'drop', done: true };
      return part === '2'
        ? { kind: 'flip' }
        : { kind: 'status', status: 500, code: 'InternalError' };
    };
    expect(await upload(store, { large, small: Buffer.from('small') })).toEqual([]);
    expect(Object.fromEntries(count)).toEqual({ 1: 2, 2: 2, 3: 2, 4: 2 });
    expect((await store.get('f/one/data/large'))?.equals(large)).toBe(true);
    expect(s3.uploads()).toEqual([]);
  });

  it('are complete even if the answer to the last request was lost', async () => {
    const store = s3.store({ limits });
    spoil(
      { kind: 'drop', done: true },
      1,
      ({ method, query }) => method === 'POST' && query['uploadId'] !== undefined,
    );
    expect(await upload(store, { large })).toEqual([]);
    expect((await store.get('f/one/data/large'))?.equals(large)).toBe(true);
  });

  it('do not count as complete if an answer with status 200 contains an error', async () => {
    const store = s3.store({ limits });
    s3.fault = ({ method, query }) =>
      method === 'POST' && query['uploadId'] !== undefined
        ? { kind: 'status', status: 200, code: 'InternalError' }
        : null;
    expect(await upload(store, { large })).toMatchObject([
      { code: 'operation-failed', message: expect.stringContaining('not put together') },
    ]);
    expect([await store.get('f/one/data/large'), s3.uploads()]).toEqual([null, []]);
  });

  it('leave no parts after a permanent failure', async () => {
    const store = s3.store({ limits });
    s3.fault = ({ query }) =>
      query['partNumber'] === '3' ? { kind: 'status', status: 403, code: 'AccessDenied' } : null;
    expect(await upload(store, { large })).toMatchObject([{ code: 'permission' }]);
    expect(s3.uploads()).toEqual([]);
  });

  it.each(['AWS', 'MinIO'])('leave parts on %s until their folder is cleared', async (kind) => {
    s3 = await TestS3.start(cleanup, { exactUploads: kind === 'MinIO' });
    const store = s3.store({ limits });
    await store.begin('f/one');
    s3.fault = ({ method, query }) =>
      query['partNumber'] === '2' || method === 'DELETE' ? { kind: 'drop', done: false } : null;
    expect(await upload(store, { large })).toHaveLength(1);
    expect(s3.uploads()).toMatchObject([{ key: 'here/f/one/data/large' }]);
    s3.fault = () => null;
    await store.begin('g/other');
    await store.clear('g');
    expect(s3.uploads()).toHaveLength(1);
    await store.clear('f');
    expect([s3.uploads(), await store.folders('f')]).toEqual([[], []]);
  });

  it("are removed by keys that may not list the whole bucket's uploads", async () => {
    const store = s3.store({ limits });
    await upload(store, { large });
    const denied: Fault = { kind: 'status', status: 403, code: 'AccessDenied' };
    const refusals = spoil(denied, 1, ({ query }) => 'uploads' in query && !('prefix' in query));
    await store.remove('f/one');
    expect([refusals.left, await store.get('f/one/data/large')]).toEqual([0, null]);
  });

  it("count towards the writer's backlog only until they are uploaded", async () => {
    const store = s3.store({ limits });
    const target = store.target('f/one/data', NEVER);
    const tree = target.open(
      () => {},
      () => {},
    );
    expect(tree.limits.most).toBe(8 * limits.part);
    const sink = tree.file('large', large.length);
    sink.add(large);
    sink.end();
    expect(tree.backlog).toBeLessThan(large.length + 8 * 4096);
    await tree.settled();
    expect(tree.backlog).toBe(0);
  });
});

describe('error messages', () => {
  it.each([
    [
      403,
      'InvalidAccessKeyId',
      '',
      'permission',
      'does not know the access key',
      'AWS_ACCESS_KEY_ID',
    ],
    [
      403,
      'SignatureDoesNotMatch',
      '<StringToSign>AKIAS3CRET</StringToSign>',
      'permission',
      'the secret key does not belong',
      'AWS_SECRET_ACCESS_KEY',
    ],
    [
      403,
      'RequestTimeTooSkewed',
      '',
      'operation-failed',
      'the clock of this machine',
      'timedatectl',
    ],
    [403, 'AccessDenied', '', 'permission', 's3://backups/here', 's3:PutObject'],
    [404, 'NoSuchBucket', '', 'no-such-backup', 'there is no bucket backups', 'creates no buckets'],
    [
      400,
      'AuthorizationHeaderMalformed',
      '<Region>eu-west-1</Region>',
      'usage',
      'in eu-west-1',
      '--s3-region eu-west-1',
    ],
    [301, 'PermanentRedirect', '', 'usage', 'not in region us-east-1', '--s3-region'],
    [507, 'XMinioStorageFull', '', 'volume-full', 'no room left', 'backup rm'],
    [400, 'EntityTooLarge', '', 'operation-failed', '400 EntityTooLarge', ''],
  ])('%d %s', async (status, code, body, ours, message, hint) => {
    s3.fault = () => ({ kind: 'status', status, code, body });
    const error = (await errorOf(openRepository(s3.store(), { make: true }))) as Error;
    expect(error).toMatchObject({
      code: ours,
      message: expect.stringContaining(message),
      hint: expect.stringContaining(hint),
    });
    expect(
      JSON.stringify([error, error.message, (error as { hint?: string }).hint, error.cause]),
    ).not.toMatch(/S3RVER|AKIAS3CRET/);
    expect(s3.asked).toHaveLength(1);
  });

  it('for a missing bucket and an unknown access key', async () => {
    expect(await errorOf(openRepository(s3.store({ settings: { bucket: 'nothing' } })))).toEqual(
      errorWith('no-such-backup', 'no bucket nothing'),
    );
    expect(await errorOf(s3.store({ settings: { bucket: 'nothing' } }).list('.'))).toMatchObject({
      code: 'no-such-backup',
    });
    expect(
      await errorOf(openRepository(s3.store({ settings: { accessKeyId: 'unknown' } }))),
    ).toMatchObject({ code: 'permission' });
  });

  it('for an unreachable server', async () => {
    const settings = { endpoint: `http://127.0.0.1:${await freePort()}` };
    expect(await errorOf(s3.store({ settings }).get('a'))).toMatchObject({
      code: 'host-unreachable',
      message: expect.stringContaining('nobody listens there'),
      hint: expect.stringContaining('--s3-endpoint'),
    });
    const place = { where: '', bucket: '', region: '', endpoint: 'http://store' };
    expect(explainS3(Object.assign(new Error(), { code: 'ENOTFOUND' }), place)).toEqual(
      errorWith('host-unreachable', 'name is not known'),
    );
  });

  it('for a prefix that contains objects but no repository', async () => {
    await s3.store().put('thesis.txt', Buffer.from('x'));
    expect(await errorOf(openRepository(s3.store(), { make: true }))).toEqual(
      errorWith('not-ours', 'thesis.txt'),
    );
    await openRepository(s3.store({ settings: { prefix: 'elsewhere' } }), { make: true });
    await openRepository(s3.store({ settings: { prefix: 'elsewhere' } }));
    expect(s3.keys()).toEqual(['elsewhere/pgorbit-backups.json', 'here/thesis.txt']);
  });

  it('requests with temporary keys contain the signed session token', async () => {
    await s3.store({ settings: { sessionToken: 'token' } }).list('.');
    expect(s3.asked[0]!.headers).toMatchObject({
      'x-amz-security-token': 'token',
      authorization: expect.stringContaining('x-amz-security-token'),
    });
  });
});

describe('a write', () => {
  it.each<[TestS3Options['conditional'], string[]]>([
    [true, ['if-none-match']],
    ['oss', ['x-oss-forbid-overwrite']],
    ['oss with versions', []],
    [false, []],
  ])('replaces no object if conditions are supported as: %s', async (conditional, used) => {
    const server = await TestS3.start(cleanup, { conditional: conditional! });
    const store = server.store();
    expect(await store.create('a', Buffer.from('first'))).toBe(true);
    expect(await store.create('a', Buffer.from('second'))).toBe(false);
    expect([String(await store.get('a')), server.keys()]).toEqual(['first', ['here/a']]);
    const { headers } = server.asked.find(({ key }) => key === 'here/a')!;
    expect(Object.keys(headers).filter((name) => /^if-|^x-oss/.test(name))).toEqual(used);
  });

  it('does not count as done if its answer with status 200 holds an error', async () => {
    s3.fault = () => ({ kind: 'status', status: 200, code: 'InternalError' });
    for (const work of [s3.store().put('a', Buffer.from('x')), s3.store().delete('a')].map(errorOf))
      expect(await work).toEqual(errorWith('operation-failed', 'does not confirm'));
  });
});

describe('a lock', () => {
  const claimTimes = { expiry: 60_000, held: 40_000, renew: 10_000, wait: 5 };

  it('is renewed while it is held, and its object is deleted on release', async () => {
    const held = await s3
      .store({ claimTimes: { ...claimTimes, renew: 50 } })
      .lock('s/lock', 'a backup');
    const puts = (): number => s3.asked.filter(({ method }) => method === 'PUT').length;
    const before = puts();
    while (puts() < before + 3) await delay(5);
    // A renewal that is under way could overtake the deletion.
    spoil({ kind: 'silence' }, Infinity, ({ method }) => method === 'PUT');
    await s3.served();
    await held.release();
    expect(s3.keys()).toEqual([]);
  });

  it('is taken over when it has expired by the clock of the server', async () => {
    const claim = { host: 'elsewhere', machine: null, what: 'a backup of shop', since: 'then' };
    await s3.store().put('s/lock/abc', Buffer.from(JSON.stringify(claim)));
    const file = s3.file('here/s/lock/abc');
    const age = (ms: number): void =>
      utimesSync(file, new Date(Date.now() - ms), new Date(Date.now() - ms));
    age(50_000);
    expect(await errorOf(s3.store({ claimTimes }).lock('s/lock', 'mine'))).toMatchObject({
      code: 'locked',
      message: expect.stringContaining('a backup of shop is running (on elsewhere'),
      hint: expect.stringContaining('60 s'),
    });
    age(70_000);
    await (await s3.store({ claimTimes }).lock('s/lock', 'mine')).release();
    expect(s3.keys()).toEqual([]);
  });

  it('is lost if it cannot be renewed, and its holder notices this', async () => {
    const held = await s3
      .store({ claimTimes: { expiry: 60_000, held: 300, renew: 50 } })
      .lock('s/lock', 'a backup');
    s3.fault = () => ({ kind: 'silence' });
    while (!held.lost.aborted) await delay(5);
    expect(held.lost.reason).toMatchObject({ code: 'locked' });
    s3.fault = () => null;
    await held.release();
  });

  it('does not block the process that failed to release it', async () => {
    const first = await s3.store({ claimTimes }).lock('s/lock', 'a backup');
    s3.fault = ({ method }) =>
      method === 'DELETE' ? { kind: 'status', status: 503, code: 'SlowDown' } : null;
    await first.release();
    expect(s3.keys()).toHaveLength(1);
    s3.fault = () => null;
    const second = await s3.store({ claimTimes }).lock('s/lock', 'another');
    expect(await errorOf(s3.store({ claimTimes }).lock('s/lock', 'a third'))).toEqual(
      errorWith('locked', 'another'),
    );
    await second.release();
    expect(s3.keys()).toEqual([]);
  });

  it('is still respected if its object is damaged', async () => {
    await s3.store().put('s/lock/abc', Buffer.from('{'));
    expect(await errorOf(s3.store({ claimTimes }).lock('s/lock', 'mine'))).toMatchObject({
      code: 'locked',
    });
  });
});

it('asks for encryption in each request that creates an object, and in no other', async () => {
  const encryption = { sse: 'aws:kms', kmsKeyId: 'alias/backups' } as const;
  const store = s3.store({ settings: { encryption }, limits: { part: 1024 } });
  const all: Asked[] = [];
  s3.fault = (asked) => {
    all.push(asked);
    return null;
  };
  await store.put('a', Buffer.from('one'));
  await store.create('b', Buffer.from('two'));
  await store.get('a');
  expect(await upload(store, { large: Buffer.alloc(3000) })).toEqual([]);
  expect(all.some(({ query }) => 'partNumber' in query)).toBe(true);
  const header = 'x-amz-server-side-encryption';
  for (const { method, query, headers } of all) {
    const creates = ['PUT', 'POST'].includes(method) && !('uploadId' in query);
    expect({ sse: headers[header], kmsKeyId: headers[`${header}-aws-kms-key-id`] }).toEqual(
      creates ? encryption : {},
    );
    expect(String(headers['authorization']).includes(header)).toBe(creates);
  }
});
