import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { verifyBackup } from '../../engine/basebackup/verify.ts';
import { formatLsn } from '../../system/lsn.ts';
import { cleanUpIn, errorOf } from '../../system/testing/fixtures.ts';
import { SEED } from '../../system/testing/random.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { readComplete } from '../archive/complete.ts';
import { FolderStore } from '../folder-store.ts';
import { openRepository, SystemFolder } from '../repository.ts';
import { takeBackup, type TakeOptions } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { COUNT, restoreTo } from '../testing/restored.ts';
import { TestS3 } from '../testing/s3-server.ts';
import { flip, repositoryPath, scratch, sourceOf, takeOptions } from '../testing/server.ts';
import { verifyStored } from '../verify.ts';
import { Bundle } from './bundle.ts';
import { createKey, type Key } from './key.ts';
import type { BackupInfo } from '../../contract/backups.ts';

const SECRET = 'a row that nobody else may read';
const cleanup = cleanUpIn(afterAll);
let server: TestPostgres;

const filesBelow = (dir: string) =>
  readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
const count = async () => Number(await server.value(COUNT));

beforeAll(async () => {
  server = await TestPostgres.small(18, cleanup, { summarize_wal: 'on' });
  await server.dropTemplates();
  await server.value(`create table t as select n, '${SECRET}' from generate_series(1, 100) n`);
  // More than one part.
  await server.value('create table large (n int, text text) with (fillfactor = 10)');
  await server.value(
    "insert into large select n, repeat('x', 500) from generate_series(1, 2500) n",
  );
  await server.value('vacuum freeze');
});

describe('an encrypted repository', () => {
  let key: Key, dir: string, system: SystemFolder, moment: string, committed: bigint;
  let full: BackupInfo, incremental: BackupInfo;

  beforeAll(async () => {
    key = await createKey(join(scratch(cleanup), 'backup.key'));
    dir = repositoryPath(cleanup);
    const store = await openRepository(dir, { make: true, key });
    const options = await takeOptions(server, cleanup, { store, bundling: { zstd: 3 } });
    const archiving = new TestArchiving(store, () => sourceOf(server), [], 3);
    cleanup.push(() => archiving.stop());
    await archiving.streaming();
    ({ system, info: full } = await takeBackup(options));
    await server.value(`insert into t values (101, '${SECRET}')`);
    ({ info: incremental } = await takeBackup({ ...options, incremental: { from: null } }));
    await server.value(`insert into t values (102, '${SECRET}')`);
    moment = await server.value('select pg_current_wal_lsn()');
    await server.value('select pg_switch_wal()');
    await server.value(`insert into t values (103, '${SECRET}')`);
    committed = await server.flushed();
    await archiving.archived(server);
    await vi.waitUntil(() => readComplete(system), 60_000);
    await archiving.stop();
  });

  it('restores an incremental backup to a moment', async () => {
    expect((await restoreTo(system, incremental, moment, COUNT)).rows).toEqual([[102]]);
    expect(full.bundled!.storedBytes).toBeLessThan(full.bytes / 10);
  });

  it('knows where its WAL ends, restores up to there, and notices if the end is gone', async () => {
    const { chain } = await verifyStored(system, full.label);
    expect(chain!.end).toBeGreaterThanOrEqual(committed);
    expect(chain!.end).toBeLessThanOrEqual(await server.flushed());
    expect((await restoreTo(system, full, formatLsn(chain!.end), COUNT)).rows).toEqual([[103]]);

    const file = system.key('complete.json');
    const later = { at: Date.now(), timeline: 1, lsn: formatLsn(chain!.end + (1n << 24n)) };
    const sound = (await system.store.get(file))!;
    await system.store.put(file, Buffer.from(JSON.stringify(later)));
    expect(await errorOf(restoreTo(system, full, 'latest'))).toMatchObject({
      message: expect.stringContaining('lacks its newest files'),
      hint: `\`pgorbit restore --at ${formatLsn(chain!.end)}\` restores what is there`,
    });
    await system.store.put(file, sound);
  });

  it('holds nothing in the clear but its mark', () => {
    const plain = filesBelow(dir).filter(
      (file) => !readFileSync(file, 'latin1').startsWith('age-encryption.org/v1\n'),
    );
    expect(plain).toEqual([join(dir, 'pgorbit-backups.json')]);
    expect(filesBelow(dir).some((file) => file.endsWith('.partial'))).toBe(true);
  });

  it('opens only with its key, and a plain one only without a key', async () => {
    const other = await createKey(join(scratch(cleanup), 'other.key'));
    const plain = await openRepository(join(scratch(cleanup), 'plain'), { make: true });
    for (const [where, given, message] of [
      [dir, null, `${dir} is encrypted, and no key was named`],
      [dir, other, `${other.file} is not the key of ${dir}`],
      [
        plain.where,
        key,
        `${plain.where} is not encrypted, but the key ${key.file} was named for it`,
      ],
    ] as const)
      expect(await errorOf(openRepository(where, { make: true, key: given }))).toMatchObject({
        code: 'backup-key',
        message,
      });
  });

  it('gets its mark back, but only with the right key', async () => {
    const mark = join(dir, 'pgorbit-backups.json');
    const text = readFileSync(mark, 'utf8');
    rmSync(mark);
    for (const wrong of [null, await createKey(join(scratch(cleanup), 'other.key'))])
      expect(await errorOf(openRepository(dir, { key: wrong }))).toMatchObject({
        code: 'backup-key',
      });
    await openRepository(dir, { key });
    expect(readFileSync(mark, 'utf8')).toBe(text);
  });

  it('notices any flipped byte, and any truncated, swapped or missing file', async () => {
    const before = new Set((await system.archived()).filter((name) => name < full.wal[0]!.name));
    // These files only say who may write, and who has begun timeline 1. They are part of no backup.
    before.add('owner.json').add('1.json');
    const files = filesBelow(system.path()).filter((file) => !before.has(basename(file)));
    const findings = (label = incremental.label) =>
      verifyStored(system, label).then(
        ({ problems }) => problems.map(({ message }) => message).join('\n'),
        (error) => (error.code === 'backup-damaged' ? error.message : Promise.reject(error)),
      );
    expect(await findings()).toBe('');
    const FAULTS: Record<string, (file: string, size: number, at: number) => void> = {
      flipped: (file, size, at) => flip(file, at % size),
      truncated: (file, size, at) => writeFileSync(file, readFileSync(file).subarray(0, at % size)),
      swapped(file, _, at) {
        const others = files.filter((one) => basename(one) !== basename(file));
        writeFileSync(file, readFileSync(others[at % others.length]!));
      },
    };
    const numbers = await fc.sample(fc.nat(), { numRuns: files.length * 3, seed: SEED });
    for (const file of files)
      for (const fault of Object.keys(FAULTS)) {
        const sound = readFileSync(file);
        FAULTS[fault]!(file, sound.length, numbers.pop()!);
        // Only the older backup needs all the WAL.
        const found = await findings(
          file.includes(incremental.label) ? incremental.label : full.label,
        );
        writeFileSync(file, sound);
        expect(found, `${fault} ${file}`).toContain(`${file} does not decrypt`);
      }
    const piece = files.find((file) => file.includes('/pieces/'))!;
    renameSync(piece, `${piece}.away`);
    expect(await findings()).toBe(`${piece} is missing`);
    expect(await errorOf(restoreTo(system, full, 'latest'))).toMatchObject({
      code: 'backup-damaged',
      message: `backup ${full.label} can't be restored: ${piece} is missing`,
    });
    renameSync(`${piece}.away`, piece);
  });
});

