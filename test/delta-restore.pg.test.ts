/** `restore --in-place --delta`: what it keeps, what it refuses, and how it is interrupted. */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  statSync,
  watch,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { TestS3 } from '../src/backup/testing/s3-server.ts';
import { postgresProcessesIn } from '../src/engine/fence.ts';
import { PgorbitError } from '../src/system/errors.ts';
import { memberDir } from '../src/system/home.ts';
import { giveTo, postgresOsUser } from '../src/system/os-user.ts';
import { isRoot } from '../src/system/paths/trust.ts';
import { lockFolder, ownerOf } from '../src/system/process-lock.ts';
import { cleanUpIn } from '../src/system/testing/fixtures.ts';
import { readMarker } from '../src/volume/marker.ts';
import { cleanUpWith } from './support/cleanup.ts';
import {
  ask,
  backUp,
  cluster,
  dirOf,
  expectWhole,
  group,
  keptPaths,
  note,
  notes,
  openCluster,
  restore,
  SETTINGS,
  startAgents,
  upQuorum,
} from './support/in-place.ts';
import { sharedManifest } from './support/manifest.ts';
import { mustRun, type Running } from './support/program.ts';
import { onVersion } from './support/versions.ts';

const DELTA = ['--in-place', '--delta'];

/** The files of the repository whose paths match. */
function stored(pattern: RegExp): string[] {
  const top = join(cluster.folder, 'backups');
  return readdirSync(top, { recursive: true, encoding: 'utf8' })
    .filter((path) => pattern.test(path))
    .map((path) => join(top, path));
}
const pins = (): string[] => stored(/\/pins\/./);

/** @returns a function that mends the file */
function damage(file: string): () => void {
  const bytes = readFileSync(file);
  writeFileSync(file, Buffer.from(bytes).fill(0xff, 100, 108));
  return () => writeFileSync(file, bytes);
}

/** Tells a file from one that was written in its place, which may get the same inode. */
async function identityOf(table: string, dir: string): Promise<bigint> {
  const file = join(dir, 'data', (await ask(`select pg_relation_filepath('${table}')`))!);
  return statSync(file, { bigint: true }).mtimeNs;
}

async function createStill(rows: number): Promise<void> {
  await ask(`create table still as select n, repeat('x', 900) from generate_series(1, ${rows}) n`);
  await ask('vacuum freeze analyze still');
}

const incarnationOf = async (name: string): Promise<number | undefined> =>
  (await readMarker(dirOf(name)))?.incarnation;
const lockDir = (): string => join(dirname(dirOf('n1')), 'restoring');

/** Starts a delta restore, whose job waits after n1 has given up its data, until `release`. */
async function heldRestore(
  time: string,
): Promise<{ running: Running; release: () => Promise<void> }> {
  const refusal = (): PgorbitError => new PgorbitError('locked', 'a job is running');
  const lock = await lockFolder(lockDir(), { file: 'job.json', details: {}, mode: 0o700, refusal });
  const running = cluster.start(['restore', ...DELTA, '--yes', '--at', time]);
  await expect.poll(() => incarnationOf('n1')).toBe(0);
  return { running, release: () => lock.release() };
}

/** Lets the job run in short turns, and leaves it suspended once `holds`. @returns its ID */
async function suspendJobWhen(holds: () => boolean): Promise<number> {
  const job = (): number | undefined => ownerOf(lockDir(), 'job.json')?.pid;
  await expect.poll(job, { interval: 1 }).toBeDefined();
  const pid = job()!;
  const pause = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
  for (process.kill(pid, 'SIGSTOP'); !holds(); process.kill(pid, 'SIGSTOP')) {
    process.kill(pid, 'SIGCONT');
    pause();
  }
  return pid;
}

