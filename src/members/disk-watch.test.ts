import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { MARKER_FILE } from '../volume/marker.ts';
import { DiskWatch } from './disk-watch.ts';
import { MACHINE } from './machine.ts';

const run = (program: string, ...args: string[]) =>
  execFileSync(program, args, { encoding: 'utf8' }).trim();

test.skipIf(process.getuid?.() !== 0)(
  'reports a file system that an error has made read-only (needs root)',
  async () => {
    const [dir, image] = [temporaryFolder(), join(temporaryFolder(), 'image')];
    run('mkfs.ext4', '-q', image, '8M');
    run('mount', '-o', 'loop,errors=remount-ro', image, dir);
    const stop = new AbortController();
    onTestFinished(() => void (stop.abort(), run('umount', '--lazy', dir)));
    writeFileSync(join(dir, MARKER_FILE), '');
    expect(await MACHINE.isReadOnly(dir)).toBe(false);

    const told: string[] = [];
    const member = {
      place: { member: 'n1', dir, homeDir: dir, storage: 'local' },
      environment: { machine: MACHINE },
      storage: { space: async () => null },
      tell: ({ kind }: { kind: string }) => told.push(kind),
    };
    const watch = new DiskWatch(
      () => member as never,
      () => undefined,
    );
    const device = basename(run('findmnt', '--noheadings', '--output=SOURCE', dir));
    writeFileSync(`/sys/fs/ext4/${device}/trigger_fs_error`, 'test');
    void watch.run(stop.signal);
    await expect.poll(() => told).toEqual(['disk-read-only']);
    expect(watch.problems).toMatchObject([{ code: 'disk-read-only', stops: 'writes' }]);
  },
);

test('a full disk stops writes only while no table can grow', async () => {
  const space = { freeBytes: 0, totalBytes: 2 ** 30 };
  const member = {
    place: { storage: 'local' },
    orders: { record: { role: 'primary' } },
    storage: { space: async () => space },
  };
  const watch = new DiskWatch(
    () => member as never,
    () => undefined,
  );
  for (const [freeMb, stops] of [[1.5], [0.1, 'writes'], [1.5, 'writes'], [10]] as const) {
    space.freeBytes = freeMb * 2 ** 20;
    await watch.look();
    expect(watch.problems.map((one) => [one.code, one.stops])).toEqual([['disk-full', stops]]);
  }
});
