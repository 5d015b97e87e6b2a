import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SystemFolder } from '../repository.ts';
import { formatLsn, segmentName } from '../../system/lsn.ts';
import { onGap } from '../gaps.ts';
import { described } from '../testing/described.ts';
import { chainOf } from '../verify.ts';
import { sumOf } from '../sums.ts';
import { TestS3 } from '../testing/s3-server.ts';
import { filledUp } from '../restore/exchange.ts';
import { MOST_UPLOADS, PENDING, readPending } from './pending.ts';
import { StoredArchive, type StoredArchiveOptions } from './stored.ts';
import { cleanUpIn, errorWith } from '../../system/testing/fixtures.ts';

const SIZE = 1 << 20;
const FIRST = '000000010000000000000001';
const cleanup = cleanUpIn(afterEach);
let s3: TestS3;
let system: SystemFolder;
let archive: StoredArchive;

beforeEach(async () => {
  s3 = await TestS3.start(cleanup);
  system = new SystemFolder(s3.store(), 'shop-main-7');
  archive = open();
});

function open(
  names: string[] = [],
  lost: AbortSignal = new AbortController().signal,
): StoredArchive {
  const opened = new StoredArchive({ system, segmentSize: SIZE, names, lost });
  cleanup.push(() => opened.stop());
  opened.begin({ timeline: 1, lsn: BigInt(SIZE) });
  return opened;
}
/** Bytes whose values depend on their position. */
const wal = (from: number, count: number): Buffer =>
  Buffer.from(Array.from({ length: count }, (_, at) => ((from + at) * 31) & 255));
function write(to: StoredArchive, from: number, count: number): void {
  to.write(BigInt(SIZE + from), wal(from, count));
}
async function flushedTo(one: StoredArchive, end: number): Promise<void> {
  while (one.flushed < BigInt(SIZE + end)) {
    one.flush();
    await delay(2);
  }
}
const stored = (name: string): Promise<Buffer | null> => system.store.get(system.key('wal', name));

