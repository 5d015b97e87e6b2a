import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { type ArchiveEvent, slotOf } from '../archive/archiver.ts';
import { readComplete } from '../archive/complete.ts';
import { type SystemFolder, openRepository } from '../repository.ts';
import { takeBackup } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { restoreTo, COUNT } from '../testing/restored.ts';
import { query, sourceOf, startCopy, takeOptions, flip, scratch } from '../testing/server.ts';
import { verifyStored } from '../verify.ts';
import { segmentsOf } from '../chain.ts';
import { cleanUpIn, errorOf, errorWith, smallDisk } from '../../system/testing/fixtures.ts';
import type { BackupInfo } from '../../contract/backups.ts';

describe.each(suiteVersions(15))('PostgreSQL %i', (version) => {
  const cleanup = cleanUpIn(afterAll);
  let system: SystemFolder;
  let info: BackupInfo;
  /** Recovery targets, each with the number of rows that the restored table must have. */
  const moments: { target: string; rows: number }[] = [];
  let liveWal: string[] = [];
  let primaryPort = 0;

  /** Restores to `target` in a new folder, and inspects the server before stopping it. */
  async function restored(target: string): Promise<{ rows: number; timeline: number }> {
    const found = await restoreTo(system, info, target, COUNT, 'insert into public.t values (-1)');
    const rows = found.rows[0]![0] as number;
    const { timeline, parents } = found.history;
    // Timeline 1 ends with 15 rows, so a target just after them may be on either timeline.
    expect(rows < 15 ? [1] : rows > 15 ? [2] : [1, 2]).toContain(parents.at(-1)?.timeline);
    return { rows, timeline };
  }

  beforeAll(async () => {
    const server = await TestPostgres.small(version, cleanup, {
      checkpoint_timeout: '1h',
      hot_standby: 'on',
      wal_log_hints: 'on',
    });
    await server.dropTemplates();
    await server.value('create table t (n int)');
    const options = await takeOptions(server, cleanup);
    const standby = await takeBackup(options);
    const second = await startCopy(
      version,
      standby.system.dataDir(standby.info.label),
      cleanup,
      server.port,
    );

    let source = sourceOf(server);
    const archiving = new TestArchiving(options.store, () => source);
    cleanup.push(() => archiving.stop());
    await archiving.streaming();
    ({ system, info } = await takeBackup(options));

    let rows = 0;
    let port = server.port;
    const commit = async (): Promise<void> => {
      // Commit several times, across a segment switch, so that each target has commits close by.
      for (let i = 0; i < 5; i++)
        await query(
          port,
          `insert into t values (${++rows}); select pg_switch_wal() where ${i} = 2`,
        );
    };
    const mark = async (): Promise<void> => {
      const [[time, lsn]] = (await query(
        port,
        "select to_char(clock_timestamp() at time zone 'utc', 'YYYY-MM-DD HH24:MI:SS.US'), pg_current_wal_lsn()::text",
      )) as [[string, string]];
      moments.push({ target: `${time}Z`, rows }, { target: lsn, rows });
    };
    await commit();
    await mark();
    await commit();
    await query(port, "select pg_create_restore_point('before the mistake')");
    moments.push({ target: 'before the mistake', rows });
    await commit();
    while (((await query(second.port, 'select count(*)::int from t')) as [[number]])[0][0] < rows)
      await sleep(20);
    await mark();
    liveWal = readdirSync(server.walDir).filter(
      (name) => existsSync(system.path('wal', name)) && name.length === 24,
    );
    for (const name of liveWal)
      if (!readFileSync(join(server.walDir, name)).equals(readFileSync(system.path('wal', name))))
        throw new Error(`${name} differs`);
    await server.kill();
    await query(second.port, 'select pg_promote(true)');
    port = second.port;
    // Move the rows to a tablespace. The restored servers must not use its original location.
    const location = scratch(cleanup);
    await query(port, `create tablespace fast location '${location}'`);
    await query(port, 'alter table t set tablespace fast');
    source = { ...source, member: 'n2', port };
    await commit();
    await mark();
    await commit();
    const [[end]] = (await query(port, 'select pg_current_wal_flush_lsn()::text')) as [[string]];
    await archiving.until(
      (event) =>
        event.kind === 'archived' && event.timeline === 2 && parseLsn(event.lsn) >= parseLsn(end),
    );
    moments.push({ target: 'latest', rows });
    await archiving.stop();
    primaryPort = port;

    const quiet = Date.now();
    const later = new TestArchiving(options.store, () => source);
    while (((await readComplete(system))?.at ?? 0) < quiet) await sleep(50);
    await later.stop();
    moments.push({ target: new Date(quiet).toISOString(), rows });
  });
  const undo = cleanUpIn(afterEach);

  it('archives exact copies of segments, the partial segment, and history files', async () => {
    expect(liveWal.length).toBeGreaterThan(1);
    const names = readdirSync(system.path('wal'));
    expect(names).toContain('00000002.history');
    expect(
      names.filter((name) => name.startsWith('00000002') && name.endsWith('.partial')),
    ).toHaveLength(1);
    expect(readdirSync(system.path('sums')).sort()).toEqual(
      names.filter((name) => name.length === 24).sort(),
    );
    expect((await verifyStored(system, info.label)).problems).toEqual([]);
  });

  it('restores exactly to each kind of target, before and after a promotion', async () => {
    expect(moments.map(({ rows }) => rows)).toEqual([5, 5, 10, 15, 15, 20, 20, 25, 25]);
    // Each restore starts a server, so the default run tries only one target of each kind.
    for (const { target, rows } of moments)
      expect(await restored(target), target).toEqual({ rows, timeline: 3 });
    expect(await query(primaryPort, 'select count(*)::int, min(n) from t')).toEqual([[25, 1]]);
  });

  it('refuses a target before the end of the backup, or beyond the archive', async () => {
    const early = [new Date(Date.parse(info.stoppedAt) - 1).toISOString(), info.startLsn];
    for (const target of early)
      expect(await errorOf(restored(target))).toEqual(
        errorWith('target-unreachable', 'before the end of'),
      );
    const late = [new Date(Date.now() + 3_600_000).toISOString(), '1/0', 'never made'];
    for (const target of late)
      expect(await errorOf(restored(target))).toEqual(
        errorWith('target-unreachable', 'beyond the archived WAL'),
      );
  });

  it('names a damaged or missing segment, and can still restore to an earlier target', async () => {
    const verdict = await verifyStored(system, info.label);
    const later = segmentsOf(verdict.chain!).filter(
      ({ name, archived, partial }) =>
        archived && !partial && !info.wal.some((own) => own.name === name),
    );
    const broken = later.at(-1)!.name;
    const file = system.path('wal', broken);
    const whole = readFileSync(file);
    undo.push(() => writeFileSync(file, whole));
    flip(file, whole.length - 1);
    expect((await verifyStored(system, info.label)).problems).toMatchObject([
      { path: file, kind: 'wal', message: expect.stringContaining(file) },
    ]);
    expect(await errorOf(restored('latest'))).toEqual(errorWith('backup-damaged', file));
    const { target, rows } = moments[0]!;
    expect(await restored(target)).toMatchObject({ rows });

    renameSync(file, `${file}.away`);
    undo.push(() => rmSync(`${file}.away`));
    expect((await verifyStored(system, info.label)).problems).toMatchObject([
      { path: file, kind: 'wal' },
    ]);
    expect(await errorOf(restored('latest'))).toEqual(errorWith('backup-damaged', broken));
    // Only replay can find out that this time is after the damage.
    expect(await errorOf(restored(moments.at(-4)!.target))).toEqual(
      errorWith('target-unreachable', broken),
    );
  });

  it('restores to a position in the incomplete segment before a gap', async () => {
    const { target, rows } = moments[1]!;
    const segments = segmentsOf((await verifyStored(system, info.label)).chain!);
    const { name, start } = segments.findLast((one) => one.start < parseLsn(target))!;
    const file = system.path('wal', name);
    const whole = readFileSync(file);
    undo.push(
      () => writeFileSync(file, whole),
      () => rmSync(`${file}.partial`),
    );
    writeFileSync(`${file}.partial`, whole.subarray(0, Number(parseLsn(target) - start)));
    rmSync(file);

    expect(await restored(target)).toMatchObject({ rows });
    await expect(restored('latest')).rejects.toMatchObject({
      code: 'backup-damaged',
      hint: expect.stringContaining(`--at ${target}`),
    });
    expect(await errorOf(restored(formatLsn(parseLsn(target) + 8n)))).toEqual(
      errorWith('target-unreachable', name),
    );
  });

  it('refuses a damaged data file before anything is created', async () => {
    const file = join(system.dataDir(info.label), 'PG_VERSION');
    const text = readFileSync(file);
    undo.push(() => writeFileSync(file, text));
    writeFileSync(file, '99\n');
    expect(await errorOf(restored('latest'))).toEqual(errorWith('backup-damaged', 'PG_VERSION'));
  });

  it('archiving resumes at its last position, and reports WAL that the server has removed', async () => {
    const server = await TestPostgres.small(version, cleanup, {
      max_wal_size: '2MB',
      min_wal_size: '2MB',
      wal_keep_size: 0,
    });
    const options = await takeOptions(server, cleanup);
    const run = async (until: (event: ArchiveEvent) => boolean): Promise<ArchiveEvent[]> => {
      const archiving = new TestArchiving(options.store, () => sourceOf(server));
      await archiving.until(until);
      await archiving.stop();
      return archiving.events;
    };
    const reach = async (): Promise<ArchiveEvent[]> => {
      await server.writeWal(2.5);
      const end = await server.flushed();
      return run((event) => event.kind === 'archived' && parseLsn(event.lsn) >= end);
    };
    await reach();
    await reach();
    await reach();
    const [own] = (await takeBackup(options)).system.name.split('/');
    const names = readdirSync(join(options.store.where, own!, 'wal')).filter(
      (name) => name.length === 24,
    );
    expect(names.length).toBeGreaterThan(2);
    expect(
      Number.parseInt(names.at(-1)!.slice(16), 16) - Number.parseInt(names[0]!.slice(16), 16),
    ).toBe(names.length - 1);

    await reach();
    await server.until('select count(*) from pg_replication_slots where active', '0');
    await server.value('select pg_drop_replication_slot(slot_name) from pg_replication_slots');
    for (let i = 0; i < 3; i++) {
      await server.writeWal(3);
      await server.value('checkpoint');
    }
    expect(await errorOf(run(() => false))).toMatchObject({
      code: 'wal-invalid',
      hint: expect.stringContaining('take a new backup'),
    });
    await takeBackup(options);
    await reach();
  });

  it('the archiver drops its slot on a former source', async () => {
    const server = await TestPostgres.small(version, cleanup);
    const before = await TestPostgres.small(version, cleanup);
    const options = await takeOptions(server, cleanup);
    await before.value(
      `select pg_create_physical_replication_slot('${slotOf(options.store)}', true), pg_create_physical_replication_slot('another', true)`,
    );
    const former = [sourceOf(before, 'n2')];
    const archiving = new TestArchiving(options.store, () => sourceOf(server), former);
    await before.until('select string_agg(slot_name, $$ $$) from pg_replication_slots', 'another');
    await server.until('select count(*) from pg_replication_slots where active', '1');
    await archiving.stop();
  });

  it.skipIf(process.getuid?.() !== 0)(
    'archiving waits for space on a full file system (needs root for tmpfs)',
    async () => {
      const server = await TestPostgres.small(version, cleanup);
      const folder = smallDisk(4);
      const store = await openRepository(join(folder, 'repository'), { make: true });
      const archiving = new TestArchiving(store, () => sourceOf(server));
      await archiving.streaming();
      await server.writeWal(8);
      expect(await archiving.until((event) => event.kind === 'waiting')).toMatchObject({
        error: { code: 'volume-full' },
      });

      execFileSync('mount', ['-o', 'remount,size=40m', folder]);
      await archiving.archived(server);
      await archiving.stop();
    },
  );
});
