import { mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { cleanUpIn, errorOf, smallDisk } from '../system/testing/fixtures.ts';
import { readHorizon, readPins } from './holdings.ts';
import { encodeInfo } from './info.ts';
import { pruneBackups, removeRestorePins, setPinned } from './remove.ts';
import { openRepository, SystemFolder } from './repository.ts';
import { described } from './testing/described.ts';
import { TestS3 } from './testing/s3-server.ts';

it.skipIf(process.getuid?.() !== 0)(
  'a full repository is locked and pruned (needs root for tmpfs)',
  async () => {
    const disk = smallDisk(1);
    const store = await openRepository(join(disk, 'repository'), { make: true });
    const system = SystemFolder.of(store, 'shop', 'main', '7');
    const info = described(0, { startLsn: '0/300028', stopLsn: '0/300100' });
    await store.put(system.key('backups', info.label, 'backup.json'), encodeInfo(info));
    const names = [1, 2, 3].map((n) => `00000001000000000000000${n}`);
    for (const name of names) await store.put(system.key('wal', name), Buffer.from('WAL'));
    expect(() => writeFileSync(join(disk, 'other'), Buffer.alloc(1 << 20))).toThrow('ENOSPC');

    const held = await system.lock('a test');
    expect(await errorOf(pruneBackups(system, 1))).toMatchObject({ code: 'locked' });
    held.check();
    await held.release();
    expect(await pruneBackups(system, 1)).toMatchObject({ segments: names.slice(0, 2) });
    expect(await system.archived()).toEqual(names.slice(2));
    expect(await readHorizon(system)).toEqual(new Map([[1, 0x300000n]]));
  },
);

it('a full bucket is pruned, unless another process holds the lock', async () => {
  const s3 = await TestS3.start(cleanUpIn(onTestFinished));
  const store = await openRepository(s3.store(), { make: true });
  const system = SystemFolder.of(store, 'shop', 'main', '7');
  const infos = [2, 3].map((n) =>
    described(n * 1000, { startLsn: `0/${n}00028`, stopLsn: `0/${n}00100` }),
  );
  for (const info of infos)
    await store.put(system.key('backups', info.label, 'backup.json'), encodeInfo(info));
  const names = [1, 2, 3].map((n) => `00000001000000000000000${n}`);
  for (const name of names) await store.put(system.key('wal', name), Buffer.from('WAL'));
  const held = await system.lock('a test');
  s3.fault = ({ method }) => {
    const hasRoom = s3.asked.some((one) => one.method === 'DELETE' && one.key.includes('/wal/'));
    return method !== 'PUT' || hasRoom
      ? null
      : { kind: 'status', status: 400, code: 'XMinioAdminBucketQuotaExceeded' };
  };

  expect(await errorOf(pruneBackups(system, 1))).toMatchObject({ code: 'locked' });
  await held.release();
  expect(await errorOf(system.lock('a backup'))).toMatchObject({ code: 'volume-full' });
  await pruneBackups(system, 1);
  expect([await system.labels(), await system.archived()]).toEqual([
    [infos[1]!.label],
    names.slice(2),
  ]);
  expect(await readHorizon(system)).toEqual(new Map([[1, 0x300000n]]));
});

it("the pin of a restore keeps the WAL too, expires, and is apart from a person's", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgorbit-pins-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const store = await openRepository(folder, { make: true });
  const system = SystemFolder.of(store, 'shop', 'main', '7');
  const infos = [1, 3].map((n) =>
    described(n * 1000, { startLsn: `0/${n}00028`, stopLsn: `0/${n}00100` }),
  );
  for (const info of infos)
    await store.put(system.key('backups', info.label, 'backup.json'), encodeInfo(info));
  const names = [1, 2, 3].map((n) => `00000001000000000000000${n}`);
  for (const name of names) await store.put(system.key('wal', name), Buffer.from('WAL'));
  const { label } = infos[0]!;

  await setPinned(system, label, true, 'a');
  expect(await pruneBackups(system, 1)).toMatchObject({ backups: [], segments: [] });
  expect(await setPinned(system, label, true)).toBe(true);
  await removeRestorePins(system, 'a');
  expect(await readPins(system)).toEqual(new Set([label]));
  await setPinned(system, label, true, 'b');
  await setPinned(system, label, false);
  expect(await readPins(system)).toEqual(new Set());

  await setPinned(system, label, true, 'c');
  const old = new Date(Date.now() - 8 * 86_400_000);
  utimesSync(system.path('pins', `${label}.restore-c`), old, old);
  expect(await pruneBackups(system, 1)).toMatchObject({
    backups: [label],
    segments: names.slice(0, 2),
  });
});
