import { openAccount } from '../system/account.ts';
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { cloneFiles } from './clone-files.ts';
import { run } from './command.ts';
import { measureDisk } from '../system/disk-space.ts';
import { btrfsDataBytes, foldersBeside, itemize } from './itemize.ts';
import { readMarker } from './marker.ts';
import { planClone } from './plan-clone.ts';
import { BALLAST_FILE, ensureBallast, judgeSpace, readSpace, releaseBallast } from './space.ts';
import { MIB, testImage, whyNoImages, type TestImage } from './testing/image.ts';
import { openVolume, type Volume } from './volume.ts';
import { markerOf } from './testing/marker.ts';
import { withFile } from '../system/durable.ts';

const why = await whyNoImages();
const SEGMENT = 16 * MIB;
const seg = (n: number): string =>
  `0000000100000000${n.toString(16).toUpperCase().padStart(8, '0')}`;
const flushed = async (volume: Volume): Promise<void> => {
  expect((await run('sync', ['-f', volume.path])).code).toBe(0);
};
const usedBytes = async (volume: Volume): Promise<number> => {
  await flushed(volume);
  const { blocks, bfree, bsize } = await statfs(volume.path);
  return (blocks - bfree) * bsize;
};

/** Writes `bytes` random bytes at `offset` of a file in place. */
async function overwrite(file: string, offset: number, bytes: number): Promise<void> {
  await withFile(file, 'r+', (handle) => handle.write(randomBytes(bytes), 0, bytes, offset));
}