describe.each(onVersion(18))('a quorum group of PostgreSQL %i', (version) => {
  const inData = (path: string): string => join(dirOf('n1'), 'data', path);
  let label: string;
  let location: string;

  beforeAll(async () => {
    await upQuorum(version, { oneHost: true });
    location = join(cluster.folder, 'space');
    mkdirSync(location);
    await giveTo(location, await postgresOsUser());
    await ask(`create tablespace space location '${location}'`);
    await ask('create table far tablespace space as select 7 n');
    await ask("create subscription sub connection 'port=1' publication p with (connect = false)");
    await ask('alter subscription sub enable');
    await createStill(100);
    await note('a');
    label = await backUp();
  });
  afterAll(() => cluster?.destroy());

  test('changes nothing unless it is confirmed, and the backup and its WAL are sound', async () => {
    const time = await note('b');
    const segment = (await ask('select pg_walfile_name(pg_switch_wal() - 1)'))!;
    await note('c');
    const { term } = await group();
    const attempt = (...args: string[]) => cluster.cli('restore', ...DELTA, ...args);
    expect(await cluster.cli('restore', '--as', 'x', '--delta')).toMatchObject({ code: 2 });
    expect((await attempt()).stderr).toContain('--undo` will not bring them back');
    const soon = new Date(Date.now() + 300_000).toISOString();
    expect((await attempt('--yes', '--at', soon)).stderr).toContain('beyond the archived WAL');
    const still = (await ask("select pg_relation_filepath('still')"))!;
    for (const file of [`/data/${still}$`, `/(?<!pg_)wal/${segment}$`]) {
      const [path] = stored(new RegExp(file));
      const mend = damage(path!);
      expect((await attempt('--yes', '--at', time)).stderr).toContain('was changed');
      mend();
    }
    expect(await group()).toMatchObject({ term, primary: 'n1' });
    expect(await notes()).toBe('a b c');
    await expect.poll(pins).toEqual([]);
  });

  test("takes a tablespace in, and deletes the replica's data before it is copied", async () => {
    const files = readdirSync(location, { recursive: true });
    const seen: (string | null)[] = [];
    const watcher = watch(dirname(dirOf('n2')), (_, name) => seen.push(name));
    await restore(...DELTA, '--at', await note('t')).finally(() => watcher.close());
    await expectWhole('a b c t');
    expect(await ask('table far')).toBe('7');
    expect(readdirSync(location, { recursive: true })).toEqual(files);
    expect(seen).toContain('.storage.pgorbit-gone');
    expect(seen.join()).not.toContain('.aside-');
  });

  test('rewrites what differs, and leaves no way to undo it', async () => {
    await restore('--in-place');
    const time = await note('d');
    await note('e');
    await ask('create table later as select 1');
    const later = inData((await ask("select pg_relation_filepath('later')"))!);
    const before = await identityOf('still', dirOf('n1'));
    await cluster.must('backup', 'pin', label);
    expect(await restore(...DELTA, '--at', time)).toMatchObject({
      backup: label,
      disabledSubscriptions: [],
    });
    await expectWhole('a b c t d');
    expect(await identityOf('still', dirOf('n1'))).toBe(before);
    expect(existsSync(later)).toBe(false);
    expect(await cluster.cli('restore', '--undo', '--yes')).toMatchObject({ code: 2 });
    expect(keptPaths(await group())).toEqual([expect.stringMatching(/before-restore-2$/)]);
    await expect.poll(pins).toEqual([expect.stringMatching(`${label}$`)]);
    await cluster.must('backup', 'unpin', label);
  });

  test('goes on after kill -9 of its job, and of its job and agent', async () => {
    await ask('alter subscription sub enable');
    const time = await note('f');
    await note('g');
    const theirs = await incarnationOf('n2');
    const { running, release } = await heldRestore(time);
    expect((await group()).members.map(({ pid }) => pid)).toEqual([null, null, null]);
    expect((await cluster.cli('backup', 'rm', label, '--yes')).stderr).toContain('is pinned');
    await release();
    process.kill(await suspendJobWhen(() => !existsSync(inData('global/pg_control'))), 'SIGKILL');
    await expect.poll(async () => (await group()).restore?.detail).toContain('SIGKILL');
    const job = await suspendJobWhen(() => existsSync(inData('postmaster.pid')));
    await cluster.killAgent('h1');
    process.kill(job, 'SIGKILL');
    await running.stop('SIGKILL');
    expect([await incarnationOf('n1'), await incarnationOf('n2')]).toEqual([0, theirs]);
    await cluster.must('up');
    await expectWhole('a b c t d f');
    expect((await group()).results[0]).toMatchObject({ ok: true, subscriptions: ['postgres.sub'] });
    expect(await ask('table far')).toBe('7');
    await expect.poll(pins).toEqual([]);
  });

  test('half-restored data never start, vote or serve as a source', async () => {
    const time = await note('h');
    await note('i');
    const theirs = await incarnationOf('n2');
    const { running, release } = await heldRestore(time);
    const mend = damage(stored(/\/data\/global\/pg_filenode.map$/)[0]!);
    await release();
    expect((await running.ended).stderr).toContain('the agent keeps trying');
    // This one takes the place of the first, and fails, so that the usual rules apply again.
    expect((await cluster.cli('restore', ...DELTA, '--yes')).stderr).toContain('was changed');
    await cluster.must('down');
    await startAgents();
    const answerTo = async (command: string): Promise<string> =>
      (await cluster.cli(...command.split(' '), '--timeout', '5s')).stderr;
    expect(await answerTo('promote n1 --force')).toContain('cannot promote n1');
    expect(await answerTo('reinit n2 --from n1')).toMatch(/error: .*(primary|n1)/);
    expect(await answerTo('restart n1')).toContain('gave up after 5 s');
    const { primary, state, members } = await group();
    expect({ primary, state }).toEqual({ primary: null, state: 'down' });
    expect(members.map(({ pid }) => pid)).toEqual([null, null, null]);
    expect(postgresProcessesIn(inData(''))).toEqual([]);
    expect([await incarnationOf('n1'), await incarnationOf('n2')]).toEqual([0, theirs]);
    mend();
    await restore(...DELTA);
    // The last WAL was archived before the data were given up.
    await expectWhole('a b c t d f h i');
    expect((await group()).primary).toBe('n1');
  });

  test.for(['a folder', 'S3'])(
    'keeps files of plain incremental backups in %s',
    async (place, { skip }) => {
      skip(version < 17, 'needs PostgreSQL 17');
      const repo: string[] = [];
      if (place === 'S3') {
        const s3 = await TestS3.start(cleanUpIn(onTestFinished));
        const { bucket, prefix, endpoint, accessKeyId, secretAccessKey } = s3.settings();
        const config = join(cluster.folder, 's3.yaml');
        writeFileSync(config, JSON.stringify({ endpoint, accessKeyId, secretAccessKey }), {
          mode: 0o600,
        });
        repo.push('--repo', `s3://${bucket}/${prefix}`, '--s3-config', config);
      }
      await cluster.must('set', 'summarize_wal=on');
      await cluster.must('backup', ...repo);
      await ask('update far set n = 8');
      expect(await cluster.must('backup', '--incremental', ...repo)).toMatchObject({
        backup: { kind: 'incremental' },
      });
      await ask('update far set n = 9');
      const before = await identityOf('still', dirOf('n1'));
      await restore(...DELTA, '--at', 'end', ...repo);
      expect(await ask('table far')).toBe('8');
      expect(await ask('select count(*) from still')).toBe('100');
      expect(await identityOf('still', dirOf('n1'))).toBe(before);
    },
  );
});

