import { linkSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { diskUsageTask } from '../engine/disk-usage.ts';
import { openAccount } from './account.ts';
import { bulkIfLarge, hasManyFiles } from './many-files.ts';
import { temporaryFolder } from './testing/fixtures.ts';

test('the count covers databases and linked tablespaces, and skips what it cannot read', async () => {
  const home = temporaryFolder();
  for (const folder of ['base/1', 'base/2', 'space/PG_18/3']) {
    mkdirSync(join(home, folder), { recursive: true });
    for (let file = 0; file < 10; file += 1) writeFileSync(join(home, folder, `${file}`), '');
  }
  symlinkSync(join(home, 'space'), join(home, 'link'));
  const folders = ['base', 'link', 'missing'].map((name) => join(home, name));
  expect([await hasManyFiles(folders, 34), await hasManyFiles(folders, 35)]).toEqual([true, false]);
});

test('work on a folder becomes a bulk task at 5,000 files', async () => {
  const dir = temporaryFolder();
  const isBulk = async () => (await bulkIfLarge(openAccount(null), diskUsageTask, dir)).isBulk;
  writeFileSync(join(dir, '0'), '');
  expect(await isBulk()).toBeUndefined();
  for (let file = 1; file < 5_000; file += 1) linkSync(join(dir, '0'), join(dir, `${file}`));
  expect(await isBulk()).toBe(true);
});