it.each([null, 1])('a plain repository notices a changed piece (zstd %s)', async (zstd) => {
  const { system, info } = await takeBackup(
    await takeOptions(server, cleanup, { bundling: { zstd } }),
  );
  const to = join(scratch(cleanup), 'data');
  for (const folder of info.folders!) mkdirSync(join(to, folder), { recursive: true });
  await new Bundle(system.store, system.key('backups', info.label), info.bundled!).extract(to, {});
  expect(await verifyBackup(to)).toEqual([]);
  const [first = '', second = '', third = ''] = filesBelow(
    system.path('backups', info.label, 'pieces'),
  );
  // Some bits of a frame, such as the distance of a match among zeros, do not affect its content.
  flip(first, readFileSync(first).length - 1);
  writeFileSync(second, readFileSync(third));
  const { problems } = await verifyStored(system, info.label);
  expect(problems.map(({ path }) => path).sort()).toEqual([first, second]);
});

it('the archive continues when compression is turned on and off', async () => {
  const options = await takeOptions(server, cleanup);
  const { system, info } = await takeBackup(options);
  for (const zstd of [null, 3, null, 3]) {
    const archiving = new TestArchiving(options.store, () => sourceOf(server), [], zstd);
    await archiving.streaming();
    await server.value("insert into t values (0, '')");
    await archiving.archived(server);
    await archiving.stop();
    const partial = (await system.archived()).at(-1)!;
    expect(readFileSync(system.path('wal', partial)).length < 100_000).toBe(zstd !== null);
  }
  expect((await restoreTo(system, info, 'latest', COUNT)).rows).toEqual([[await count()]]);
});

