import { openAccount } from '../system/account.ts';
import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  rename,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test, beforeEach } from 'vitest';
import { acquireLock, lockOwner } from './lock.ts';
import { identify } from '../system/proc.ts';
import { writeMarker, readMarker } from './marker.ts';
import { folderOfLeftover } from './member-folder.ts';
import { openVolume, type Volume } from './volume.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { markerOf } from './testing/marker.ts';

/** Creates a member's folder with some typical files of a data directory. */
async function memberOn(name: string): Promise<string> {
  const dir = join(volume.path, 'shop', 'main', name);
  await volume.createMember(dir, markerOf(name));
  const data = join(dir, 'data');
  for (const folder of [
    'global',
    'base/5',
    'pg_wal/archive_status',
    'pg_replslot/slot',
    'pg_tblspc',
    'pg_notify',
  ]) {
    await mkdir(join(data, folder), { recursive: true, mode: 0o700 });
  }
  await chmod(data, 0o700);
  await writeFile(join(data, 'PG_VERSION'), '18\n', { mode: 0o600 });
  await writeFile(join(data, 'global/pg_control'), Buffer.alloc(8192, 7), { mode: 0o600 });
  await writeFile(join(data, 'base/5/16384'), Buffer.alloc(3_000_000, 1), { mode: 0o600 });
  await writeFile(join(data, 'base/5/t1_9'), 'temporary');
  await writeFile(join(data, 'pg_wal/000000010000000000000001'), Buffer.alloc(100_000, 2));
  await writeFile(join(data, 'postmaster.pid'), '1');
  await writeFile(join(data, 'pg_replslot/slot/state'), 's');
  await writeFile(join(data, 'pg_notify/0000'), 'n');
  await symlink('PG_VERSION', join(data, 'link'));
  await acquireLock(dir, await lockOwner('h1', identify(process.pid)!, 1));
  return dir;
}

let volume: Volume;
let source: string;
beforeEach(async () => {
  volume = await openVolume(temporaryFolder(), 'copy', openAccount(null));
  source = await memberOn('n1');
});

test('a copy has the data, but not the files that concern the source only', async () => {
  const target = join(volume.path, 'shop', 'main', 'n2');
  const progress: number[] = [];
  const result = await volume.cloneMember(source, target, {
    marker: markerOf('n2'),
    onProgress: (done, total) => progress.push(done / total),
  });
  expect(progress.at(-1)).toBe(1);
  expect(result).toMatchObject({ copiedBytes: 3_108_195, notes: [] });
  expect((await readdir(target)).sort()).toEqual(['data', 'pgorbit.json']);
  expect((await readMarker(target))?.member).toBe('n2');
  const data = join(target, 'data');
  expect((await readdir(data)).sort()).toEqual([
    'PG_VERSION',
    'base',
    'global',
    'link',
    'pg_notify',
    'pg_replslot',
    'pg_tblspc',
    'pg_wal',
  ]);
  expect(await readdir(join(data, 'pg_replslot'))).toEqual([]);
  expect(await readdir(join(data, 'pg_notify'))).toEqual([]);
  expect(await readdir(join(data, 'base/5'))).toEqual(['16384']);
  expect(await readlink(join(data, 'link'))).toBe('PG_VERSION');
  expect((await readFile(join(data, 'base/5/16384'))).equals(Buffer.alloc(3_000_000, 1))).toBe(
    true,
  );
  expect((await stat(data)).mode & 0o777).toBe(0o700);
  expect((await stat(join(data, 'PG_VERSION'))).mode & 0o777).toBe(0o600);
  expect(
    (await readdir(join(volume.path, 'shop', 'main'))).filter(
      (name) => folderOfLeftover(name) !== null,
    ),
  ).toEqual([]);
});

test('an existing target is never overwritten', async () => {
  const target = join(volume.path, 'shop', 'main', 'n2');
  await mkdir(target);
  await expect(volume.cloneMember(source, target)).rejects.toMatchObject({ code: 'unsafe' });
  await expect(volume.createMember(target)).rejects.toMatchObject({ code: 'unsafe' });
  await expect(volume.moveMember(source, target)).rejects.toMatchObject({ code: 'unsafe' });
  expect(await readdir(target)).toEqual([]);
});

test('an interrupted clone leaves nothing, and the leftover of a crash is removed', async () => {
  const group = join(volume.path, 'shop', 'main');
  const target = join(group, 'n2');
  const stop = new AbortController();
  const cloning = volume.cloneMember(source, target, {
    signal: stop.signal,
    onProgress: () => stop.abort(),
  });
  await expect(cloning).rejects.toMatchObject({ name: 'AbortError' });
  expect(await readdir(group)).toEqual(['n1']);
  await mkdir(join(group, '.n2.pgorbit-new', 'data'), { recursive: true });
  expect((await readdir(group)).filter((name) => folderOfLeftover(name) !== null)).toEqual([
    '.n2.pgorbit-new',
  ]);
  await volume.cloneMember(source, target, { marker: markerOf('n2') });
  expect((await readdir(group)).sort()).toEqual(['n1', 'n2']);
});

