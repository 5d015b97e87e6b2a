/** Backup, archiving, verification, restore and removal with S3, including faults. */
import { readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { type ArchiveEvent, runArchiver } from '../archive/archiver.ts';
import { pruneBackups } from '../remove.ts';
import { SystemFolder, openRepository } from '../repository.ts';
import { takeBackup, type TakeOptions } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { restoreTo, COUNT } from '../testing/restored.ts';
import { TestS3 } from '../testing/s3-server.ts';
import { sourceOf, takeOptions, flip } from '../testing/server.ts';
import { verifyStored } from '../verify.ts';
import { segmentsOf } from '../chain.ts';
import { cleanUpIn, errorOf, errorWith } from '../../system/testing/fixtures.ts';
import type { BackupInfo } from '../../contract/backups.ts';

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cleanup = cleanUpIn(afterAll);
  let s3: TestS3;
  let server: TestPostgres;
  let options: TakeOptions;
  let system: SystemFolder;
  let info: BackupInfo;

  /** Archives until everything that the server has written is in the store. */
  async function archive(spoilt: () => void = () => {}): Promise<ArchiveEvent[]> {
    const archiving = new TestArchiving(options.store, () => sourceOf(server));
    try {
      await archiving.streaming();
      spoilt();
      await archiving.archived(server);
    } finally {
      await archiving.stop();
    }
    return archiving.events;
  }

  beforeAll(async () => {
    s3 = await TestS3.start(cleanup, { page: 200 });
    server = await TestPostgres.small(version, cleanup, { checkpoint_timeout: '1h' });
    await server.dropTemplates();
    await server.value('create table t (n int)');
    await server.value(
      'create table wide as select repeat(md5(n::text), 100) as x from generate_series(1, 3000) n',
    );
    await server.value('insert into t values (1)');
    options = await takeOptions(server, cleanup, {
      store: await openRepository(s3.store({ limits: { part: 300_000 } }), { make: true }),
    });
    await archive();
    ({ system, info } = await takeBackup(options));
    for (let n = 2; n <= 5; n++) {
      await server.value(`insert into t values (${n})`);
      await server.value('select pg_switch_wal()');
    }
    await server.value('insert into t values (6)');
    await archive();
  });
  beforeEach(() => {
    s3.fault = () => null;
  });

  it('stores a backup and its WAL unchanged, and uploads large files in parts', async () => {
    expect(s3.asked.some(({ query }) => query['partNumber'] !== undefined)).toBe(true);
    expect(s3.uploads()).toEqual([]);
    expect(await system.labels()).toEqual([info.label]);
    expect(info.folders).toContain('pg_notify');
    const verdict = await verifyStored(system, info.label);
    expect(verdict.problems).toEqual([]);
    expect(
      segmentsOf(verdict.chain!).filter(({ archived, partial }) => archived && !partial).length,
    ).toBeGreaterThan(3);
    // The segments must equal those of the server.
    const names = (await system.archived()).filter(
      (name) => name.length === 24 && readdirSync(server.walDir).includes(name),
    );
    expect(names.length).toBeGreaterThan(2);
    for (const name of names)
      expect(
        (await system.store.get(system.key('wal', name)))!.equals(
          readFileSync(join(server.walDir, name)),
        ),
      ).toBe(true);
    const part = (await system.store.list(system.key('wal'))).find(({ key }) =>
      key.endsWith('.partial'),
    );
    expect(part!.size).toBeLessThan(1 << 20);
  });

  it('restores over a bad connection', async () => {
    let asked = 0;
    s3.fault = ({ method }) =>
      method === 'GET' && ++asked % 50 === 0
        ? asked % 100 === 0
          ? { kind: 'status', status: 500, code: 'InternalError' }
          : { kind: 'cut', bytes: 5_000 }
        : null;
    expect((await restoreTo(system, info, 'latest', COUNT)).rows).toEqual([[6]]);
    expect(asked).toBeGreaterThan(100);
  });

  it('verification names a damaged or missing object', async () => {
    const base = `here/${system.key('backups', info.label, 'data')}`;
    const segment = segmentsOf((await verifyStored(system, info.label)).chain!).find(
      ({ archived, partial, name }) =>
        archived && !partial && !info.wal.some((own) => own.name === name),
    )!.name;
    for (const [key, shown, kind] of [
      [`${base}/PG_VERSION`, 'PG_VERSION', 'backup'],
      [`here/${system.key('wal', segment)}`, system.path('wal', segment), 'wal'],
    ] as const) {
      const file = s3.file(key);
      const whole = readFileSync(file);
      flip(file, 0);
      expect((await verifyStored(system, info.label)).problems).toMatchObject([
        { path: `s3://backups/${key}`, kind, message: expect.stringContaining(shown) },
      ]);
      if (kind === 'wal')
        expect(await errorOf(restoreTo(system, info, 'latest'))).toEqual(
          errorWith('backup-damaged', shown),
        );
      rmSync(file);
      expect((await verifyStored(system, info.label)).problems).toMatchObject([
        { path: `s3://backups/${key}`, message: expect.stringContaining(`${shown} is missing`) },
      ]);
      writeFileSync(file, whole);
    }
  });

  it('does not report files as damaged if the store is unreachable', async () => {
    s3.fault = ({ key }) =>
      key.endsWith('PG_VERSION') ? { kind: 'status', status: 503, code: 'SlowDown' } : null;
    expect(await errorOf(verifyStored(system, info.label))).toMatchObject({
      code: 'host-unreachable',
    });
  });

  it('a failed or cancelled upload leaves nothing, and the next one succeeds', async () => {
    const before = s3.keys();
    // All attempts begin in the same second, after which a backup is named.
    const now = await options.serverNow();
    const attempt = { ...options, serverNow: async () => now };
    const same = (): void =>
      expect(s3.keys().filter((key) => !key.endsWith('.gone'))).toEqual(before);
    s3.fault = ({ query, method }) =>
      method === 'PUT' && query['partNumber'] === '3'
        ? { kind: 'status', status: 403, code: 'AccessDenied' }
        : null;
    expect(await errorOf(takeBackup(attempt))).toMatchObject({
      code: 'permission',
      hint: expect.stringContaining('s3:PutObject'),
    });
    same();
    s3.fault = ({ key, method }) =>
      method === 'PUT' && key.endsWith('backup.json') ? { kind: 'drop', done: true } : null;
    expect(await errorOf(takeBackup(attempt))).toMatchObject({ code: 'host-unreachable' });
    same();
    s3.fault = () => null;
    const stop = new AbortController();
    const store = await openRepository(s3.store({ signal: stop.signal }));
    expect(
      await errorOf(
        takeBackup({
          ...attempt,
          store,
          signal: stop.signal,
          onProgress: ({ step, done }) =>
            void (step === 'copy' && done > 0 && stop.abort(new Error('ended'))),
        }),
      ),
    ).toMatchObject({ code: 'operation-failed' });
    same();
    expect([await system.labels(), s3.uploads()]).toEqual([[info.label], []]);

    let asked = 0;
    s3.fault = ({ method }) =>
      method === 'PUT' && ++asked % 50 === 0
        ? asked % 100 === 0
          ? { kind: 'drop', done: true }
          : { kind: 'flip' }
        : null;
    const second = await takeBackup(attempt);
    expect(asked).toBeGreaterThan(100);
    s3.fault = () => null;
    expect((await verifyStored(system, second.info.label)).problems).toEqual([]);
    expect(await pruneBackups(system, 1)).toMatchObject({ backups: [info.label] });
    expect(await system.labels()).toEqual([second.info.label]);
    expect(s3.keys().some((key) => key.includes(`/${info.label}/`))).toBe(false);
    expect((await verifyStored(system, second.info.label)).problems).toEqual([]);
    info = second.info;
  });

  it('a backup that has lost its lock is not published', async () => {
    const store = await openRepository(
      s3.store({ claimTimes: { expiry: 60_000, held: 500, renew: 50 } }),
    );
    s3.fault = ({ key, method }) =>
      method === 'PUT' &&
      key.includes('/lock/') &&
      s3.asked.some((asked) => asked.key.endsWith('base/5/1259') && asked.method === 'PUT')
        ? { kind: 'drop', done: false }
        : null;
    s3.asked.length = 0;
    expect(await errorOf(takeBackup({ ...options, store, rate: 4 << 20 }))).toEqual(
      errorWith('locked', 'could not be kept'),
    );
    s3.fault = () => null;
    expect(await system.labels()).toEqual([info.label]);
  });

  it('archiving resumes without a gap over a bad connection', async () => {
    let asked = 0;
    const events = await archive(() => {
      s3.fault = ({ method }) =>
        method === 'PUT' && ++asked % 3 !== 0 ? { kind: 'drop', done: asked % 2 === 0 } : null;
    });
    expect(events.filter(({ kind }) => kind === 'waiting')).toEqual([]);
    await server.writeWal(4.5);
    await archive();
    await archive();
    const { chain, problems } = await verifyStored(system, info.label);
    expect([problems, chain!.missing]).toEqual([[], []]);
  });

  it('the archiver waits for an unreachable store, and takes its lost lock again', async () => {
    const store = await openRepository(
      s3.store({ claimTimes: { expiry: 60_000, held: 4_000, renew: 1_000 } }),
    );
    const archiving = new TestArchiving(store, () => sourceOf(server));
    await archiving.streaming();
    s3.fault = () => ({ kind: 'status', status: 503, code: 'SlowDown' });
    await server.writeWal(2.5);
    await archiving.until((event) => event.kind === 'waiting');
    // The outage has to outlast several of the archiver's attempts, and its lock.
    await sleep(6_000);
    s3.fault = () => null;
    await archiving.archived(server);
    expect(archiving.events.filter((event) => event.kind === 'streaming').length).toBeGreaterThan(
      1,
    );
    expect(s3.keys().filter((key) => key.includes('/archive.lock/'))).toHaveLength(1);
    await archiving.stop();
    expect(s3.keys().filter((key) => key.includes('/archive.lock/'))).toEqual([]);
  });

  it('the archiver reports a conflicting segment instead of replacing it', async () => {
    const end = await server.value('select pg_walfile_name(pg_current_wal_lsn())');
    const key = system.key('wal', end);
    const other = Buffer.alloc(1 << 20, 'other');
    await system.store.put(key, other);
    await system.store.put(system.key('sums', end), Buffer.from('00000000\n'));
    const stop = new AbortController();
    let isStreaming = false;
    // Hide the object, so that the archiver does not see it at first.
    const hidden = s3.file(`here/${key}`);
    s3.fault = ({ method, query }) =>
      method === 'GET' && query['list-type'] === '2' && query['prefix']?.endsWith('/wal/') === true
        ? (rmSync(hidden, { force: true }), null)
        : null;
    const archiving = errorOf(
      runArchiver({
        store: options.store,
        cluster: 'shop',
        clusterId: 'id',
        group: 'main',
        signal: stop.signal,
        find: async () => ({ source: sourceOf(server), others: [] }),
        onEvent: (event) => {
          if (event.kind !== 'streaming') return;
          s3.fault = () => null;
          writeFileSync(hidden, other);
          isStreaming = true;
        },
      }),
    );
    await expect.poll(() => isStreaming).toBe(true);
    await server.writeWal(2.5);
    expect(await archiving).toEqual(errorWith('wal-invalid', 'it differs'));
    stop.abort();
    expect((await system.store.get(key))!.equals(other)).toBe(true);
  });
});