describe.skipIf(!isRoot())(
  `a tight shared volume, with a WAL folder and encrypted incremental backups${isRoot() ? '' : ' (needs root)'}`,
  () => {
    let unmount: () => Promise<void>;
    afterAll(async () => {
      await cluster?.cli('down');
      await unmount?.();
      await cluster?.destroy();
    });

    test('has room for a delta restore only', async () => {
      await openCluster();
      const { firstPort, folder, volume } = cluster;
      mkdirSync(volume, { recursive: true });
      await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=2g,mode=755', 'tmpfs', volume]);
      unmount = cleanUpWith(async () => void (await mustRun('umount', ['-l', volume])));
      const [key, wal] = [join(folder, 'backup.key'), join(folder, 'wal')];
      await cluster.must('backup', 'keygen', key);
      const backup = `{ to: ${join(folder, 'backups')}, compression: zstd, key_file: ${key}, full: never }`;
      const settings = { ...SETTINGS, summarize_wal: 'on', autovacuum: 'off' };
      await cluster.up(
        sharedManifest({ version: 18, firstPort, volume, replicas: 1, hosts: 1, settings }).replace(
          '    members:',
          `    backup: ${backup}\n    wal: ${wal}\n$&`,
        ),
      );
      await createStill(100_000);
      await note('a');
      await backUp();
      await note('b');
      expect(await cluster.must('backup', '--incremental')).toMatchObject({
        backup: { kind: 'incremental' },
      });
      const time = await note('c');
      await note('d');
      const dir = join(volume, 'test', 'main', 'n1');
      const before = await identityOf('still', dir);
      const used = Number.parseInt((await mustRun('du', ['-sm', volume])).stdout, 10);
      const leave = (mb: number) => mustRun('mount', ['-o', `remount,size=${used + mb}m`, volume]);
      const refusal = async (...args: string[]): Promise<string> =>
        (await cluster.cli('restore', '--yes', ...args)).stderr;
      await leave(250);
      expect(await refusal(...DELTA)).toContain('the restore does not fit');
      await leave(450);
      expect(await refusal('--in-place')).toContain('the restore does not fit');
      await restore(...DELTA, '--at', time);
      await expectWhole('a b c');
      expect(await identityOf('still', dir)).toBe(before);
      expect(await ask('select count(*) from still')).toBe('100000');
      await expect.poll(() => readdirSync(wal)).toHaveLength(2);
    });
  },
);