describe('StoredArchive', () => {
  it('does not shorten a partial segment that it receives again', async () => {
    write(archive, 0, 1000);
    await flushedTo(archive, 1000);
    const again = open([`${FIRST}.partial`]);
    write(again, 0, 400);
    await flushedTo(again, 400);
    expect(await stored(`${FIRST}.partial`)).toEqual(wal(0, 1000));
    write(again, 400, 800);
    again.hurry();
    await flushedTo(again, 1200);
    expect(await stored(`${FIRST}.partial`)).toEqual(wal(0, 1200));
  });

  it('uploads complete segments with checksums, and then reports them as flushed', async () => {
    write(archive, 0, SIZE + 100);
    expect(archive.flushed).toBe(BigInt(SIZE));
    await flushedTo(archive, SIZE);
    expect((await stored(FIRST))!.equals(wal(0, SIZE))).toBe(true);
    expect((await system.store.get(system.key('sums', FIRST)))!.toString()).toBe(
      `${sumOf(wal(0, SIZE))}\n`,
    );
  });

  it('uploads a partial segment on request, and removes it once the segment is complete', async () => {
    write(archive, 0, 1000);
    await flushedTo(archive, 1000);
    write(archive, 1000, 500);
    archive.hurry();
    await flushedTo(archive, 1500);
    expect((await stored(`${FIRST}.partial`))!.equals(wal(0, 1500))).toBe(true);
    write(archive, 1500, SIZE - 1500);
    await flushedTo(archive, SIZE);
    await archive.stop();
    expect(s3.keys().map((key) => key.slice('here/shop-main-7/'.length))).toEqual([
      `sums/${FIRST}`,
      `wal/${FIRST}`,
    ]);
  });

  it('resumes after the last complete segment, and accepts an identical copy of a stored segment', async () => {
    write(archive, 0, SIZE);
    await flushedTo(archive, SIZE);
    const again = open([FIRST]);
    expect(again.end()).toEqual({ timeline: 1, lsn: BigInt(2 * SIZE) });
    write(again, 0, SIZE);
    await flushedTo(again, SIZE);
  });

  it.each([true, false])(
    'never replaces a segment by another one (conditional writes: %s)',
    async (conditional) => {
      s3 = await TestS3.start(cleanup, { conditional });
      system = new SystemFolder(s3.store(), 'shop-main-7');
      const other = open();
      await system.store.put(system.key('wal', FIRST), Buffer.alloc(SIZE));
      write(other, 0, SIZE);
      await expect(flushedTo(other, SIZE)).rejects.toEqual(errorWith('wal-invalid', FIRST));
      expect((await stored(FIRST))!.equals(Buffer.alloc(SIZE))).toBe(true);
      expect(other.flushed).toBe(BigInt(SIZE));
    },
  );

  it('does not report a failed upload as flushed, and fails the next call', async () => {
    s3.fault = ({ method }) =>
      method === 'PUT' ? { kind: 'status', status: 403, code: 'AccessDenied' } : null;
    write(archive, 0, SIZE);
    await expect(flushedTo(archive, SIZE)).rejects.toMatchObject({ code: 'permission' });
    expect(() => write(archive, SIZE, 1)).toThrow(expect.objectContaining({ code: 'permission' }));
    expect(archive.flushed).toBe(BigInt(SIZE));
  });

  it('uploads no later segment if the first upload has failed', async () => {
    s3.fault = ({ method, key }) =>
      method === 'PUT' && key.endsWith(`wal/${FIRST}`)
        ? { kind: 'status', status: 403, code: 'AccessDenied' }
        : null;
    write(archive, 0, 3 * SIZE + 10);
    await expect(flushedTo(archive, SIZE)).rejects.toMatchObject({ code: 'permission' });
    await archive.stop();
    expect(s3.keys().filter((key) => key.includes('/wal/'))).toEqual([]);
  });

  it('writes nothing more when the lock is lost', async () => {
    const lost = new AbortController();
    const one = open([], lost.signal);
    lost.abort(Object.assign(new Error('lost'), { code: 'locked' }));
    write(one, 0, SIZE);
    await expect(flushedTo(one, SIZE)).rejects.toMatchObject({ code: 'locked' });
    expect(s3.keys()).toEqual([]);
  });

  it('applies back-pressure until waiting segments are uploaded', async () => {
    for (let at = 0; at < 128; at++) {
      expect(archive.full).toBe(false);
      archive.write(BigInt(SIZE * (at + 1)), Buffer.alloc(SIZE));
    }
    expect(archive.full).toBe(true);
    await flushedTo(archive, SIZE);
    expect(archive.full).toBe(false);
  });

  it('stores history files, and resets the flushed position on a new timeline', async () => {
    archive.saveHistory(2, '1\t0/180000\tno recovery target specified\n');
    write(archive, 0, SIZE);
    await archive.drain(new AbortController().signal);
    archive.begin({ timeline: 2, lsn: BigInt(SIZE) });
    expect(await stored(FIRST)).not.toBeNull();
    expect((await stored('00000002.history'))!.toString()).toContain('0/180000');
    expect(archive.flushed).toBe(BigInt(SIZE));
    write(archive, 0, 10);
    await flushedTo(archive, 10);
    expect((await stored('000000020000000000000001.partial'))!.length).toBe(10);
  });

  it('refuses WAL that is not contiguous', () => {
    expect(() => write(archive, 5, 10)).toThrow(expect.objectContaining({ code: 'wal-invalid' }));
  });
});

