import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { withLock } from './lock.ts';
import { temporaryFolder, errorWith } from '../../system/testing/fixtures.ts';

let home: string;
beforeEach(() => {
  home = temporaryFolder();
});

it('refuses a second command, and names the command that holds the lock', async () => {
  mkdirSync(join(home, 'shop'));
  const result = await withLock(home, 'shop', 'add replica', async () => {
    await expect(withLock(home, 'shop', 'scale', async () => 'never')).rejects.toEqual(
      errorWith(
        'locked',
        `\`pgorbit add replica\` is changing this cluster just now (process ${process.pid}`,
      ),
    );
    return 'done';
  });
  expect(result).toBe('done');
  expect(readdirSync(join(home, 'shop'))).toEqual([]);
});

it('removes the folders that it created for the lock, unless they contain other files', async () => {
  const below = join(home, 'new');
  const failed = withLock(below, 'shop', 'up', () => Promise.reject(new Error('refused')));
  await expect(failed).rejects.toThrow('refused');
  expect(readdirSync(home)).toEqual([]);
  await withLock(below, 'shop', 'up', async () => writeFileSync(join(below, 'shop', 'x'), ''));
  expect(readdirSync(join(below, 'shop'))).toEqual(['x']);
});
