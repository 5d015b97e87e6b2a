import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { countFiles, isSyncfsSafe } from './sync-method.ts';

test.each([
  ['5.8.0', ['ext4', 'xfs', 'btrfs'], true],
  ['5.14.0-427.el9.x86_64', ['xfs'], true],
  ['6.1.0-18-amd64', ['ext4'], true],
  ['5.4.0-150-generic', ['ext4'], false],
  ['4.18.0-513.el8.x86_64', ['xfs'], false],
  ['6.1.0', ['ext4', 'nfs'], false],
  ['6.1.0', ['fuse'], false],
])('syncfs on Linux %s with %j is safe: %s', (kernel, types, isSafe) => {
  expect(isSyncfsSafe(kernel, types)).toBe(isSafe);
});

const home = temporaryFolder(afterAll);

test('the count covers databases and linked tablespaces, and stops at its limit', async () => {
  for (const folder of ['base/1', 'base/2', 'space/PG_18/3']) {
    mkdirSync(join(home, folder), { recursive: true });
    for (let file = 0; file < 10; file += 1) writeFileSync(join(home, folder, `${file}`), '');
  }
  symlinkSync(join(home, 'space'), join(home, 'link'));
  const folders = [join(home, 'base'), join(home, 'link')];
  expect(await countFiles(folders, 100)).toBe(34);
  expect(await countFiles(folders, 15)).toBe(15);
});
