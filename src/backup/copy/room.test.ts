import { once } from 'node:events';
import { appendFileSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { smallDisk } from '../../system/testing/fixtures.ts';
import { watchingRoom } from './room.ts';

test.skipIf(process.getuid?.() !== 0)(
  'work is aborted while its disk still has room (needs root for tmpfs)',
  async () => {
    const dir = smallDisk(10);
    const writing = (megabytes: number, waits: boolean) =>
      watchingRoom(
        { work: 'copy', folder: dir, advice: { hasAside: false } },
        new AbortController().signal,
        async (signal) => {
          appendFileSync(join(dir, 'file'), Buffer.alloc(megabytes * 1024 ** 2));
          if (waits) await once(signal, 'abort');
          signal.throwIfAborted();
          return 'done';
        },
      );
    expect(await writing(9.25, false)).toBe('done');
    await expect(writing(0.5, true)).rejects.toMatchObject({
      code: 'volume-full',
      hint: 'free some space there',
    });
    expect(statfsSync(dir).bavail).toBeGreaterThan(0);
  },
);
