import { openAccount } from '../../../system/account.ts';
import { mkdir, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { REFRESH_MS, ViewsFeed } from './feed.ts';
import { STATUS_FILE, writeStatusFile } from './file.ts';
import { rethrow, temporaryFolder } from '../../../system/testing/fixtures.ts';

let folder: string;
let dataDir: string;
beforeEach(async () => {
  folder = temporaryFolder();
  dataDir = join(folder, 'data');
  await mkdir(dataDir);
});

const initialised = (): Promise<void> => writeFile(join(dataDir, 'PG_VERSION'), '18\n');
const read = async (): Promise<{ cluster: string; as_of: string }> =>
  JSON.parse(await readFile(join(dataDir, STATUS_FILE), 'utf8'));
const write = (to: string, value: object): Promise<boolean> =>
  openAccount(null).run(writeStatusFile, { dataDir: to, value });

test('writes nothing if the data directory is missing or still empty', async () => {
  expect(await write(dataDir, {})).toBe(false);
  expect(await readdir(dataDir)).toEqual([]);
  expect(await write(join(folder, 'nowhere'), {})).toBe(false);
});

test('writes a complete, private file, even if a crash left a temporary one', async () => {
  await initialised();
  const target = join(folder, 'elsewhere');
  await writeFile(target, 'untouched');
  await symlink(target, join(dataDir, `pgsql_tmp_${STATUS_FILE}`));
  expect(await write(dataDir, { a: 1 })).toBe(true);
  expect(await readFile(join(dataDir, STATUS_FILE), 'utf8')).toBe('{"a":1}\n');
  expect((await stat(join(dataDir, STATUS_FILE))).mode & 0o777).toBe(0o600);
  expect(await readFile(target, 'utf8')).toBe('untouched');
  expect((await readdir(dataDir)).sort()).toEqual(['PG_VERSION', STATUS_FILE]);
});

test('writes a changed document at once, and an unchanged one only when the file is old', async () => {
  await initialised();
  const clock = { now: 1000 };
  const feed = new ViewsFeed({
    account: openAccount(null),
    now: () => clock.now,
    date: () => new Date(clock.now),
    onError: rethrow,
  });
  const update = (cluster: string): Promise<void> =>
    feed.update({ cluster, groups: [] }, [], [{ group: 'main', member: 'n1', dataDir }]);
  await update('one');
  clock.now += REFRESH_MS - 1;
  await update('one');
  expect(await read()).toMatchObject({ cluster: 'one', as_of: '1970-01-01T00:00:01.000Z' });
  clock.now += 1;
  await update('one');
  expect((await read()).as_of).toBe('1970-01-01T00:00:06.000Z');
  clock.now += 1;
  await update('two');
  expect(await read()).toMatchObject({ cluster: 'two', as_of: '1970-01-01T00:00:06.001Z' });
});

test('reports an unwritable folder once, and continues with the other folders', async () => {
  await initialised();
  const broken = join(folder, 'broken');
  await mkdir(broken);
  await writeFile(join(broken, 'PG_VERSION'), '18\n');
  // A directory in place of the status file makes the write fail.
  await mkdir(join(broken, STATUS_FILE));
  const told: string[] = [];
  const feed = new ViewsFeed({
    account: openAccount(null),
    now: () => 0,
    date: () => new Date(0),
    onError: (_, what) => told.push(what),
  });
  const members = [
    { group: 'main', member: 'n1', dataDir: broken },
    { group: 'main', member: 'n2', dataDir },
  ];
  await feed.update({ cluster: 'one', groups: [] }, [], members);
  await feed.update({ cluster: 'two', groups: [] }, [], members);
  expect(told).toEqual(['writing the status file of n1']);
  expect((await read()).cluster).toBe('two');
  expect((await readdir(broken)).sort()).toEqual(['PG_VERSION', STATUS_FILE]);

  await rm(join(broken, STATUS_FILE), { recursive: true });
  await feed.update({ cluster: 'two', groups: [] }, [], members);
  await rm(join(broken, STATUS_FILE));
  await mkdir(join(broken, STATUS_FILE));
  await feed.update({ cluster: 'three', groups: [] }, [], members);
  expect(told).toHaveLength(2);
});