describe('StoredArchive with a backlog', () => {
  const start = (number: number): bigint => BigInt(number * SIZE);
  const name = (number: number): string => segmentName(1, start(number), SIZE);
  const range = (from: number, to: number): number[] =>
    Array.from({ length: to - from + 1 }, (_, i) => from + i);
  const inBucket = (folder: string): string[] =>
    s3.keys().flatMap((key) => key.split(`/${folder}/`).slice(1));
  const backup = described(0, { startLsn: '0/100028', stopLsn: '0/100100' });

  /** Opens the archive as a new archiver does, and receives all segments up to `last`. */
  async function resume(
    last: number,
    { first, ...more }: Partial<StoredArchiveOptions> & { first?: number } = {},
  ): Promise<StoredArchive> {
    const [names, pending] = [
      await system.archived(),
      await readPending(system.store, system.name),
    ];
    const lost = new AbortController().signal;
    const opened = new StoredArchive({
      system,
      segmentSize: SIZE,
      names,
      pending,
      lost,
      mayOvertake: () => true,
      ...more,
    });
    cleanup.push(() => opened.stop());
    opened.begin({ timeline: 1, lsn: first ? start(first) : (opened.end()?.lsn ?? start(1)) });
    while (opened.written <= start(last))
      opened.write(opened.written, Buffer.alloc(SIZE, Number(opened.written / start(1))));
    return opened;
  }

  /** The uploads of these segments wait until the result is called, and fail if it gets an error. */
  function holdUploads(...numbers: number[]): (error?: Error) => void {
    const { store } = system;
    const create = store.create.bind(store);
    let release: (error?: Error) => void = () => {};
    const released = new Promise<Error | undefined>((resolve) => (release = resolve));
    store.create = async (key, value) => {
      const error = numbers.some((one) => key.endsWith(`wal/${name(one)}`)) && (await released);
      return error ? Promise.reject(error) : create(key, value);
    };
    cleanup.push(() => release());
    return release;
  }

  async function arrivalOf(...numbers: number[]): Promise<void> {
    while (numbers.some((one) => !inBucket('wal').includes(name(one)))) await delay(2);
  }

  /** What a reader finds: the end of the WAL, the missing segments, and how many gaps it reports. */
  async function reading(): Promise<[string, string[], number]> {
    let gaps = 0;
    const stop = onGap(() => gaps++);
    const { end, missing } = await chainOf(system, backup).finally(stop);
    return [formatLsn(end), missing, gaps];
  }

  /** Leaves the segments 1, 2, 4 and 6. */
  async function interrupt(): Promise<void> {
    const release = holdUploads(3, 5);
    const one = await resume(6);
    await arrivalOf(2, 4, 6);
    await flushedTo(one, 2 * SIZE);
    release(new Error('refused'));
    await expect(flushedTo(one, 3 * SIZE)).rejects.toThrow('refused');
    await one.stop();
    expect(one.flushed).toBe(start(3));
    system = new SystemFolder(s3.store(), system.name);
  }

  it('stores later segments while one is on its way, and nobody counts them yet', async () => {
    const release = holdUploads(2);
    const one = await resume(20);
    await arrivalOf(...range(3, 1 + MOST_UPLOADS));
    expect(await reading()).toEqual(['0/200000', [], 0]);
    expect(one.flushed).toBe(start(2));
    expect(inBucket('sums')).toEqual(range(1, 1 + MOST_UPLOADS).map(name));
    release();
    await flushedTo(one, 20 * SIZE);
    expect(await reading()).toEqual(['0/1500000', [], 0]);
    expect(inBucket(PENDING)).toEqual([]);
  });

  it('fills the holes that an earlier archiver has left', async () => {
    await interrupt();
    expect(await reading()).toEqual(['0/300000', [], 0]);
    const release = holdUploads(5);
    const next = await resume(7);
    await arrivalOf(3, 7);
    expect(await reading()).toEqual(['0/500000', [], 0]);
    release();
    await flushedTo(next, 7 * SIZE);
    expect([inBucket('wal'), inBucket(PENDING)]).toEqual([range(1, 7).map(name), []]);
    for (const number of range(1, 7))
      expect((await stored(name(number)))!.equals(Buffer.alloc(SIZE, number))).toBe(true);
  });

  it.each([
    ['a complete segment', 8, 0],
    ['a part of a segment', 7, 100],
  ])('shows the gap when it has skipped the holes, and stored %s', async (_, last, more) => {
    await interrupt();
    const next = await resume(last, { first: 8 });
    next.write(next.written, Buffer.alloc(more));
    await flushedTo(next, last * SIZE + more);
    expect(await reading()).toEqual(['0/300000', [3, 5, 7].map(name), 1]);
  });

  it('lets nothing overtake a segment whose mark could not be stored', async () => {
    s3.fault = ({ method, key }) =>
      method === 'PUT' && key.includes(`/${PENDING}/`)
        ? { kind: 'status', status: 403, code: 'AccessDenied' }
        : null;
    const release = holdUploads(2);
    const one = await resume(5);
    await expect(flushedTo(one, 5 * SIZE)).rejects.toMatchObject({ code: 'permission' });
    release(new Error('refused'));
    await one.stop();
    expect(inBucket('wal')).toEqual([name(1)]);
  });

  it.each([() => false, undefined])(
    'stores the segments in order unless it may overtake',
    async (mayOvertake) => {
      const release = holdUploads(2);
      const one = await resume(5, { mayOvertake });
      while (inBucket('sums').length < 5) await delay(2);
      expect(await reading()).toEqual(['0/200000', [], 0]);
      release(new Error('refused'));
      await expect(flushedTo(one, 5 * SIZE)).rejects.toThrow('refused');
      await one.stop();
      expect([inBucket('wal'), inBucket(PENDING)]).toEqual([[name(1)], []]);
    },
  );

  it('begins no timeline before all of the previous one is stored', async () => {
    const release = holdUploads(2);
    const one = await resume(3);
    await arrivalOf(3);
    expect(() => one.begin({ timeline: 2, lsn: start(4) })).toThrow('not stored yet');
    const draining = one.drain(new AbortController().signal);
    release(new Error('refused'));
    await expect(draining).rejects.toThrow('refused');
    expect([one.timeline, one.flushed]).toEqual([1, start(2)]);
  });

  it.each([
    ['whose segment is stored', [1, 2, 3], 2, [1, 2, 3]],
    ['whose segment retention has removed', [3, 4], 2, [3, 4]],
    ['that the archive has long passed', [1, ...range(3, 18)], 2, [1, ...range(3, 18)]],
  ])('a mark %s hides nothing', async (_, numbers, marked, counted) => {
    for (const one of numbers) await system.store.put(system.key('wal', name(one)), wal(0, 1));
    await system.store.put(system.key(PENDING, name(marked)), wal(0, 1));
    expect(await system.archived()).toEqual(counted.map(name));
  });

  it('a segment that arrives while the archive is listed is no gap', async () => {
    for (const one of [1, 3]) await system.store.put(system.key('wal', name(one)), wal(0, 1));
    system = system.snapshot();
    await system.archived();
    await system.store.put(system.key('wal', name(2)), wal(0, 1));
    expect(await reading()).toEqual(['0/400000', [], 0]);
  });
});

describe('filledUp', () => {
  /** Builds the long header of a WAL page of PostgreSQL 18. */
  function header(segmentSize: number): Buffer {
    const bytes = Buffer.alloc(100, 1);
    bytes.writeUInt16LE(0xd118, 0);
    bytes.writeUInt16LE(0x0002, 2);
    bytes.writeUInt32LE(segmentSize, 32);
    return bytes;
  }

  it('pads a partial segment with zeros to the size in its first page header', () => {
    const whole = filledUp(header(SIZE));
    expect([
      whole.length,
      whole.subarray(0, 100).equals(header(SIZE)),
      whole.subarray(100).every((byte) => byte === 0),
    ]).toEqual([SIZE, true, true]);
    expect(filledUp(whole)).toBe(whole);
  });

  it.each([
    ['too short', Buffer.alloc(10)],
    ['not a WAL page', Buffer.alloc(100)],
    ['a page with an invalid segment size', header(12345)],
  ])('does not change a file that is %s', (_what, bytes) => {
    expect(filledUp(bytes)).toBe(bytes);
  });
});