describe.skipIf(!isRoot())(
  `a tight disk for the data, and another for the WAL${isRoot() ? '' : ' (needs root)'}`,
  () => {
    let disk: string;
    let unmount: () => Promise<void>;

    /** Makes a backup, runs `statements`, and leaves 500 MB free. */
    async function write(statements: string[]): Promise<void> {
      await mustRun('mount', ['-o', 'remount,size=2g', disk]);
      await backUp();
      for (const statement of statements) await ask(statement);
      await note('x');
      const used = Number.parseInt((await mustRun('du', ['-sm', disk])).stdout, 10);
      await mustRun('mount', ['-o', `remount,size=${used + 500}m`, disk]);
    }
    const segments = (count: number, ...after: string[]): string[] =>
      Array.from({ length: count }, () => [
        "select pg_logical_emit_message(true, 'x', ''), pg_switch_wal()",
        ...after,
      ]).flat();

    async function expectRefusal(words: RegExp): Promise<void> {
      const { pid } = await cluster.primary();
      const { stderr } = await cluster.cli('restore', '--yes', ...DELTA);
      expect(stderr).toContain('the restore does not fit');
      expect(stderr).toMatch(words);
      expect(await cluster.primary()).toMatchObject({ pid });
    }

    beforeAll(async () => {
      await openCluster();
      const { firstPort, folder } = cluster;
      disk = join(folder, 'disk');
      mkdirSync(disk);
      await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=2g,mode=755', 'tmpfs', disk]);
      unmount = cleanUpWith(async () => void (await mustRun('umount', ['-l', disk])));
      // Each of these settings would make a replay keep all of its WAL.
      await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    wal: ${folder}/wal
    backup: { to: ${folder}/backups, compression: zstd, full: never }
    settings: { max_wal_size: 8GB, wal_keep_size: 8GB, summarize_wal: on }
    members: { n1: { role: primary, port: ${firstPort + 20}, path: ${disk}/n1 } }
`);
    });
    afterAll(async () => {
      await cluster?.cli('down');
      await unmount?.();
      await cluster?.destroy();
    });

    test('refuses WAL that has no checkpoint at which the replay could remove it', async () => {
      await write(segments(20));
      await expectRefusal(/ 3\d\d MB of WAL/);
    });

    test('refuses data that grow too much on the way to the target', async () => {
      const names = Array.from({ length: 40 }, (_, at) => `copy${at}`);
      await write([
        ...names.map((name) => `create database ${name} strategy file_copy`),
        ...names.map((name) => `drop database ${name}`),
      ]);
      await expectRefusal(/ [23]\d\d MB that the replay adds/);
    });

    test('replays more WAL than the disk has room for', async () => {
      await write(segments(40, 'checkpoint'));
      await restore(...DELTA);
      await expectWhole('x x x');
    });

    test.for([
      ['before the files are written', 0],
      ['during the replay', 60],
    ] as const)('goes on when room is made, if the disk fills %s', async ([, free]) => {
      await write(segments(8));
      const before = (await notes())!;
      const dir = join(memberDir(cluster.home, 'test', 'h1', 'main', 'n1'), 'restoring');
      const refusal = (): PgorbitError => new PgorbitError('locked', 'a job is running');
      const lock = await lockFolder(dir, { file: 'job.json', details: {}, mode: 0o700, refusal });
      const running = cluster.start(['restore', ...DELTA, '--yes']);
      await expect.poll(async () => (await readMarker(join(disk, 'n1')))?.incarnation).toBe(0);
      // The restore deletes the files that it rewrites, and would find their room.
      if (free === 0) rmSync(join(disk, 'n1/data/base/1'), { recursive: true });
      const { blocks, bavail, bsize } = statfsSync(disk);
      const size = (blocks - bavail) * bsize + free * 2 ** 20;
      await mustRun('mount', ['-o', `remount,size=${size}`, disk]);
      await lock.release();
      const { stderr } = await running.ended;
      expect(stderr).toMatch(/is full\nhint: free some space there, and the restore goes on/);
      expect(stderr.match(/overwrite the data of n1/g)!.length).toBeLessThan(6);
      await mustRun('mount', ['-o', 'remount,size=2g', disk]);
      await expectWhole(before);
    });
  },
);