test('a copy stores an external tablespace of the source inside its own data directory', async () => {
  const location = temporaryFolder();
  await mkdir(join(location, 'PG_18_1/5'), { recursive: true });
  await writeFile(join(location, 'PG_18_1/5/16501'), 'rows');
  await writeFile(join(location, 'notes'), "the user's");
  await symlink(location, join(source, 'data/pg_tblspc/16500'));
  await chmod(join(source, 'data/pg_tblspc'), 0o500);
  const target = join(volume.path, 'shop/main/n2');
  const { tablespaces } = await volume.cloneMember(source, target, { marker: markerOf('n2') });
  expect(tablespaces).toEqual([join(location, 'PG_18_1')]);
  const copy = join(target, 'data/pg_tblspc/16500');
  expect((await lstat(copy)).isDirectory()).toBe(true);
  expect(await readdir(copy)).toEqual(['PG_18_1']);
  expect(await readFile(join(copy, 'PG_18_1/5/16501'), 'utf8')).toBe('rows');
  expect(await volume.ownTablespaces(target)).toEqual([]);
  await volume.removeMember(source);
  expect(await readdir(join(location, 'PG_18_1/5'))).toEqual(['16501']);
});

test('completes or repeats the copy of a tablespace after a crash', async () => {
  const member = source;
  const spaces = join(member, 'data/pg_tblspc');
  const location = temporaryFolder();
  await mkdir(join(location, 'PG_18_1'));
  await symlink(location, join(spaces, '16500'));
  for (const left of ['16500.pgorbit-new/PG_18_1/half', '16501.pgorbit-new/PG_18_1/whole'])
    await mkdir(join(spaces, left), { recursive: true });
  expect(await volume.ownTablespaces(member)).toEqual([join(location, 'PG_18_1')]);
  expect((await readdir(spaces)).sort()).toEqual(['16500', '16501']);
  expect(await readdir(join(spaces, '16500/PG_18_1'))).toEqual([]);
  expect(await readdir(join(spaces, '16501/PG_18_1'))).toEqual(['whole']);
});

test('refuses a tablespace whose files are missing, because its disk may just not be mounted', async () => {
  const member = source;
  await symlink('/srv/fast', join(member, 'data/pg_tblspc/16500'));
  await expect(volume.ownTablespaces(member)).rejects.toThrow(/missing in \/srv\/fast/);
  expect(await readlink(join(member, 'data/pg_tblspc/16500'))).toBe('/srv/fast');
});

test('refuses tables outside the data directory before anything is created', async () => {
  await rename(join(source, 'data/base'), join(source, 'base'));
  await symlink('../base', join(source, 'data/base'));
  await expect(volume.cloneMember(source, join(volume.path, 'shop/main/n2'))).rejects.toThrow(
    /base is a symbolic link out of it/,
  );
  expect(await readdir(join(volume.path, 'shop/main'))).toEqual(['n1']);
});

test('removes only folders that pgorbit created', async () => {
  const foreign = join(volume.path, 'shop/main/mine');
  await mkdir(join(foreign, 'data'), { recursive: true });
  await expect(volume.removeMember(foreign)).rejects.toMatchObject({ code: 'not-ours' });
  await expect(volume.removeMember(volume.path)).rejects.toMatchObject({ code: 'unsafe' });
  await expect(volume.removeMember('/tmp')).rejects.toMatchObject({ code: 'unsafe' });
  await volume.moveMember(source, join(volume.path, 'shop/main/n1.before'));
  await volume.removeMember(join(volume.path, 'shop/main/n1.before'));
  await volume.removeMember(join(volume.path, 'shop/main/n1.before'));
  expect(await readdir(join(volume.path, 'shop/main'))).toEqual(['mine']);
});

test('copies share no space', async () => {
  const usage = await volume.usage([
    { name: 'n1', dir: source },
    { name: 'n2', dir: join(volume.path, 'none') },
  ]);
  expect(usage.exact).toBe(true);
  expect(usage.members[0]!.exclusive).toBeGreaterThan(3_000_000);
  expect(usage.members[1]).toEqual({ name: 'n2', logical: 0, exclusive: 0 });
  expect(usage.logical).toBe(usage.members[0]!.exclusive);
  expect(
    await volume.shareWal(join(source, 'data/pg_wal'), join(source, 'data/pg_wal'), {
      upTo: 'F'.repeat(24),
      bytesPerSecond: null,
    }),
  ).toEqual({ segments: 0, freed: 0 });
});

test('reports a missing volume', async () => {
  await expect(
    openVolume(join(temporaryFolder(), 'none'), 'auto', openAccount(null)),
  ).rejects.toMatchObject({
    code: 'volume-failed',
  });
});

test('a clone has no marker unless one is given', async () => {
  const target = join(volume.path, 'shop/main/n2');
  await volume.cloneMember(source, target);
  await expect(readMarker(target)).rejects.toMatchObject({ code: 'not-ours' });
  await writeMarker(target, markerOf('n2'));
  expect((await readMarker(target))?.member).toBe('n2');
});

test.each(['.n1.pgorbit-gone', '.n1.pgorbit-new'])(
  'a link with the name %s is not followed when the member is removed or created',
  async (name) => {
    const other = temporaryFolder();
    await writeFile(join(other, 'marker'), 'kept');
    const link = join(source, '..', name);
    await symlink(other, link);
    await volume.removeMember(source);
    expect(await readdir(join(source, '..'))).toEqual([]);
    if (name.endsWith('new')) await symlink(other, link);
    await volume.createMember(source, markerOf('n1'));
    expect(await readdir(other)).toEqual(['marker']);
  },
);
