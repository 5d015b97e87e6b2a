/** Tests the archiver as a separate process, the way an agent runs it. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { isAlive, sendSignal } from '../../system/proc.ts';
import { sleep } from '../../system/lifecycle.ts';
import { parseLsn } from '../../system/lsn.ts';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { openRepository, SystemFolder } from '../repository.ts';
import { takeBackup } from '../take.ts';
import { SLOT, archivedBy, archiverOf, startedIn } from '../testing/archiver.ts';
import { takeOptions } from '../testing/server.ts';
import { chainOf, verifyStored } from '../verify.ts';
import { askPrimary } from './complete.ts';
import { configFile, logFile, readStatus } from './files.ts';
import { adoptArchiver, startArchiver } from './process.ts';
import { cleanUpIn, smallDisk, temporaryFolder } from '../../system/testing/fixtures.ts';
import type { ArchiverFile, ArchiverStatus } from '../../contract/backups.ts';

describe.each(suiteVersions(18))('an archiver of PostgreSQL %i', (version) => {
  const to = join(temporaryFolder(afterAll), 'repository');
  const cleanup = cleanUpIn(afterAll);
  const undo = cleanUpIn(afterEach);
  let server: TestPostgres;

  let config: ArchiverFile;
  let dir: string;

  beforeAll(async () => {
    server = await TestPostgres.small(version, cleanup, {
      max_wal_size: '2MB',
      min_wal_size: '2MB',
      wal_keep_size: 0,
    });
    await server.dropTemplates();
    config = await archiverOf(server, to);
    dir = await started();
  });

  /** Starts an archiver with the current value of `config`. */
  const started = (): Promise<string> => startedIn(config, cleanup);
  const archived = (
    folder = dir,
    found?: (status: ArchiverStatus) => boolean,
  ): Promise<ArchiverStatus> => archivedBy(folder, server, found);

  async function system(): Promise<SystemFolder> {
    const [only] = await SystemFolder.all(await openRepository(to));
    return only!;
  }

  const pidIn = (folder: string): number => {
    const found = adoptArchiver(folder);
    found?.release();
    return found?.id.pid ?? 0;
  };

  async function end(signal: NodeJS.Signals): Promise<void> {
    sendSignal(pidIn(dir), signal);
    while (pidIn(dir) !== 0) await sleep(5);
  }

  /** Lists the complete segments, and compares them with those that the server still has. */
  async function segments(): Promise<string[]> {
    const own = await system();
    const names = (await own.archived()).filter((name) => name.length === 24);
    for (const name of names)
      if (existsSync(join(server.walDir, name)))
        expect(
          readFileSync(own.path('wal', name)).equals(readFileSync(join(server.walDir, name))),
        ).toBe(true);
    return names;
  }

  const numbers = (names: string[]): number[] =>
    names.map((name) => Number.parseInt(name.slice(16), 16));
  const whole = (names: string[]): void =>
    expect(numbers(names)).toEqual(numbers(names).map((_, i) => numbers(names)[0]! + i));

  it("asks for the primary's position without a complaint in its log", async () => {
    const { sources, account } = config;
    const servers = sources.map(({ address, ...source }) => ({
      ...source,
      host: address,
      ...account,
    }));
    expect(await askPrimary(servers, new AbortController().signal, 60_000)).not.toBeNull();
    await archived();
    expect(server.log).not.toContain('unexpected EOF on standby connection');
  });

  it('archives an exact copy of the WAL through its slot, and reports its position', async () => {
    await archived();
    await server.writeWal(4);
    const status = await archived();
    expect(status).toMatchObject({
      state: 'streaming',
      epoch: 1,
      source: 'n1',
      timeline: 1,
      error: null,
      gap: null,
    });
    expect((await segments()).length).toBeGreaterThan(2);
    expect(
      await server.value(`select active from pg_replication_slots where slot_name = '${SLOT}'`),
    ).toBe('true');
    expect(readdirSync((await system()).path('wal'))).toContain(`${status.segment}.partial`);
    await takeBackup(await takeOptions(server, cleanup, { store: await openRepository(to) }));
  });

  it('resumes without a gap after it was killed', async () => {
    await end('SIGKILL');
    await server.writeWal(3);
    await server.value('checkpoint');
    (await startArchiver(dir)).release();
    await archived();
    whole(await segments());
  });

  it('exits when an archiver with a higher epoch runs, and cannot take over again', async () => {
    const before = dir;
    const pid = pidIn(before);
    config = { ...config, epoch: 2, make: false };
    dir = await started();
    await archived();
    while (pidIn(before) === pid) await sleep(5);
    await (
      await startArchiver(before)
    ).exited;
    expect(readFileSync(logFile(before), 'utf8')).toContain('archiver 2 of the group is running');
    await server.writeWal(1);
    await archived();
    whole(await segments());
  });

  it('waits while a manually started archiver uses the repository, and reports this', async () => {
    const own = await system();
    await end('SIGTERM');
    const { lockFile } = await import('../lock.ts');
    const release = await lockFile(own.path('archive.lock'), 'somebody');
    undo.push(release);
    (await startArchiver(dir)).release();
    expect(await archived(dir, (status) => status.error !== null)).toMatchObject({
      state: 'waiting',
      error: { code: 'locked', message: expect.stringContaining('somebody') },
    });
    await release();
    await archived();
  });

  it('does not recreate a repository that has disappeared', async () => {
    renameSync(to, `${to}.away`);
    await server.writeWal(1);
    expect(await archived(dir, (status) => status.error?.code === 'no-such-backup')).toMatchObject({
      state: 'waiting',
      error: { code: 'no-such-backup', hint: expect.stringContaining('mounted') },
    });
    expect(existsSync(to)).toBe(false);
    renameSync(`${to}.away`, to);
    await archived();
    whole(await segments());
  });

  it('reports and skips lost WAL, and is healthy again after a newer backup', async () => {
    await end('SIGKILL');
    await server.until('select count(*) from pg_replication_slots where active', '0');
    await server.value(`select pg_drop_replication_slot('${SLOT}')`);
    for (let i = 0; i < 3; i++) {
      await server.writeWal(4);
      await server.value('checkpoint');
    }
    await server.value(`select pg_create_physical_replication_slot('${SLOT}', true)`);
    (await startArchiver(dir)).release();
    expect(await archived(dir, (status) => status.error !== null)).toMatchObject({
      error: { code: 'wal-invalid', hint: expect.stringContaining('take a new backup') },
    });
    const { gap } = await archived();
    expect(gap).toMatchObject({ timeline: 1 });
    const own = await system();
    const [label] = await own.labels();
    const chain = await chainOf(own, await own.info(label!));
    expect(chain.missing.length).toBeGreaterThan(1);
    expect((await verifyStored(own, label!)).problems[0]!.message).toContain(
      `${chain.missing[0]} is missing`,
    );
    expect(parseLsn(gap!.from)).toBe(chain.end);
    await takeBackup(await takeOptions(server, cleanup, { store: await openRepository(to) }));
    await end('SIGTERM');
    (await startArchiver(dir)).release();
    expect(await archived()).toMatchObject({ gap: null });
  });

  it.skipIf(process.getuid?.() !== 0).each([null, 1])(
    'reports a full file system until it has stored WAL again, with zstd %s (needs root for tmpfs)',
    async (zstd) => {
      // The other archiver would advance the same slot while this one waits for space.
      if (pidIn(dir) !== 0) await end('SIGTERM');
      const folder = smallDisk(4);
      const before = config;
      config = {
        ...config,
        to: join(folder, 'repository'),
        make: true,
        packing: { zstd, keyFile: null, bundle: false },
      };
      undo.push(() => void (config = before));
      const small = await started();
      undo.push(async () => {
        const { exited, release } = adoptArchiver(small)!;
        rmSync(configFile(small));
        await exited;
        release();
      });
      await archived(small);
      expect(() => writeFileSync(join(folder, 'other'), Buffer.alloc(4 << 20))).toThrow('ENOSPC');
      await server.writeWal(2);
      expect(await archived(small, (status) => status.error?.code === 'volume-full')).toMatchObject(
        { state: 'waiting', error: { code: 'volume-full' } },
      );
      // The archiver connects again several times meanwhile.
      for (let i = 0; i < 20; i++) {
        await sleep(100);
        expect(await readStatus(small)).toMatchObject({
          state: 'waiting',
          error: { code: 'volume-full' },
        });
      }
      execFileSync('mount', ['-o', 'remount,size=40m', folder]);
      expect(await archived(small)).toMatchObject({ error: null, gap: null });
    },
  );

  it('exits when its configuration file is removed', async () => {
    const running = adoptArchiver(dir) ?? (await startArchiver(dir));
    await archived();
    rmSync(configFile(dir));
    await running.exited;
    expect(isAlive(running.id)).toBe(false);
  });
});
