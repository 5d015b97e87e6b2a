/**
 * Each kind of restore and the undo on small disks, with and without `wal`. Each begins with too
 * little room, and gets at most what its refusals ask for, so it runs with the least room that it
 * accepts. SEED chooses the data and the sizes, and ROUNDS says how many clusters of each layout run.
 */
import { existsSync, mkdirSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { MistakeList } from '../src/model/mistake.ts';
import { listMounts } from '../src/system/mounts.ts';
import { isRoot } from '../src/system/paths/trust.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { cleanUpWith } from './support/cleanup.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { ask, backUp, cluster, note, openCluster } from './support/in-place.ts';
import { shardedManifest } from './support/manifest.ts';
import { mustRun, runProgram } from './support/program.ts';

const ROUNDS = Number(process.env['ROUNDS'] ?? 1);
const MB = 2 ** 20;
const PLENTY = 3000;
/** A running cluster writes a little by itself, and may begin a WAL segment. */
const SLACK = 2;
const MOST_ATTEMPTS = 8;
const DIGEST = "select count(*) || ' ' || sum(hashtext(n || filler)) from big";

type Random = ReturnType<typeof seeded>;

class SmallDisk {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  static async at(path: string, owner: TestCluster): Promise<SmallDisk> {
    mkdirSync(path, { recursive: true });
    await mustRun('mount', ['-t', 'tmpfs', '-o', `size=${PLENTY}m,mode=755`, 'tmpfs', path]);
    const { device } = (await listMounts()).findLast(({ mountPoint }) => mountPoint === path)!;
    // `destroy` comes too late to find the bind mounts of a cluster whose home is on this disk.
    const unmount = cleanUpWith(async () => {
      for (const mount of (await listMounts()).toReversed())
        if (mount.device === device) await mustRun('umount', ['-l', mount.mountPoint]);
    });
    onTestFinished(async () => {
      await owner.cli('down');
      await unmount();
    });
    return new SmallDisk(path);
  }

  /** Resizes the disk, so that this many MB are free. */
  async leave(free: number): Promise<void> {
    const { blocks, bavail, bsize } = statfsSync(this.path);
    const size = Math.ceil(((blocks - bavail) * bsize) / MB) + free;
    await mustRun('mount', ['-o', `remount,size=${size}m`, this.path]);
  }
}

async function valueAt(uri: string, sql: string): Promise<string> {
  const client = await connectTo(targetsOf(uri)[0]!);
  const { rows } = await client.query({ text: sql, rowMode: 'array' }).finally(() => drop(client));
  return String((rows[0] as unknown[])[0]);
}

interface Scene {
  runner: TestCluster;
  disks: SmallDisk[];
  random: Random;
  /** Fails unless the servers are the same as before, and commit. */
  expectServing: () => Promise<void>;
}

/** Repeats the command until it finishes. At least one refusal has to come first. */
async function withLeastRoom(scene: Scene, ...args: string[]): Promise<void> {
  const { runner, disks, random } = scene;
  const free = disks.map(() => 50 + random(20));
  const story: string[] = [];
  for (let attempt = 0; ; attempt++) {
    for (const [at, disk] of disks.entries()) await disk.leave(free[at]!);
    const { code, json, stderr } = await runner.cli(...args, '--json');
    const { error } = (json ?? {}) as { error?: { code: string; message: string; hint: string } };
    story.push(
      `with ${free.join(' and ')} MB: ${error ? `${error.message}; ${error.hint}` : code}`,
    );
    const told = `${args.join(' ')}\n${story.join('\n')}\n${stderr}`;
    if (code === 0) {
      expect(attempt, told).toBeGreaterThan(0);
      break;
    }
    // Work that was given up on the way has had a wrong account.
    expect(error, told).toMatchObject({ message: expect.stringContaining('does not fit') });
    expect(attempt, told).toBeLessThan(MOST_ATTEMPTS);
    await scene.expectServing();
    const missing = Number(/free (\d+) MB there/.exec(told.split('\nwith ').at(-1)!)![1]);
    const isOfWal = /WAL disk|\/wal-disk/.test(error!.message);
    free[isOfWal ? 1 : 0]! += attempt === 0 && random(3) === 0 ? random(missing) : missing + SLACK;
  }
}

const rows = (count: number): string =>
  `select n, repeat(md5(n::text), 28) filler from generate_series(1, ${count}) n`;

/** WAL with and without growth, and checkpoints at which a replay can remove it. */
async function live(random: Random): Promise<void> {
  const steps = [
    () => `insert into big ${rows(10_000 + random(20_000))}`,
    () => `update big set n = -n where n % ${3 + random(5)} = 0`,
    () => `create table passing as ${rows(20_000 + random(60_000))}; commit; drop table passing`,
    () => "select pg_logical_emit_message(true, 'x', ''), pg_switch_wal()",
    () => 'checkpoint',
  ];
  for (let left = 8 + random(8); left > 0; left--) await ask(steps[random(steps.length)]!());
}

const cases = Array.from({ length: ROUNDS }, (_, round) => round).flatMap((round) =>
  [false, true].map((hasWal) => ({
    hasWal,
    seed: SEED * 1000 + 2 * round + Number(hasWal),
  })),
);

describe.skipIf(!isRoot())(
  `small disks, with the seed ${SEED}${isRoot() ? '' : ' (needs root)'}`,
  () => {
    test.for(cases)('seed $seed, wal: $hasWal', async ({ hasWal, seed }) => {
      const random = seeded(seed);
      await openCluster();
      onTestFinished(() => cluster.destroy());
      const { firstPort, folder, home } = cluster;
      cluster.environment['PGORBIT_CLUSTER'] = 'test';
      const walRoot = join(folder, 'wal-disk');
      const disks = [await SmallDisk.at(home, cluster)];
      if (hasWal) disks.push(await SmallDisk.at(walRoot, cluster));
      const hasReplica = random(2) === 0;
      await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local${hasWal ? `\n    wal: ${walRoot}` : ''}
    backup: { to: ${folder}/backups, full: never${random(2) === 0 ? ', compression: zstd' : ''} }
    settings: { shared_buffers: 16MB, autovacuum: off, summarize_wal: on }
    members:
      n1: { role: primary, port: ${firstPort + 20} }
      ${hasReplica ? `n2: { role: replica, port: ${firstPort + 21} }` : ''}
`);
      await ask(`create table big as ${rows(30_000 + random(40_000))}`);
      await backUp();
      if (random(2) === 0) {
        await ask('update big set n = n + 1 where n % 50 = 0');
        await cluster.must('backup', '--incremental');
      }
      await live(random);
      const then = (await ask(DIGEST))!;
      const at = ['--at', await note('target')];
      await ask(`insert into big ${rows(100)}`);
      await note('later');
      const now = await ask(DIGEST);

      const run = async (...args: string[]): Promise<void> => {
        const pids = await cluster.pids();
        const expectServing = async (): Promise<void> => {
          await ask("insert into notes (note) values ('served')");
          expect(await cluster.pids()).toEqual(pids);
        };
        await withLeastRoom({ runner: cluster, disks, random, expectServing }, ...args);
        const { members } = (await cluster.waitHealthy()).groups[0]!;
        expect(members.flatMap(({ crash }) => crash ?? [])).toEqual([]);
        expect(members.flatMap(({ problems }) => problems.map(({ code }) => code))).not.toContain(
          'wal-not-moved',
        );
        for (const disk of disks) await disk.leave(PLENTY);
      };
      const expectData = async (digest: string | null): Promise<void> => {
        for (const name of hasReplica ? ['n1', 'n2'] : ['n1'])
          await expect.poll(() => ask(DIGEST, name)).toBe(digest);
      };

      await run('backup', 'verify', '--restore');
      await run('branch', 'create', 'try', ...at);
      const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', 'try');
      expect(await valueAt(uri, DIGEST)).toBe(then);
      await cluster.must('branch', 'rm', 'try');

      await run('restore', '--as', 'copy', ...at);
      expect(await valueAt(await cluster.uri('--cluster', 'copy'), DIGEST)).toBe(then);
      await cluster.must('destroy', '--cluster', 'copy', '--yes');

      await run('restore', '--in-place', '--yes', ...at);
      await expectData(then);

      // The former data and their WAL are still aside.
      await ask('drop table big');
      await note('dropped');
      const [mistake] = (await cluster.must<MistakeList>('undo', 'ls')).mistakes;
      await run('undo', mistake!.id, '--yes');
      await expectData(then);

      await run('restore', '--undo', '--yes');
      await expectData(now);

      await run('restore', '--in-place', '--delta', '--yes', ...at);
      await expectData(then);
    });

    test("a replay that outgrows its estimate is refused for the replica's disk", async () => {
      await openCluster();
      onTestFinished(() => cluster.destroy());
      const { firstPort, folder } = cluster;
      const disk = await SmallDisk.at(join(folder, 'replica-disk'), cluster);
      await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${folder}/backups, full: never }
    settings: { shared_buffers: 16MB }
    members:
      n1: { role: primary, port: ${firstPort + 20} }
      n2: { role: replica, port: ${firstPort + 21}, path: ${disk.path}/n2 }
`);
      await ask('create database model');
      await cluster.must('sql', '--db', 'model', '-c', `create table big as ${rows(50_000)}`);
      await backUp();
      // Each copy takes 60 MB, and next to no WAL.
      const copies = Array.from({ length: 14 }, (_, i) => `copy_${i}`);
      for (const name of copies)
        await ask(`create database ${name} template model strategy file_copy`);
      const at = await note('target');
      for (const name of copies) await ask(`drop database ${name}`);
      await note('later');
      const pids = await cluster.pids();
      const free = async (): Promise<number> =>
        (await cluster.group()).members.find(({ name }) => name === 'n2')!.diskFreeBytes!;
      await expect
        .poll(() => ask("select count(*) from notes where note = 'later'", 'n2'))
        .toBe('1');
      await disk.leave(750);
      await expect.poll(free, { timeout: 30_000 }).toBeLessThan(800 * MB);
      const { stderr } = await cluster.cli('restore', '--in-place', '--yes', '--at', at);
      expect(stderr).toMatch(/the new copy does not fit: it needs \d+ MB on the disk of n2/);
      await ask("insert into notes (note) values ('served')");
      expect(await cluster.pids()).toEqual(pids);
    });

    test('declared databases get the least room, and a disk without inodes is cleared', async () => {
      await openCluster();
      onTestFinished(() => cluster.destroy());
      const { firstPort, folder, home } = cluster;
      const disk = await SmallDisk.at(home, cluster);
      const manifest = (databases: string[]): string => `cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    settings: { shared_buffers: 16MB }
    databases: { ${databases.map((name) => `${name}: {}`).join(', ')} }
    members:
      n1: { role: primary, port: ${firstPort + 20} }
      n2: { role: replica, port: ${firstPort + 21} }
`;
      await cluster.up(manifest(['t0']));
      const file = join(folder, 'tenants.yaml');
      writeFileSync(file, manifest(Array.from({ length: 21 }, (_, i) => `t${i}`)));
      const count =
        "select count(*) from pg_database where datname like 't_%' and not datistemplate";
      const leave = async (free: number): Promise<void> => {
        await disk.leave(free);
        const reported = async (): Promise<number[]> =>
          (await cluster.group()).members.map((one) => Math.abs(one.diskFreeBytes! / MB - free));
        await expect
          .poll(async () => Math.max(...(await reported())), { timeout: 60_000 })
          .toBeLessThan(100);
      };
      await leave(300);
      const { stderr } = await cluster.cli('up', file);
      const needed = /creation of the databases does not fit: it needs (\d+) MB/.exec(stderr);
      expect(needed, stderr).not.toBe(null);
      expect(await ask(count)).toBe('1');
      await leave(Number(needed![1]) + 100);
      await cluster.must('up', file);
      expect(await ask(count)).toBe('21');
      await cluster.waitHealthy();

      const { files, ffree } = statfsSync(home);
      await mustRun('mount', ['-o', `remount,nr_inodes=${files - ffree + 200}`, home]);
      mkdirSync(join(home, '.filler'));
      await runProgram('sh', ['-c', 'seq 1000 | xargs touch'], { cwd: join(home, '.filler') });
      expect(statfsSync(home).ffree).toBeLessThan(5);
      await cluster.must('destroy', '--yes');
      expect(existsSync(join(home, 'test'))).toBe(false);
    });

    test('the parts of a sharded cluster add up', async () => {
      const random = seeded(SEED);
      const [source, runner] = [await TestCluster.open(), await TestCluster.open()];
      onTestFinished(async () => void (await Promise.all([source.destroy(), runner.destroy()])));
      await source.up(shardedManifest({ version: 18, firstPort: source.firstPort }));
      const count = 1000 + random(1000);
      const client = await connectTo(targetsOf(await source.uri())[0]!);
      await client.query('create table big (n int primary key) distribute by hash(n)');
      await client.query(`insert into big select generate_series(1, ${count})`);
      drop(client);
      const repository = join(source.folder, 'backups');
      await source.must('backup', '--to', repository);
      const expectServing = async (): Promise<void> =>
        expect(await valueAt(await source.uri(), 'select count(*) from big')).toBe(String(count));
      const disks = [await SmallDisk.at(runner.home, runner)];
      const scene = { runner, disks, random, expectServing };
      await withLeastRoom(scene, 'restore', '--from', repository, '--as', 'test');
      expect(await valueAt(await runner.uri(), 'select count(*) from big')).toBe(String(count));
    });
  },
);
