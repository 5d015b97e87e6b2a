import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, statSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { diskSpace } from './disk-space.ts';
import { writeDurably } from './durable.ts';
import { createLog } from './log.ts';
import { RESERVE_FILE, reserveSize, useReserve, withReserve, withRoom } from './reserve.ts';
import { fillDisk, smallDisk, temporaryFolder } from './testing/fixtures.ts';

const MB = 2 ** 20;

it('scales the reserve with the disk', () => {
  expect([100, 4_000, 1e6].map((mb) => reserveSize(mb * MB) / MB)).toEqual([4, 20, 64]);
});

it('lets a process go on, and end, whose log finds no space', () => {
  const full = openSync('/dev/full', 'w');
  onTestFinished(() => closeSync(full));
  const code = `
    const { createLog } = await import('${new URL('log.ts', import.meta.url).href}');
    const { log } = await import('${new URL('companion-log.ts', import.meta.url).href}');
    for (const background of [true, false]) createLog({ background }).info({}, 'lost');
    log('info', 'lost');
    setTimeout(() => process.exit(7), 50);`;
  const args = ['--input-type=module', '-e', code];
  const { status } = spawnSync(process.execPath, args, {
    stdio: ['ignore', full, full],
    timeout: 60_000,
  });
  expect(status).toBe(7);
});

describe.skipIf(process.getuid?.() !== 0)('on a full disk (needs root)', () => {
  async function fullDisk(): Promise<{ dir: string; filler: string; left: () => number }> {
    const dir = smallDisk(80);
    await useReserve(dir).fill();
    return { dir, filler: fillDisk(dir), left: () => statSync(join(dir, RESERVE_FILE)).size };
  }

  it('a write costs the reserve only its own size, although others take all free space', async () => {
    const { dir, left } = await fullDisk();
    for (let round = 0; round < 20; round += 1) {
      await Promise.all(['a', 'b'].map((name) => writeDurably(join(dir, name), `${round}`)));
      fillDisk(dir);
    }
    expect(readFileSync(join(dir, 'b'), 'utf8')).toBe('19');
    expect(left()).toBeGreaterThan(3.8 * MB);
  });

  it('the last part is for vital writes, and the reserve grows again with free space', async () => {
    const { dir, filler, left } = await fullDisk();
    const large = Buffer.alloc(3.5 * MB);
    await expect(writeDurably(join(dir, 'a'), large)).rejects.toThrow('ENOSPC');
    expect(left()).toBe(4 * MB);
    await withReserve(dir, () => writeFile(join(dir, 'a'), large), 'vital');
    await useReserve(dir).fill();
    expect(left()).toBe(0.5 * MB);
    rmSync(filler);
    await useReserve(dir).fill();
    expect(left()).toBe(4 * MB);
  });

  it('room is lent only for the duration of the work', async () => {
    const { dir } = await fullDisk();
    expect(await withRoom(dir, MB, () => diskSpace(dir))).toMatchObject({ freeBytes: MB });
    expect(await diskSpace(dir)).toMatchObject({ freeBytes: 0 });
  });

  it("the agent's log is written when space returns", async () => {
    const { dir, filler } = await fullDisk();
    const fd = openSync(join(dir, 'log'), 'a');
    onTestFinished(() => closeSync(fd));
    const log = createLog({ fd, background: true });
    log.info({}, 'first');
    await expect(writeFile(join(dir, 'a'), 'a')).rejects.toThrow('ENOSPC');
    log.info({}, 'second');
    rmSync(filler);
    await expect
      .poll(() => readFileSync(join(dir, 'log'), 'utf8'))
      .toMatch(/^.*first.*\n.*second.*\n$/);
  });
});

const hasBtrfs = process.getuid?.() === 0 && spawnSync('mkfs.btrfs', ['-V']).status === 0;

describe.skipIf(!hasBtrfs)('on a full btrfs (needs root and btrfs-progs)', () => {
  const FILL = `i=0; for kb in 16384 1024 64 4; do
    while fallocate -l \${kb}K filler.$$.$((i += 1)); do :; done; sync -f .; done`;

  it.each(['its own', 'one extent', 'one extent, and a full disk'])(
    'small writes get room from a reserve: %s',
    async (origin) => {
      const folder = temporaryFolder();
      const dir = join(folder, 'disk');
      const sh = (script: string): unknown =>
        execFileSync('bash', ['-c', script], { cwd: dir, stdio: 'ignore' });
      mkdirSync(dir);
      sh('truncate -s 300M ../image && mkfs.btrfs ../image && mount -o loop ../image "$PWD"');
      onTestFinished(() => void execFileSync('umount', ['-l', dir]));
      if (origin !== 'its own') sh(`fallocate -l 4M ${RESERVE_FILE}`);
      if (origin.includes('full')) sh(FILL);
      await useReserve(dir).fill();
      for (const name of ['a', 'b', 'c']) {
        const write = (): Promise<void> =>
          writeFile(join(dir, name), randomBytes(64 << 10), { flush: true });
        // btrfs may find more space after a failure.
        do sh(FILL);
        while (
          await write().then(
            () => true,
            () => false,
          )
        );
        await withReserve(dir, write);
      }
      expect(statSync(join(dir, RESERVE_FILE)).size).toBeGreaterThan(3 * MB);
    },
  );
});
