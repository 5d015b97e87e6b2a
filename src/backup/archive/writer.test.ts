import fs, { existsSync, mkdirSync, readFileSync, readdirSync } from 'node:fs';
import * as fc from 'fast-check';
import { segmentName } from '../../system/lsn.ts';
import { syncBuiltinESMExports } from 'node:module';
import { join, basename } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { sumOf } from '../sums.ts';
import { FolderArchive, archiveEnd, newestNames } from './writer.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

const MB = 1 << 20;
let dir: string;
beforeEach(() => {
  dir = temporaryFolder();
  for (const name of ['wal', 'sums']) mkdirSync(join(dir, name));
});
const open = (): FolderArchive =>
  new FolderArchive(join(dir, 'wal'), join(dir, 'sums'), MB, readdirSync(join(dir, 'wal')));
const bytes = (length: number, value: number): Buffer => Buffer.alloc(length, value);

describe('archiveEnd', () => {
  it('is the end of the last complete segment of the newest timeline', () => {
    expect(archiveEnd([], MB)).toBe(null);
    expect(
      archiveEnd(
        ['000000010000000000000003', '000000010000000000000004.partial', '00000002.history'],
        MB,
      ),
    ).toEqual({ timeline: 1, lsn: 0x400000n });
    expect(
      archiveEnd(['000000010000000000000009', '000000020000000000000004.partial'], MB),
    ).toEqual({ timeline: 2, lsn: 0x400000n });
  });

  it('ignores timelines that are not ancestors of the current one', () => {
    const names = ['000000010000000000000003', '000000020000000000000004.partial'];
    expect(
      archiveEnd(names, MB, {
        timeline: 3,
        parents: [{ timeline: 1, switchpoint: 0x412345n, reason: '' }],
      }),
    ).toEqual({ timeline: 1, lsn: 0x400000n });
    expect(archiveEnd(names, MB, { timeline: 2, parents: [] })).toEqual({
      timeline: 2,
      lsn: 0x400000n,
    });
  });
});

describe('FolderArchive', () => {
  it('renames a segment from .partial once it is complete, and stores its checksum', () => {
    const writer = open();
    writer.begin({ timeline: 1, lsn: 0x312345n });
    writer.write(0x300000n, bytes(MB - 10, 1));
    expect(readdirSync(join(dir, 'wal'))).toEqual(['000000010000000000000003.partial']);
    writer.write(0x300000n + BigInt(MB - 10), bytes(30, 2));
    expect(readdirSync(join(dir, 'wal')).sort()).toEqual([
      '000000010000000000000003',
      '000000010000000000000004.partial',
    ]);
    const whole = readFileSync(join(dir, 'wal', '000000010000000000000003'));
    expect(whole.equals(Buffer.concat([bytes(MB - 10, 1), bytes(10, 2)]))).toBe(true);
    expect(readFileSync(join(dir, 'sums', '000000010000000000000003'), 'latin1').trim()).toBe(
      sumOf(whole),
    );
    expect(writer.flushed).toBe(0x400000n);
    writer.flush();
    expect(writer.flushed).toBe(0x400014n);
    writer.close();
    expect(open().end()).toEqual({ timeline: 1, lsn: 0x400000n });
  });

  it('rewrites a partial segment from its start without truncating it', () => {
    const first = open();
    first.begin({ timeline: 1, lsn: 0x300000n });
    first.write(0x300000n, bytes(100, 1));
    first.close();
    const second = open();
    second.begin({ timeline: 1, lsn: 0x300000n });
    second.write(0x300000n, bytes(50, 2));
    second.close();
    const part = readFileSync(join(dir, 'wal', '000000010000000000000003.partial'));
    expect(part.length).toBe(MB);
    expect(part.subarray(0, 120)).toEqual(
      Buffer.concat([bytes(50, 2), bytes(50, 1), bytes(20, 0)]),
    );
  });

  it('flushes each file to disk before it is renamed, and its folder afterwards', () => {
    const flushed: string[] = [];
    const fsync = vi.spyOn(fs, 'fsyncSync').mockImplementation((fd) => {
      flushed.push(basename(fs.readlinkSync(`/proc/self/fd/${fd}`)).replace(/^\d+/, ''));
    });
    syncBuiltinESMExports();
    onTestFinished(() => {
      fsync.mockRestore();
      syncBuiltinESMExports();
    });
    const writer = open();
    writer.saveHistory(2, '1\t0/300000\tx\n');
    writer.begin({ timeline: 2, lsn: 0x300000n });
    writer.write(0x300000n, bytes(MB, 1));
    expect(flushed).toEqual([
      '.history.tmp',
      'wal',
      '.partial.tmp',
      'wal',
      '.partial',
      '.tmp',
      'sums',
      'wal',
    ]);
  });

  it('accepts only contiguous WAL', () => {
    const writer = open();
    writer.begin({ timeline: 1, lsn: 0x300000n });
    expect(() => writer.write(0x300008n, bytes(8, 1))).toThrow(
      expect.objectContaining({ code: 'wal-invalid' }),
    );
    expect(existsSync(join(dir, 'wal', '000000010000000000000003.partial'))).toBe(false);
  });
});

it('the newest names give the same end as all names', async () => {
  const name = fc
    .tuple(
      fc.integer({ min: 1, max: 3 }),
      fc.bigInt(1n, 5000n),
      fc.constantFrom('', '.partial', '.tmp'),
    )
    .map(([timeline, number, suffix]) => segmentName(timeline, number * BigInt(MB), MB) + suffix);
  const history = { timeline: 2, parents: [{ timeline: 1, switchpoint: 1n, reason: '' }] };
  await fc.assert(
    fc.property(fc.array(name, { maxLength: 60 }), async (names) => {
      const newest = await newestNames(names);
      expect(newest.length).toBeLessThanOrEqual(6);
      for (const one of [null, history])
        expect(archiveEnd(newest, MB, one)).toEqual(archiveEnd(names, MB, one));
    }),
  );
});
