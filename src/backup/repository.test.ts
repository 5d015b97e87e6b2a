import {
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { identify } from '../system/proc.ts';
import { FolderStore } from './folder-store.ts';
import { decodeInfo, encodeInfo, isLabel, labelOf } from './info.ts';
import { leaseFile, lockFile } from './lock.ts';
import { pruneBackups, removeBackup, setPinned } from './remove.ts';
import { chooseSystem, openRepository, SystemFolder, type Whose } from './repository.ts';
import { errorOf, flushes, temporaryFolder, errorWith } from '../system/testing/fixtures.ts';
import type { BackupInfo } from '../contract/backups.ts';

let dir: string;
let store: FolderStore;
beforeEach(() => {
  dir = temporaryFolder();
  store = new FolderStore(dir);
});

const [OLD, NEW] = ['20260101T000000Z-full', '20260102T000000Z-full'];

const INFO: BackupInfo = {
  format: 1,
  label: '20261121T113005Z-full',
  kind: 'full',
  cluster: 'shop',
  group: 'main',
  systemIdentifier: '7',
  source: 'n1',
  version: '18.4',
  major: 18,
  segmentSize: 1 << 20,
  timeline: 1,
  startLsn: '0/200028',
  stopLsn: '0/300000',
  startedAt: '2026-11-21T11:30:05.000Z',
  stoppedAt: '2026-11-21T11:30:06.000Z',
  bytes: 5,
  manifestSha256: 'ab',
  wal: [],
  settings: { work_mem: '8MB' },
};

async function withBackups(infos: Partial<BackupInfo>[]): Promise<SystemFolder> {
  const system = new SystemFolder(store, 'shop-main-7');
  for (const one of infos)
    await store.put(
      system.key('backups', one.label!, 'backup.json'),
      encodeInfo({ ...INFO, ...one }),
    );
  return system;
}

describe('FolderStore', () => {
  it('ignores incompletely written entries', async () => {
    mkdirSync(join(dir, 'x'));
    writeFileSync(join(dir, 'x', '.y.1.ab.tmp'), 'half');
    expect(await store.list('x')).toEqual([]);
  });
});

describe('openRepository', () => {
  it('initializes an empty folder, and refuses one with other contents', async () => {
    expect(await errorOf(openRepository(join(dir, 'r')))).toMatchObject({ code: 'no-such-backup' });
    await openRepository(join(dir, 'r'), { make: true });
    await openRepository(join(dir, 'r'));
    mkdirSync(join(dir, 'full'));
    writeFileSync(join(dir, 'full', 'thesis.txt'), '');
    expect(await errorOf(openRepository(join(dir, 'full'), { make: true }))).toEqual(
      errorWith('not-ours', 'thesis.txt'),
    );
  });

  it('refuses a repository with an unknown format', async () => {
    writeFileSync(join(dir, 'pgorbit-backups.json'), '{"format":3}');
    expect(await errorOf(openRepository(dir))).toMatchObject({ code: 'newer-release' });
  });
});

describe('chooseSystem', () => {
  const anybody = { cluster: undefined, group: undefined };
  const of = (cluster: string | undefined, group?: string): Whose => ({ cluster, group });

  it('chooses the only database system in the repository, or the system of the named cluster', async () => {
    expect(await errorOf(chooseSystem(store, anybody))).toMatchObject({ code: 'no-such-backup' });
    await store.makeFolder('shop-main-7/backups');
    expect((await chooseSystem(store, anybody)).name).toBe('shop-main-7');
    await store.makeFolder('bank-main-8/backups');
    expect(await errorOf(chooseSystem(store, anybody))).toMatchObject({ code: 'usage' });
    expect((await chooseSystem(store, of('bank'))).name).toBe('bank-main-8');
    expect(await errorOf(chooseSystem(store, of('mill')))).toMatchObject({
      code: 'no-such-backup',
    });
  });

  it('does not match a cluster by a prefix of its name', async () => {
    await withBackups([INFO]);
    await store.put(
      'shop-east-main-9/backups/20261121T113005Z-full/backup.json',
      encodeInfo({ ...INFO, cluster: 'shop-east' }),
    );
    expect((await chooseSystem(store, of('shop'))).name).toBe('shop-main-7');
    expect((await chooseSystem(store, of('shop-east'))).name).toBe('shop-east-main-9');
  });

  it('selects a group by --group, and one of several systems by its full name', async () => {
    for (const [system, group] of [
      ['shop-main-7', 'main'],
      ['shop-other-main-8', 'other-main'],
      ['shop-main-9', 'main'],
    ] as const) {
      await store.put(
        `${system}/backups/20261121T113005Z-full/backup.json`,
        encodeInfo({ ...INFO, group }),
      );
    }
    expect((await chooseSystem(store, of('shop', 'other-main'))).name).toBe('shop-other-main-8');
    expect((await chooseSystem(store, of(undefined, 'other-main'))).name).toBe('shop-other-main-8');
    expect(await errorOf(chooseSystem(store, of('shop', 'main')))).toMatchObject({
      code: 'usage',
      hint: expect.stringContaining('shop-main-7, shop-main-9'),
    });
    expect((await chooseSystem(store, of('shop-main-9'))).name).toBe('shop-main-9');
    expect(await errorOf(chooseSystem(store, of('shop', 'none')))).toEqual(
      errorWith('no-such-backup', 'of group none of cluster shop'),
    );
  });
});

describe('backup.json', () => {
  it('is read back unchanged', () => {
    expect(decodeInfo(encodeInfo(INFO), 'x')).toEqual(INFO);
  });

  it.each([
    ['a changed value', (text: string) => text.replace('0/300000', '0/300008')],
    ['a missing value', (text: string) => text.replace('"group": "main",', '')],
    ['truncated contents', (text: string) => text.slice(0, 100)],
    ['the contents "null"', () => 'null'],
  ])('is refused with %s', (_what, change) => {
    expect(() =>
      decodeInfo(Buffer.from(change(encodeInfo(INFO).toString())), '/repo/backup.json'),
    ).toThrow(errorWith('backup-damaged', '/repo/backup.json'));
  });

  it('has a label that sorts by time', () => {
    const [early, next, late] = [
      labelOf(new Date('2026-01-02T03:04:05.678Z'), 'full'),
      labelOf(new Date('2026-01-02T03:04:05.678Z'), 'incremental'),
      labelOf(new Date('2026-11-02T03:04:05Z'), 'full'),
    ];
    expect([early, next]).toEqual(['20260102T030405Z-full', '20260102T030405Z-incremental']);
    expect([early, next, late, `${early}-2`, 'data', '.new'].map(isLabel)).toEqual([
      true,
      true,
      true,
      true,
      false,
      false,
    ]);
    expect([late, next, early].sort()).toEqual([early, next, late]);
  });
});

describe('lockFile', () => {
  it('is exclusive until it is released, or its owner has died', async () => {
    const file = join(dir, 'lock');
    const release = await lockFile(file, 'a backup');
    expect(await errorOf(lockFile(file, 'another'))).toEqual(errorWith('locked', 'a backup'));
    await release();
    const dead = {
      ...identify(process.pid)!,
      startTime: '1',
      host: hostname(),
      what: 'a backup',
      since: '',
    };
    writeFileSync(file, JSON.stringify(dead));
    await (
      await lockFile(file, 'another')
    )();
    expect(existsSync(file)).toBe(false);
  });

  it('is flushed, so that a power cut does not make it look like a lease on a full disk', async () => {
    const file = join(dir, 'lock');
    expect(await flushes(file, () => lockFile(file, 'a backup'))).toBe(true);
  });

  it('is taken from another container of the same name only with the same grant', async () => {
    const file = join(dir, 'lock');
    const grant = { clusterId: 'id', epoch: 2 };
    await lockFile(file, 'an archiver', grant);
    expect(await errorOf(lockFile(file, 'another', grant))).toMatchObject({ code: 'locked' });
    const own = JSON.parse(readFileSync(file, 'utf8')) as object;
    writeFileSync(file, JSON.stringify({ ...own, startTime: '1', pidNamespace: 'pid:[1]' }));
    for (const other of [undefined, { ...grant, epoch: 1 }, { ...grant, clusterId: 'other' }])
      expect(await errorOf(lockFile(file, 'another', other))).toMatchObject({ code: 'locked' });
    expect(await errorOf(lockFile(file, 'another', grant))).toBe('no error');
  });

  it('never assumes that a process on another machine is dead', async () => {
    const file = join(dir, 'lock');
    writeFileSync(
      file,
      JSON.stringify({
        pid: 1,
        startTime: '1',
        bootId: 'x',
        host: 'elsewhere',
        what: 'a backup',
        since: '',
      }),
    );
    expect(await errorOf(lockFile(file, 'another'))).toMatchObject({
      code: 'locked',
      hint: expect.stringContaining(file),
    });
  });
});

describe('leaseFile', () => {
  const age = (file: string): void => utimesSync(file, 0, Date.now() / 1000 - 100);

  it('is taken from a holder that has stopped renewing it, which notices that', async () => {
    const file = join(dir, 'lock');
    const first = await leaseFile(file, 'a backup');
    expect(await errorOf(leaseFile(file, 'another'))).toEqual(errorWith('locked', 'a backup'));
    age(file);
    const second = await leaseFile(file, 'another');
    await expect(first.check()).rejects.toThrow('could not be kept');
    expect(first.lost.aborted).toBe(true);
    await first.release();
    await second.check();
    await second.release();
  });

  it('is renewed', async () => {
    const file = join(dir, 'lock');
    const held = await leaseFile(file, 'a backup', 500);
    const aged = (age(file), statSync(file).mtimeMs);
    await vi.waitUntil(() => statSync(file).mtimeMs > aged, 20_000);
    await held.check();
    await held.release();
  });
});

describe('removing backups', () => {
  it('leaves a pinned backup, and changes nothing in a dry run', async () => {
    const system = await withBackups([{ label: OLD }, { label: NEW }]);
    expect(await setPinned(system, OLD, true)).toBe(true);
    expect(await errorOf(removeBackup(system, OLD))).toEqual(errorWith('unsafe', 'is pinned'));
    expect((await pruneBackups(system, 1)).backups).toEqual([]);
    await setPinned(system, OLD, false);
    expect((await pruneBackups(system, 1, { dryRun: true })).backups).toEqual([OLD]);
    expect(await system.labels()).toEqual([OLD, NEW]);
    expect(await errorOf(setPinned(system, 'other', true))).toMatchObject({
      code: 'no-such-backup',
    });
  });

  it('prunes nothing while a description is damaged', async () => {
    const system = await withBackups([{ label: OLD }, { label: NEW }]);
    await store.put(
      system.key('backups', '20260101T120000Z-incremental', 'backup.json'),
      Buffer.from('{'),
    );
    expect(await errorOf(pruneBackups(system, 1))).toEqual(
      errorWith('backup-damaged', 'nothing is removed'),
    );
    expect(await system.labels()).toHaveLength(3);
  });

  it('stops when its lock has been taken over', async () => {
    const system = await withBackups([{ label: OLD }, { label: NEW, startLsn: '0/500028' }]);
    for (const name of ['000000010000000000000004', '000000010000000000000005'])
      await store.put(system.key('wal', name), Buffer.from('wal'));
    const onProgress = (): void => writeFileSync(system.path('lock'), 'another');
    expect(await errorOf(pruneBackups(system, 1, { onProgress }))).toMatchObject({
      code: 'locked',
    });
    expect(await system.archived()).toHaveLength(2);
  });

  it('removes the parts of a sharded backup with it, also those that were left behind', async () => {
    const part = (label: string, point: string): Partial<BackupInfo> => ({
      label,
      sharded: { point, gtm: 'main', datanodes: ['dn1'] },
    });
    const [stray, half] = ['20251231T000000Z-full', '20260103T000000Z-full'];
    const gtm = await withBackups([part(OLD, 'a'), part(NEW, 'b'), part(half, 'c')]);
    const datanode = new SystemFolder(store, 'shop-dn1-8');
    for (const one of [part(stray, 'z'), part(OLD, 'a'), part(NEW, 'b')])
      await store.put(
        datanode.key('backups', one.label!, 'backup.json'),
        encodeInfo({ ...INFO, ...one, group: 'dn1' }),
      );
    await pruneBackups(gtm, 1);
    expect([await gtm.labels(), await datanode.labels()]).toEqual([[NEW, half], [NEW]]);
  });

  it('removes the WAL of a removed datanode with its last backup', async () => {
    const part = (label: string, day: string, datanodes: string[]): Partial<BackupInfo> => ({
      label,
      startedAt: `2026-01-${day}T00:00:00.000Z`,
      stoppedAt: `2026-01-${day}T00:01:00.000Z`,
      sharded: { point: label, gtm: 'main', datanodes },
    });
    const old = part(OLD, '01', ['dn1']);
    const gtm = await withBackups([old, part(NEW, '02', [])]);
    const datanode = new SystemFolder(store, 'shop-dn1-8');
    const info = encodeInfo({ ...INFO, ...old, group: 'dn1' });
    await store.put(datanode.key('backups', OLD, 'backup.json'), info);
    await store.put(datanode.key('wal', '000000010000000000000009'), Buffer.from('wal'));
    expect((await pruneBackups(gtm, 2)).segments).toEqual([]);
    expect((await pruneBackups(gtm, 1)).segments).toEqual(['000000010000000000000009']);
  });

  it('keeps the newest, with the WAL that they need', async () => {
    const system = await withBackups([{ label: OLD }, { label: NEW, startLsn: '0/500028' }]);
    for (const name of ['000000010000000000000004', '000000010000000000000005']) {
      await store.put(system.key('wal', name), Buffer.from('wal'));
      await store.put(system.key('sums', name), Buffer.from('sum'));
    }
    expect(await pruneBackups(system, 1)).toMatchObject({
      backups: [OLD],
      segments: ['000000010000000000000004'],
      needed: [],
    });
    expect(await system.labels()).toEqual([NEW]);
    expect((await store.list(system.key('wal'))).map(({ key }) => key)).toEqual([
      'shop-main-7/wal/000000010000000000000005',
    ]);
    expect(await store.stat(system.key('sums', '000000010000000000000004'))).toBe(null);
    expect(await errorOf(pruneBackups(system, 0))).toMatchObject({ code: 'usage' });
  });

  it('removes a damaged backup by name, and keeps all WAL while that backup exists', async () => {
    const system = await withBackups([{ label: OLD }, { label: NEW, startLsn: '0/500028' }]);
    await store.put(system.key('wal', '000000010000000000000004'), Buffer.from('wal'));
    await store.put(system.key('backups', OLD, 'backup.json'), Buffer.from('{}'));
    expect(await removeBackup(system, NEW)).toMatchObject({ backups: [NEW], segments: [] });
    expect(await removeBackup(system, OLD)).toMatchObject({ backups: [OLD], segments: [] });
    expect(await errorOf(removeBackup(system, OLD))).toMatchObject({
      code: 'no-such-backup',
    });
  });

  it('neither removes nor prunes a backup that another one builds on', async () => {
    const [full, next, last] = [
      OLD,
      '20260102T000000Z-incremental',
      '20260103T000000Z-incremental',
    ] as const;
    const on = (label: string): Pick<BackupInfo, 'kind' | 'parent'> => ({
      kind: 'incremental',
      parent: { label, manifestSha256: 'ab' },
    });
    const system = await withBackups([
      { label: full },
      { label: next, ...on(full) },
      { label: last, ...on(next) },
    ]);
    expect(await errorOf(removeBackup(system, full))).toMatchObject({
      code: 'unsafe',
      message: expect.stringContaining(`${next}, ${last} build on it`),
      hint: `remove ${last}, then ${next} first`,
    });
    expect(await pruneBackups(system, 1)).toMatchObject({
      backups: [],
      segments: [],
      needed: [
        { backup: full, by: [last] },
        { backup: next, by: [last] },
      ],
    });
    await removeBackup(system, last);
    await removeBackup(system, next);
    expect(await removeBackup(system, full)).toMatchObject({ backups: [full] });
  });

  it('removes the leftovers of a killed backup once no backup is running', async () => {
    const system = await withBackups([]);
    mkdirSync(system.path('backups', '.x.new', 'data'), { recursive: true });
    await (await system.lock('a test')).release();
    expect(await store.folders(system.key('backups'))).toEqual([]);
  });
});

it('does not list a repository that is away as an empty one', async () => {
  const path = join(dir, 'repository');
  const opened = await openRepository(path, { make: true });
  const listings = () => [
    opened.folders('.'),
    opened.folders('system'),
    opened.list('system'),
    opened.names('system')[Symbol.asyncIterator]().next(),
  ];
  expect(await Promise.all(listings())).toEqual([[], [], [], { done: true }]);
  renameSync(path, join(dir, 'away'));
  mkdirSync(path);
  expect(await Promise.allSettled(listings())).toMatchObject(
    Array.from({ length: 4 }, () => ({ reason: { code: 'no-such-backup' } })),
  );
});