describe.skipIf(why !== null)(
  `volumes on real file systems${why === null ? '' : ` (skipped: ${why})`}`,
  () => {
    describe.each([
      { fs: 'btrfs', wanted: 'auto', driver: 'btrfs', size: 512 },
      { fs: 'xfs', wanted: 'auto', driver: 'reflink', size: 400 },
      { fs: 'btrfs', wanted: 'reflink', driver: 'reflink', size: 512 },
    ] as const)('$driver on $fs', ({ fs, wanted, driver, size }) => {
      let image: TestImage;
      let volume: Volume;
      const dirOf = (name: string): string => join(volume.path, 'shop', 'main', name);
      const table = (name: string): string => join(dirOf(name), 'data/base/5/16384');

      beforeAll(async () => {
        image = await testImage(fs, size * MIB);
        volume = await openVolume(image.mountPoint, wanted, openAccount(null));
        await volume.createMember(dirOf('n1'), markerOf('n1'));
        const data = join(dirOf('n1'), 'data');
        for (const folder of ['base/5', 'global', 'pg_wal', 'pg_replslot/s'])
          await mkdir(join(data, folder), { recursive: true });
        await writeFile(table('n1'), randomBytes(40 * MIB));
        await writeFile(join(data, 'global/pg_control'), randomBytes(8192));
        await writeFile(join(data, 'pg_replslot/s/state'), 'slot');
        await writeFile(join(data, 'postmaster.pid'), '1');
        await writeFile(join(dirOf('n1'), 'fenced'), '{"term":1}');
        await flushed(volume);
      });
      afterAll(() => image?.destroy());

      test('chooses the driver that works on the file system', () => {
        expect(volume).toMatchObject({ driver, atomicClone: driver === 'btrfs' });
        expect(volume.why).not.toBe('');
      });

      test('a clone has all data and its own marker, and takes almost no space', async () => {
        const before = await usedBytes(volume);
        const result = await volume.cloneMember(dirOf('n1'), dirOf('n2'), {
          marker: markerOf('n2'),
        });
        expect(result.copiedBytes).toBeLessThanOrEqual(8192);
        expect((await usedBytes(volume)) - before).toBeLessThan(2 * MIB);
        expect((await readMarker(dirOf('n2')))?.member).toBe('n2');
        expect((await readdir(dirOf('n2'))).sort()).toEqual(['data', 'pgorbit.json']);
        expect((await readdir(join(dirOf('n2'), 'data'))).sort()).toEqual([
          'base',
          'global',
          'pg_replslot',
          'pg_wal',
        ]);
        expect(await readdir(join(dirOf('n2'), 'data/pg_replslot'))).toEqual([]);
        expect((await readFile(table('n2'))).equals(await readFile(table('n1')))).toBe(true);
        expect(await readdir(join(dirOf('n1'), 'data/pg_replslot'))).toEqual(['s']);
        await expect(volume.cloneMember(dirOf('n1'), dirOf('n2'))).rejects.toMatchObject({
          code: 'unsafe',
        });
      });

      test('usage reports exactly how many bytes have been overwritten since the clone', async () => {
        const members = [
          { name: 'n1', dir: dirOf('n1') },
          { name: 'n2', dir: dirOf('n2') },
        ];
        await flushed(volume);
        const before = await volume.usage(members);
        const [own1, own2] = before.members.map(({ exclusive }) => exclusive) as [number, number];
        expect(before.shared).toBe(40 * MIB + (driver === 'btrfs' ? 8192 : 0));
        await overwrite(table('n2'), 8 * MIB, 4 * MIB);
        for (let page = 0; page < 50; page++)
          await overwrite(table('n2'), 20 * MIB + page * 65_536, 8192);
        await overwrite(table('n1'), 30 * MIB, MIB);
        await flushed(volume);
        const after = await volume.usage(members);
        const diverged = 4 * MIB + 50 * 8192 + MIB;
        expect(after.shared).toBe(before.shared - diverged);
        expect(after.members.map(({ exclusive }) => exclusive)).toEqual([
          own1 + diverged,
          own2 + diverged,
        ]);
        expect(after.logical).toBe(before.logical);
        expect(after.exact).toBe(true);
        // Repeat the measurement, which now uses the remembered extents.
        expect(await volume.usage(members)).toMatchObject({
          shared: after.shared,
          members: after.members,
        });
      });

      test('members count as being on one disk, also as subvolumes', async () => {
        const dir = dirOf('measured');
        await volume.createMember(dir);
        onTestFinished(() => volume.removeMember(dir));
        const { id } = await measureDisk(dir);
        expect((await measureDisk(volume.path)).id).toBe(id);
        expect((await measureDisk('/')).id).not.toBe(id);
      });

      test('the space in use is explained, also what only btrfs still keeps', async () => {
        const members = [{ name: 'n1', dir: dirOf('n1') }];
        const measure = async () => {
          await flushed(volume);
          const usage = await volume.usage(members, await foldersBeside([dirOf('n1')]));
          const used = itemize(usage, 0, await btrfsDataBytes(volume.path));
          expect(Object.values(used).reduce((a, b) => a + b)).toBe(usage.total - usage.free);
          expect(usage.total - usage.free - used.withheld).toBe(usage.occupied);
          return used;
        };
        const files = [join(dirOf('n1'), 'data/large'), join(dirOf('n2'), 'data/other')];
        files.push(join(dirOf('n1'), 'data/pg_wal', seg(9)));
        onTestFinished(async () => void (await Promise.all(files.map((file) => rm(file)))));
        await mkdir(join(dirOf('n1'), '../private'), { mode: 0o700 });
        onTestFinished(() => rm(join(dirOf('n1'), '../private'), { recursive: true }));
        const before = await measure();
        for (const [i, megabytes] of [16, 8, 4].entries())
          await writeFile(files[i]!, randomBytes(megabytes * MIB), { flush: true });
        await overwrite(files[0]!, MIB, 6 * MIB);
        const after = await measure();
        const grown = (part: keyof typeof after) => Math.round((after[part] - before[part]) / MIB);
        expect((['data', 'copies', 'wal', 'unreferenced'] as const).map(grown)).toEqual([
          16,
          8,
          4,
          fs === 'btrfs' ? 6 : 0,
        ]);
      });

      test('sharing WAL frees duplicate segments and leaves different or open ones alone', async () => {
        const [from, to] = [join(dirOf('n1'), 'data/pg_wal'), join(dirOf('n2'), 'data/pg_wal')];
        for (const n of [1, 2, 3, 4]) {
          const bytes = randomBytes(SEGMENT);
          await writeFile(join(from, seg(n)), bytes, { mode: 0o600 });
          if (n === 3) bytes[SEGMENT - 1]! ^= 1;
          await writeFile(join(to, seg(n)), bytes, { mode: 0o600 });
        }
        const kept = await readFile(join(to, seg(3)));
        const before = await usedBytes(volume);
        const { mtimeMs } = await stat(join(to, seg(1)));
        const rate = 1024 * MIB;
        expect(await volume.shareWal(from, to, { upTo: seg(4), bytesPerSecond: rate })).toEqual({
          segments: 2,
          freed: 2 * SEGMENT,
        });
        expect(Math.abs(before - (await usedBytes(volume)) - 2 * SEGMENT)).toBeLessThan(MIB);
        const shared = await stat(join(to, seg(1)));
        expect([shared.mode & 0o777, Math.abs(shared.mtimeMs - mtimeMs) < 1]).toEqual([
          0o600,
          true,
        ]);
        expect((await readFile(join(to, seg(3)))).equals(kept)).toBe(true);
        expect((await readFile(join(to, seg(1)))).equals(await readFile(join(from, seg(1))))).toBe(
          true,
        );
        expect(await volume.shareWal(from, to, { upTo: seg(4), bytesPerSecond: rate })).toEqual({
          segments: 0,
          freed: 0,
        });
        const stopped = AbortSignal.abort();
        expect(
          await volume.shareWal(from, to, { upTo: seg(5), bytesPerSecond: null, signal: stopped }),
        ).toEqual({
          segments: 0,
          freed: 0,
        });
        expect(await readdir(to)).toEqual(await readdir(from));
      });

      test('a file with too many extents is copied, and a note says so', async () => {
        const target = join(volume.path, 'scattered');
        await mkdir(target);
        const plan = await planClone(join(dirOf('n2'), 'data'));
        const work = { reflink: true, scattered: { extents: 20, fromBytes: 32 * MIB } };
        const result = await cloneFiles(join(dirOf('n2'), 'data'), target, plan, work);
        expect(result.notes).toEqual(['base/5/16384 has more than 20 extents and was copied']);
        expect(result.copiedBytes).toBe(40 * MIB + 8192);
        expect(
          (await readFile(join(target, 'base/5/16384'))).equals(await readFile(table('n2'))),
        ).toBe(true);
        await rm(target, { recursive: true });
      });

      test("removes the leftover of a crash, and moves and removes a member's folder", async () => {
        await volume.cloneMember(dirOf('n1'), dirOf('.n3.pgorbit-new'), { marker: markerOf('n3') });
        await volume.cloneMember(dirOf('n1'), dirOf('n3'), { marker: markerOf('n3') });
        await volume.moveMember(dirOf('n3'), dirOf('n3.before'));
        await volume.removeMember(dirOf('n3.before'));
        expect((await readdir(join(volume.path, 'shop/main'))).sort()).toEqual(['n1', 'n2']);
        expect(await readdir(volume.path)).toEqual(['shop']);
      });

      test('the ballast file reserves space, which can be released when the volume is full', async () => {
        const ballast = await ensureBallast(volume.path);
        expect(ballast).toBe(16 * MIB);
        const fill = join(volume.path, 'fill');
        await withFile(fill, 'w', async (handle) => {
          await expect(
            (async () => {
              for (;;) await handle.write(randomBytes(4 * MIB));
            })(),
          ).rejects.toMatchObject({ code: 'ENOSPC' });
        });
        await flushed(volume);
        const space = await readSpace(volume.path);
        expect(judgeSpace({ ...space, ballast: 0 }).level).toBe('critical');
        const copying = await openVolume(volume.path, 'copy', openAccount(null)).catch(
          (error: unknown) => error,
        );
        const refused =
          copying instanceof Error
            ? Promise.reject(copying)
            : (copying as Volume).cloneMember(dirOf('n1'), dirOf('n4'));
        await expect(refused).rejects.toMatchObject({ code: 'volume-full' });
        expect((await readdir(join(volume.path, 'shop/main'))).sort()).toEqual(['n1', 'n2']);
        expect(await releaseBallast(volume.path)).toBe(16 * MIB);
        await flushed(volume);
        await writeFile(join(volume.path, 'room'), randomBytes(8 * MIB));
        await flushed(volume);
        expect(await readdir(volume.path)).not.toContain(BALLAST_FILE);
      });
    });
  },
);
