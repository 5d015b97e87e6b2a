import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chown, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import { readControlFile } from './control.ts';
import type { Engine } from './find.ts';
import { readPidFile } from './pidfile.ts';
import { adoptPostgres, startPostgres, stopPostgres } from './postmaster.ts';
import { isAlive } from '../system/proc.ts';
import { makeInstance, testEngines, type Instance } from './testing/scratch.ts';
import { EVERYTHING } from '../system/testing/long-tests.ts';
import { errorWith, temporaryFolder } from '../system/testing/fixtures.ts';
import { run } from '../system/programs.ts';
import { handTo } from '../system/testing/hand-to.ts';

const home = temporaryFolder(afterAll);
const engines = await testEngines(home);

test('this machine has PostgreSQL 18, which these tests need', () => {
  expect(engines.map((engine) => engine.major)).toEqual(expect.arrayContaining([18]));
});

describe.each(
  engines
    .slice(EVERYTHING ? 0 : -1)
    .map((engine) => [`${engine.version} ${engine.source}`, engine] as const),
)('PostgreSQL %s', (_, engine: Engine) => {
  let instance: Instance;
  beforeEach(async () => {
    instance = await makeInstance(home, `m${engine.major}`, engine, { cgroup: true });
    return () => instance.destroy();
  });
  const start: Instance['start'] = (settings) => instance.start(settings);

  test('starts in its cgroup, as its user and with the given settings, and stops', async () => {
    const postmaster = await start({ work_mem: '5MB' });
    expect((await readPidFile(instance.dataDir))?.pid).toBe(postmaster.id.pid);
    expect((await instance.cgroup?.pids()) ?? [postmaster.id.pid]).toContain(postmaster.id.pid);
    const status = await readFile(`/proc/${postmaster.id.pid}/status`, 'utf8');
    expect(status).toContain(`Uid:\t${instance.account.user?.uid ?? process.getuid?.()}\t`);
    await instance.ready();

    const sql = instance.connect();
    const shown = await sql.query<{ name: string; setting: string }>(
      "SELECT name, setting FROM pg_settings WHERE name IN ('work_mem', 'wal_level', 'data_checksums', 'max_wal_senders', 'server_encoding') ORDER BY name",
    );
    expect(Object.fromEntries(shown.map(({ name, setting }) => [name, setting]))).toEqual({
      data_checksums: 'on',
      max_wal_senders: '16',
      server_encoding: 'UTF8',
      wal_level: 'replica',
      work_mem: '5120',
    });
    await expect(sql.query('SELECT 1/0')).rejects.toMatchObject({ code: '22012' });
    await expect(sql.query('SELECT pg_sleep(60)', [], { timeoutMs: 50 })).rejects.toMatchObject({
      code: 'timed-out',
    });
    expect(await sql.query('SELECT $1::int + 1 AS n', [41])).toEqual([{ n: 42 }]);

    const smart = stopPostgres(postmaster, 'smart', 200);
    expect(await smart).toBe(false);
    expect(await stopPostgres(postmaster, 'fast', 30_000)).toBe(true);
    await postmaster.exited;
    expect((await readControlFile(instance.dataDir)).state).toBe('shut down');
    expect(await stopPostgres(postmaster, 'fast', 1_000)).toBe(true);
    await expect(sql.query('SELECT 1')).rejects.toThrow(/ECONNREFUSED/);

    const again = await start();
    await instance.ready();
    expect(await sql.query('SELECT 1 AS one')).toEqual([{ one: 1 }]);
    expect(await stopPostgres(again, 'immediate', 30_000)).toBe(true);
    expect((await readControlFile(instance.dataDir)).state).toBe('in production');
  });

  test('is adopted after its agent has died, and its exit is noticed', async () => {
    const { cgroup, dataDir } = instance;
    const cgroupName = cgroup === null ? null : `test-${process.pid}/m${engine.major}`;
    const options = { ...instance, cgroupName };
    const agent = spawn(
      process.execPath,
      [join(import.meta.dirname, 'testing/start-and-leave.ts'), JSON.stringify(options)],
      { stdio: ['ignore', 'pipe', 'inherit'] },
    );
    const output = text(agent.stdout);
    expect(await once(agent, 'exit')).toEqual([null, 'SIGKILL']);

    await instance.ready();
    const adopted = await adoptPostgres(dataDir, instance.account);
    expect(adopted?.id.pid).toBe(Number(await output));
    await instance.connect().query('CREATE TABLE public.after_the_agent ()');
    expect(await stopPostgres(adopted!, 'fast', 30_000)).toBe(true);
    await adopted!.exited;
    expect(await adoptPostgres(dataDir, instance.account)).toBeNull();

    const own = await start();
    process.kill(own.id.pid, 'SIGKILL');
    await own.exited;
    expect(await adoptPostgres(dataDir, instance.account)).toBeNull();
  });

  test('ignores a postmaster.pid that contains the process ID of another program', async () => {
    const lines = [String(process.pid), instance.dataDir, '0', '5432', '', '', '', 'ready'];
    await writeFile(join(instance.dataDir, 'postmaster.pid'), lines.join('\n'));
    expect(await adoptPostgres(instance.dataDir, instance.account)).toBeNull();
    await rm(join(instance.dataDir, 'postmaster.pid'));
  });

  const lockFiles = () => [
    join(instance.dataDir, 'postmaster.pid'),
    join(instance.socketDir, `.s.PGSQL.${instance.port}.lock`),
  ];

  test('starts although its lock files are blank, or name a process or thread of its account', async () => {
    const { user } = instance.account;
    const other = spawn(process.execPath, ['-e', 'console.log(); setInterval(() => {}, 1000)'], {
      cwd: '/',
      ...(user === null ? {} : { uid: user.uid, gid: user.gid }),
    });
    try {
      await once(other.stdout, 'data');
      const thread = (await readdir(`/proc/${other.pid}/task`)).at(-1);
      expect(Number(thread)).not.toBe(other.pid);
      const naming = (pid: unknown) => `${pid}\n${instance.dataDir}\n0\n${instance.port}\n`;
      for (const content of [naming(other.pid), naming(thread), '', '\0'.repeat(90)]) {
        for (const file of lockFiles()) {
          await writeFile(file, content);
          await handTo(file, user);
        }
        const postmaster = await start();
        await instance.ready();
        expect(await stopPostgres(postmaster, 'immediate', 30_000)).toBe(true);
      }
      expect(other.exitCode ?? other.signalCode).toBeNull();
    } finally {
      other.kill('SIGKILL');
    }
  });

  test('keeps its lock files while a child of a dead postmaster runs', async () => {
    const postmaster = await start();
    await instance.ready();
    const sql = instance.connect();
    const [backend] = await sql.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    process.kill(backend!.pid, 'SIGSTOP');
    process.kill(postmaster.id.pid, 'SIGKILL');
    await postmaster.exited;
    const read = () => Promise.all(lockFiles().map((file) => readFile(file, 'utf8')));
    const before = await read();
    await expect(start()).rejects.toEqual(errorWith('locked', 'earlier server'));
    expect(await read()).toEqual(before);
  });

  test('reports the reasons why it cannot start', async () => {
    const taken = createServer();
    await once(taken.listen(instance.port, '127.0.0.1'), 'listening');
    try {
      await expect(start()).rejects.toEqual(errorWith('port-in-use', String(instance.port)));
    } finally {
      await once(taken.close(), 'close');
    }
    await expect(start({ shared_buffers: '900TB' })).rejects.toMatchObject({
      code: expect.stringMatching(/shared-memory|setting-refused/),
    });
    await expect(start({ no_such_setting: '1' })).rejects.toEqual(
      errorWith('setting-refused', 'no_such_setting'),
    );
    await expect(start({ shared_preload_libraries: 'no_such_library' })).rejects.toEqual(
      errorWith('engine-failed', 'no_such_library'),
    );
    await writeFile(join(instance.dataDir, 'PG_VERSION'), '14\n');
    await expect(start()).rejects.toEqual(errorWith('postgres-failed', '14'));
    await writeFile(join(instance.dataDir, 'PG_VERSION'), `${engine.major}\n`);
    const first = await start();
    await expect(instance.start({ port: '1' })).rejects.toMatchObject({ code: 'port-in-use' });
    await expect(
      startPostgres({ ...instance, port: instance.port + 1, listen: [] }),
    ).rejects.toEqual(errorWith('locked', String(first.id.pid)));
    expect(isAlive(first.id)).toBe(true);
  });

  test.skipIf(process.getuid?.() !== 0)(
    'refuses a data directory of another owner (needs root)',
    async () => {
      await chown(instance.dataDir, 0, 0);
      await expect(start()).rejects.toMatchObject({
        code: 'permission',
        hint: expect.stringContaining('chown'),
      });
      await chown(instance.dataDir, instance.account.user!.uid, instance.account.user!.gid);
    },
  );

  test('has a control file that pgorbit reads as SQL does', async () => {
    const postmaster = await start();
    await instance.ready();
    const sql = instance.connect();
    const [server] = await sql.query(
      `SELECT s.system_identifier::text AS "systemIdentifier", s.pg_control_version AS "pgControlVersion",
         s.catalog_version_no AS "catalogVersion", c.redo_lsn AS redo, c.timeline_id AS timeline,
         c.checkpoint_lsn AS checkpoint FROM pg_control_system() s, pg_control_checkpoint() c`,
    );
    const control = await readControlFile(instance.dataDir);
    expect(control).toMatchObject({
      ...server,
      state: 'in production',
      walLevel: 'replica',
      minRecoveryPoint: '0/0',
      dataChecksumVersion: 1,
      blockSize: 8192,
      walSegmentSize: 16 * 1024 * 1024,
    });
    expect(control.limits).toMatchObject({ maxConnections: 30, maxWalSenders: 16 });
    expect(await stopPostgres(postmaster, 'fast', 30_000)).toBe(true);
  });

  test.runIf(engine.tools.has('pg_controldata'))(
    'has a control file that pgorbit reads as pg_controldata does (only with a build that has it)',
    async () => {
      const postmaster = await start();
      await instance.ready();
      expect(await stopPostgres(postmaster, 'fast', 30_000)).toBe(true);
      const after = await readControlFile(instance.dataDir);
      const { stdout } = await run(join(engine.bin, 'pg_controldata'), [instance.dataDir], {
        env: { LC_ALL: 'C', TZ: 'UTC' },
      });
      const says = Object.fromEntries(stdout.split('\n').map((line) => line.split(/: */)));
      expect(says).toMatchObject({
        'pg_control version number': String(after.pgControlVersion),
        'Catalog version number': String(after.catalogVersion),
        'Database system identifier': after.systemIdentifier,
        'Database cluster state': after.state,
        'Latest checkpoint location': after.checkpoint,
        "Latest checkpoint's REDO location": after.redo,
        "Latest checkpoint's TimeLineID": String(after.timeline),
        "Latest checkpoint's NextXID": `0:${after.nextXid}`,
        'Minimum recovery ending location': after.minRecoveryPoint,
        "Min recovery ending loc's timeline": String(after.minRecoveryTimeline),
        'wal_level setting': after.walLevel,
        'wal_log_hints setting': after.walLogHints ? 'on' : 'off',
        'max_connections setting': String(after.limits.maxConnections),
        'max_worker_processes setting': String(after.limits.maxWorkerProcesses),
        'max_wal_senders setting': String(after.limits.maxWalSenders),
        'max_prepared_xacts setting': String(after.limits.maxPreparedTransactions),
        'max_locks_per_xact setting': String(after.limits.maxLocksPerTransaction),
        'Database block size': String(after.blockSize),
        'Bytes per WAL segment': String(after.walSegmentSize),
        'Data page checksum version': String(after.dataChecksumVersion),
      });
    },
  );
});
