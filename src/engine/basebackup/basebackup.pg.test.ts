import { execFileSync } from 'node:child_process';
import {
  existsSync,
  appendFileSync,
  chownSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { postgresAccount, type Account } from '../../system/account.ts';
import { makeData } from '../../volume/data-folder.ts';
import { openDataDirectory } from '../data-directory.ts';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { PgorbitError } from '../../system/errors.ts';
import { startLoad } from '../../wal/testing/load.ts';
import {
  TestPostgres,
  VERSIONS,
  command,
  freePort,
  suiteVersions,
} from '../../wal/testing/postgres.ts';
import type { OsUser } from '../../system/os-user.ts';
import { parseLsn, segmentName } from '../../system/lsn.ts';
import {
  baseBackup as copyHere,
  type BaseBackupOptions,
  type BaseBackupResult,
} from './basebackup.ts';
import { verifyBackup } from './verify.ts';
import {
  cleanUpIn,
  errorWith,
  smallDisk,
  errorOf,
  openFilesBelow,
} from '../../system/testing/fixtures.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ReplicationClient } from '../../wire/replication-client.ts';
import { FolderTarget } from './folder-target.ts';
import { query, scratch, startCopy as startStandby } from '../../backup/testing/server.ts';
import { differingFiles } from '../testing/data-files.ts';
import { fullBuild, needingBuilds } from '../testing/full-builds.ts';

const PASSWORD = "it's secret";
const VERIFY = '/usr/lib/postgresql/15/bin/pg_verifybackup';

let account: Account;
let owner: OsUser | null;
const cleanup = cleanUpIn(afterEach);
beforeAll(async () => {
  account = await postgresAccount();
  owner = account.user;
});

function options(port: number, more: Partial<BaseBackupOptions> = {}): BaseBackupOptions {
  return {
    source: { host: '127.0.0.1', port, user: 'repl', password: PASSWORD, applicationName: 'copy' },
    dir: join(scratch(cleanup), 'data'),
    checkpoint: 'fast',
    rate: null,
    wal: true,
    label: "n2's copy",
    onProgress: () => {},
    signal: new AbortController().signal,
    ...more,
  };
}

/** Runs the backup as the account that owns the data directory, as a member does. */
async function baseBackup(wanted: BaseBackupOptions): Promise<BaseBackupResult> {
  const { dir, onProgress, signal, ...rest } = wanted;
  if (existsSync(dirname(dir))) await makeData(dirname(dir), account);
  return openDataDirectory(account, dir).copyFrom(rest, onProgress, signal);
}

/** Starts a server in `data` and returns its port. It is stopped when the test ends. */
async function startCopy(version: number, data: string): Promise<number> {
  const port = await freePort();
  const pgCtl = join(VERSIONS[version]!, 'pg_ctl');
  cleanup.push(() => command(pgCtl, ['-D', data, '-m', 'immediate', '-w', 'stop']).catch(() => {}));
  await command(pgCtl, [
    '-D',
    data,
    '-l',
    join(data, '..', 'copy.log'),
    '-o',
    `-c port=${port} -c unix_socket_directories=${join(data, '..')}`,
    '-w',
    '-t',
    '60',
    'start',
  ]);
  return port;
}

/** Starts a slow backup, calls `meanwhile` when data arrive, and returns the resulting error. */
async function interrupted(copying: BaseBackupOptions, meanwhile: () => unknown): Promise<unknown> {
  let done: unknown = null;
  const onProgress: BaseBackupOptions['onProgress'] = ({ step }) => {
    if (step === 'copy') done ??= meanwhile();
  };
  const error = await errorOf(baseBackup({ ...copying, rate: 1024 * 1024, onProgress }));
  await done;
  expect(done).not.toBe(null);
  expect(openFilesBelow(copying.dir)).toEqual([]);
  expect(existsSync(join(copying.dir, 'backup_manifest'))).toBe(false);
  return error;
}

describe.each(suiteVersions(15))('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  beforeAll(async () => {
    server = await TestPostgres.create(version, {
      segmentMegabytes: 1,
      settings: {
        password_encryption: 'scram-sha-256',
        checkpoint_timeout: '1h',
        allow_in_place_tablespaces: 'on',
        hot_standby: 'on',
      },
    });
    await server.value(
      `create role repl login replication password '${PASSWORD.replace("'", "''")}'`,
    );
    const hba = join(server.data, 'pg_hba.conf');
    writeFileSync(
      hba,
      `host replication repl 127.0.0.1/32 scram-sha-256\n${readFileSync(hba, 'utf8')}`,
    );
    await server.value('select pg_reload_conf()');
    await server.value(
      'create table big as select g, repeat(md5(g::text), 10) t from generate_series(1, 60000) g',
    );
  });
  afterAll(() => server.destroy());

  it('a server starts from a copy taken under load, and has every commit from before the copy', async () => {
    const load = await startLoad(server, 2);
    while (load.acknowledged() < 50) await sleep(20);
    const before = load.numbers();
    const steps: string[] = [];
    const copying = options(server.port, {
      onProgress: ({ done, total, step }) => {
        expect(done).toBeLessThanOrEqual(total);
        if (steps.at(-1) !== step) steps.push(step);
      },
    });
    const result = await baseBackup(copying);
    load.stop();
    await load.ended;

    expect(steps).toEqual(['checkpoint', 'copy', 'sync']);
    expect(result).toMatchObject({
      timeline: 1,
      startLsn: expect.stringMatching(/^0\/[0-9A-F]+$/),
      endLsn: expect.stringMatching(/^0\/[0-9A-F]+$/),
    });
    expect(result.bytes).toBeGreaterThan(20_000_000);
    expect(await verifyBackup(copying.dir)).toEqual([]);
    if (version === 15)
      expect(await command(VERIFY, [copying.dir])).toContain('successfully verified');
    for (const file of ['PG_VERSION', 'base', 'base/1/1259', 'backup_manifest']) {
      const { mode, uid } = statSync(join(copying.dir, file));
      expect([file, mode & 0o777, uid]).toEqual([
        file,
        file === 'base' ? 0o700 : 0o600,
        owner?.uid ?? process.getuid?.(),
      ]);
    }
    expect(readFileSync(join(copying.dir, 'backup_label'), 'utf8')).toContain("LABEL: n2's copy");
    expect(await server.value('select count(*) from pg_replication_slots')).toBe('0');

    const port = await startCopy(version, copying.dir);
    const [[missing]] = (await query(
      port,
      `select count(*) from unnest(array[${before.join()}]) n where not exists (select from load where number = n)`,
    )) as [[string]];
    expect(missing).toBe('0');
    expect(await query(port, 'select count(*), sum(length(t)) from big')).toEqual([
      ['60000', '19200000'],
    ]);
  });

  const peer = needingBuilds('gives the files of pg_basebackup', version);
  it.skipIf(peer.skip)(`${peer.name}`, async () => {
    // A first login sets hint bits in the catalogs, which the next checkpoint writes.
    await server.value('vacuum freeze');
    const ours = options(server.port);
    await baseBackup(ours);
    const theirs = join(scratch(cleanup), 'data');
    const source = `host=127.0.0.1 port=${server.port} user=postgres`;
    await command(join(fullBuild(version)!, 'pg_basebackup'), [
      '-d',
      source,
      '-D',
      theirs,
      '-c',
      'fast',
      '-N',
    ]);
    // These name the checkpoint with which each backup begins.
    expect(differingFiles(ours.dir, theirs, /^pg_wal\/.*[0-9A-F]{24}/)).toEqual([
      'backup_label',
      'backup_manifest',
      'global/pg_control',
    ]);
  });

  it('copies a standby', async () => {
    const first = options(server.port);
    await baseBackup(first);
    writeFileSync(join(first.dir, 'standby.signal'), '');
    if (owner) chownSync(join(first.dir, 'standby.signal'), owner.uid, owner.gid);
    const standby = await startCopy(version, first.dir);
    const second = options(standby);
    await baseBackup(second);
    expect(await verifyBackup(second.dir)).toEqual([]);
    rmSync(join(second.dir, 'standby.signal'));
    expect(await query(await startCopy(version, second.dir), 'select count(*) from big')).toEqual([
      ['60000'],
    ]);
  });

  it('streams the WAL, so that the source may remove it during the copy', async () => {
    await server.value("alter system set max_slot_wal_keep_size = '4MB'");
    await server.value('select pg_reload_conf()');
    cleanup.push(() => server.value('alter system reset max_slot_wal_keep_size'));
    // The backup's own checkpoint invalidates the slot that was made before it.
    await server.value('create table early as select generate_series(1, 100000)');
    await server.value('create table during (n int)');
    const behind =
      'select max(pg_current_wal_flush_lsn() - restart_lsn) < 1048576 from pg_replication_slots';
    const dir = join(scratch(cleanup), 'data');
    let last = 0n;
    const result = await copyHere(
      options(server.port, {
        dir,
        extend: async () => {
          for (let n = 0; n < 8; n++) {
            await server.value(`insert into during values (${n})`);
            last = parseLsn(await server.value('select pg_switch_wal()'));
            await expect.poll(() => server.value(behind), { timeout: 60_000 }).toMatch(/^t/);
            await server.value('checkpoint');
          }
          await server.value('create table too_late ()');
          await server.value('select pg_switch_wal()');
          return last;
        },
      }),
    );
    const segments = readdirSync(join(dir, 'pg_wal')).filter((name) => name.length === 24);
    expect(segments[0]).toBe(segmentName(1, parseLsn(result.startLsn), 1 << 20));
    expect(segments.at(-1)).toBe(segmentName(1, last - 1n, 1 << 20));
    expect(existsSync(join(server.data, 'pg_wal', segments[0]!))).toBe(false);
    if (owner) execFileSync('chown', ['-R', `${owner.uid}:${owner.gid}`, dir]);
    expect(await query(await startCopy(version, dir), 'select count(*) from during')).toEqual([
      ['8'],
    ]);
  });

  it("needs only one WAL sender, and renews and advances a standby's slot", async () => {
    await server.value("select pg_create_physical_replication_slot('own')");
    cleanup.push(() => server.value("select pg_drop_replication_slot('own')"));
    const others: ReplicationClient[] = [];
    cleanup.push(() => others.forEach((client) => client.destroy()));
    const senders = "select count(*) from pg_stat_activity where backend_type = 'walsender'";
    await server.until(senders, '0');
    const copying = options(server.port, { standby: { slot: 'own' } });
    while (others.length < Number(await server.value('show max_wal_senders')) - 1)
      others.push(await ReplicationClient.connect({ ...copying.source, timeoutMs: 30_000 }));
    const { endLsn } = await baseBackup(copying);
    await server.until(
      `select count(*) from pg_replication_slots where not active and restart_lsn >= '${endLsn}'`,
      '1',
    );
    expect(await query(await startCopy(version, copying.dir), 'select count(*) from big')).toEqual([
      ['60000'],
    ]);
  });

  it('follows a standby to a new timeline during the copy', async () => {
    const first = options(server.port);
    await baseBackup(first);
    const upper = await startStandby(version, first.dir, cleanup, server.port);
    const lower = await startStandby(version, first.dir, cleanup, upper.port);
    const dir = join(scratch(cleanup), 'data');
    const target = new FolderTarget(dir);
    const promoted = "select count(*)::int from pg_class where relname = 'promoted'";
    // This is called while the WAL is still being streamed.
    vi.spyOn(target, 'sync').mockImplementationOnce(async () => {
      await query(upper.port, 'select pg_promote()');
      await query(upper.port, 'create table promoted ()');
      await expect.poll(() => query(lower.port, promoted), { timeout: 60_000 }).toEqual([[1]]);
    });
    await copyHere(options(lower.port, { target, standby: { slot: null } }));
    expect(readdirSync(join(dir, 'pg_wal'))).toContain('00000002.history');
    rmSync(join(dir, 'standby.signal'));
    const alone = await startStandby(version, dir, cleanup, await freePort());
    await expect.poll(() => query(alone.port, promoted), { timeout: 60_000 }).toEqual([[1]]);
  });

  it('finds changed, missing and additional files in a copy', async () => {
    const copying = options(server.port, { wal: false });
    await baseBackup(copying);
    expect(
      readdirSync(join(copying.dir, 'pg_wal')).filter((name) => /^[0-9A-F]{24}$/.test(name)),
    ).toEqual([]);
    const [[path]] = (await query(server.port, "select pg_relation_filepath('big')")) as [[string]];
    const bytes = readFileSync(join(copying.dir, path));
    bytes[bytes.length >> 1]! ^= 1;
    writeFileSync(join(copying.dir, path), bytes);
    rmSync(join(copying.dir, 'global/pg_filenode.map'));
    appendFileSync(join(copying.dir, 'PG_VERSION'), 'x');
    writeFileSync(join(copying.dir, 'base/stray'), '');
    writeFileSync(join(copying.dir, 'standby.signal'), '');
    writeFileSync(join(copying.dir, 'pg_wal/anything'), '');
    appendFileSync(join(copying.dir, 'postgresql.auto.conf'), '# changed\n');
    const problems = await verifyBackup(copying.dir);
    expect(problems.map(({ kind, path: where }) => `${kind} ${where}`).sort()).toEqual([
      `checksum ${path}`,
      'extra base/stray',
      'missing global/pg_filenode.map',
      'size PG_VERSION',
    ]);
    for (const problem of problems) expect(problem.message).toContain(problem.path);

    appendFileSync(join(copying.dir, 'backup_manifest'), 'x');
    expect(await verifyBackup(copying.dir)).toMatchObject([
      { kind: 'manifest', path: 'backup_manifest' },
    ]);
  });

  it('a lost connection or a cancellation causes one clear error and leaves no file open', async () => {
    const lost = await interrupted(options(server.port), () =>
      server.value(
        "select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'walsender'",
      ),
    );
    expect(lost).toBeInstanceOf(PgorbitError);
    expect((lost as Error).message).toMatch(
      /127\.0\.0\.1:\d+(: terminating connection| closed the connection)/,
    );

    const controller = new AbortController();
    const cancelled = await interrupted(options(server.port, { signal: controller.signal }), () =>
      controller.abort(),
    );
    expect(cancelled).toMatchObject({
      code: 'operation-failed',
      message: `the base backup of 127.0.0.1:${server.port} was cancelled`,
    });

    const reason = new PgorbitError('fenced', 'a newer term began');
    const stopped = new AbortController();
    expect(
      await interrupted(options(server.port, { signal: stopped.signal }), () =>
        stopped.abort(reason),
      ),
    ).toBe(reason);
    await expect(baseBackup(options(server.port, { signal: stopped.signal }))).rejects.toBe(reason);
  });

  it('copies both external and in-place tablespaces into the data directory', async () => {
    const space = join(scratch(cleanup), 'fast');
    mkdirSync(space);
    if (owner) chownSync(space, owner.uid, owner.gid);
    await server.value(`create tablespace outside location '${space}'`);
    await server.value("create tablespace inside location ''");
    await server.value('create table a tablespace outside as select 1 as n');
    await server.value('create table b tablespace inside as select 2 as n');
    const copying = options(server.port);
    try {
      await baseBackup(copying);
    } finally {
      await server.value('drop table a, b');
      await server.value('drop tablespace outside');
      await server.value('drop tablespace inside');
    }
    expect(await verifyBackup(copying.dir)).toEqual([]);
    await openDataDirectory(account, copying.dir).guardTablespaces();
    const copy = await startCopy(version, copying.dir);
    expect(await query(copy, 'select n from a union all select n from b')).toEqual([[1], [2]]);
    expect(readdirSync(space)).toEqual([]);
  });

  it('refuses a folder that is not empty, and a wrong password', async () => {
    const copying = options(server.port);
    mkdirSync(copying.dir);
    writeFileSync(join(copying.dir, 'mine'), '');
    await expect(baseBackup(copying)).rejects.toMatchObject({ code: 'not-ours' });
    expect(readdirSync(copying.dir)).toEqual(['mine']);
    const wrong = options(server.port);
    await expect(
      baseBackup({ ...wrong, source: { ...wrong.source, password: 'no' } }),
    ).rejects.toThrow(/password authentication failed/);
  });

  it.skipIf(process.getuid?.() !== 0)(
    'reports a full disk (needs root to mount a tmpfs)',
    async () => {
      const mount = smallDisk(12);
      const copying = options(server.port, { dir: join(mount, 'data') });
      await expect(baseBackup(copying)).rejects.toEqual(errorWith('volume-full', copying.dir));
      expect(openFilesBelow(mount)).toEqual([]);
    },
  );

  // This test comes last, because it kills the source.
  it('names the source if it dies', async () => {
    const { port } = server;
    const error = await interrupted(options(port), () => server.kill());
    expect(error).toBeInstanceOf(PgorbitError);
    expect((error as Error).message).toContain(`127.0.0.1:${port}`);
    await expect(baseBackup(options(port))).rejects.toMatchObject({ code: 'host-unreachable' });
  });
});