describe('an interrupted backup', () => {
  const bundling = { zstd: 1 };

  async function expectContinued(options: TakeOptions, label: string) {
    const system = (await SystemFolder.all(options.store))[0]!;
    expect(await system.labels()).toEqual([]);
    await server.value("insert into t values (0, '')");
    // Removing old backups must not discard it.
    await (await system.lock('a test')).release();
    const { info, reusedBytes } = await takeBackup(options);
    expect(info.label).toBe(label);
    expect(reusedBytes).toBeGreaterThan(0);
    const stored = await options.store.listAll(system.key('backups', label));
    const pieces = stored.filter(({ key }) => key.includes('/pieces/'));
    expect(pieces.reduce((sum, { size }) => sum + size, 0)).toBe(info.bundled!.storedBytes);
    expect(stored).toHaveLength(pieces.length + 2);
    expect((await restoreTo(system, info, 'latest', COUNT)).rows).toEqual([[await count()]]);
  }

  it('is continued after kill -9', async () => {
    const options = await takeOptions(server, cleanup, { bundling });
    const { where } = options.store;
    const program = fileURLToPath(new URL('../testing/take-once.ts', import.meta.url));
    const child = spawn(process.execPath, [program], { stdio: 'pipe' });
    cleanup.push(() => child.kill('SIGKILL'));
    const source = sourceOf(server);
    child.stdin.end(JSON.stringify({ repository: where, source, rate: 4 << 20, bundling }));
    const pieces = () => filesBelow(where).filter((file) => /pieces\/\w+$/.test(file));
    await expect.poll(() => pieces().length).toBeGreaterThan(3);
    child.kill('SIGKILL');
    await once(child, 'exit');
    await expectContinued(options, /\.(\w+-full)\.new/.exec(pieces()[0]!)![1]!);
  });

  it('is continued in S3, even if only its publication was missing', async () => {
    const s3 = await TestS3.start(cleanup);
    const key = await createKey(join(scratch(cleanup), 'backup.key'));
    const store = await openRepository(s3.store(), { make: true, key });
    const options = await takeOptions(server, cleanup, { store, bundling });
    let label = '';
    const failing = Object.assign(s3.store(), {
      publish: (folder: string) => Promise.reject(new Error((label = basename(folder)))),
    });
    await expect(
      takeBackup({ ...options, store: await openRepository(failing, { key }) }),
    ).rejects.toThrow(/-full/);
    await expectContinued(options, label);
  });

  it.each([
    ['plain, in a folder', null, false],
    ['bundled, in a folder', bundling, false],
    ['bundled, in S3', bundling, true],
  ])('counts as a backup only if it is whole, whenever it is killed: %s', async (_, how, inS3) => {
    const inner = inS3
      ? (await TestS3.start(cleanup)).store()
      : new FolderStore(repositoryPath(cleanup));
    await openRepository(inner, { make: true });
    let left = 0;
    // Like a killed process, the store changes nothing any more, not even to clean up.
    const store = new Proxy(inner, {
      get: (__, name: 'put') =>
        /^(put|create|begin|publish|delete|remove)$/.test(name) && left-- <= 0
          ? () => Promise.reject(new Error('killed'))
          : typeof inner[name] === 'function'
            ? inner[name].bind(inner)
            : inner[name],
    });
    const options = await takeOptions(server, cleanup, { store, bundling: how });
    left = 10_000;
    // The first backup has further steps, in which it claims the folder.
    const first = await takeBackup({ ...options, serverNow: async () => new Date(0) });
    left = 10_000;
    const { system, info } = await takeBackup(options);
    const steps = 10_000 - left;
    const sound = new SystemFolder(inner, system.name);
    const known = new Set([first.info.label, info.label]);
    for (let step = 0; step < steps; step += 1) {
      await inner.clear(system.key('backups'));
      // S3 keeps the name of a removed backup reserved.
      const serverNow = async () => new Date(Date.now() + (step + 1) * 60_000);
      left = step;
      const taken = await takeBackup({ ...options, serverNow }).catch(() => null);
      if (taken !== null) known.add(taken.info.label);
      expect(await sound.labels(), `killed in step ${step}`).toEqual([...known].sort());
      if (taken !== null)
        expect((await verifyStored(sound, taken.info.label)).problems).toEqual([]);
    }
    expect(known.size).toBeLessThan(4);
  });

  it('is removed by a backup that is stored in another way', async () => {
    const options = await takeOptions(server, cleanup, { bundling });
    const stop = new AbortController();
    await errorOf(takeBackup({ ...options, signal: stop.signal, onProgress: () => stop.abort() }));
    const system = (await SystemFolder.all(options.store))[0]!;
    expect(readdirSync(system.path('backups'))).toHaveLength(1);
    const { info } = await takeBackup({ ...options, bundling: null });
    expect(readdirSync(system.path('backups'))).toEqual([info.label]);
  });

  it('does not create a repository again that disappears meanwhile', async () => {
    const options = await takeOptions(server, cleanup, { bundling });
    const { where } = options.store;
    let unmounted = false;
    const onProgress = () => {
      if (unmounted) return;
      unmounted = true;
      rmSync(where, { recursive: true });
      mkdirSync(where);
    };
    expect(await errorOf(takeBackup({ ...options, onProgress }))).toMatchObject({
      code: 'no-such-backup',
    });
    expect(readdirSync(where)).toEqual([]);
  });
});
