/** WAL on a disk of its own: moves, copies, and disks that are absent, empty or have gone back in time. */
import { mkdir, readdir, readlink, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { memberDir } from '../src/system/home.ts';
import { readPlace, writeCounter, writePlace } from '../src/volume/wal-disk/marks.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { queryAt } from './support/old-servers.ts';
import { mustRun, runProgram } from './support/program.ts';
import { upInVain } from './support/up-in-vain.ts';
import { makeTestVolume, type TestVolume, whyNoImages } from './support/volume.ts';
import { Writer } from './support/writer.ts';
import { amcheck, NEW_BIN, OLD_BIN, SAMPLE, UPGRADE } from './support/major-upgrade.ts';
import { longTest } from '../src/system/testing/long-tests.ts';

const whyNot = await whyNoImages();
const NOTE = whyNot === null ? '' : ` (skipped: ${whyNot})`;
const NAMES = ['n1', 'n2', 'n3'];

let cluster: TestCluster;
let writer: Writer;
let dirOf: (member: string) => string;

const up = (group: string, top = '') =>
  cluster.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
${top}
groups:
  main: { ${group}, members: { ${NAMES.map((name, at) => `${name}: { role: ${at ? 'replica' : 'primary'}, port: ${cluster.firstPort + 20 + at} }`).join(', ')} } }
`);
const walOf = async (member: string) => dirname(await readlink(join(dirOf(member), 'data/pg_wal')));
const counterOf = async (member: string) => (await readPlace(dirOf(member)))!.counter;
const copy = (from: string, to: string) =>
  mustRun('sh', ['-c', 'until rm -rf "$1" && cp -a "$0" "$1"; do :; done', from, to]);

async function startWriter(): Promise<void> {
  const targets = await targetsIn(cluster);
  writer = await Writer.start({ targets: () => targets, pauseMs: 50 });
}

/** All commits are there, and the disk has one folder for each member and no other. */
async function expectSound(root: string, others = 0): Promise<void> {
  await cluster.waitHealthy();
  const { count } = writer.acknowledgements;
  await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(count);
  expect((await writer.verify()).missing).toEqual([]);
  for (const name of NAMES) expect(await walOf(name)).toContain(`${root}/test-main-${name}-`);
  await expect.poll(() => readdir(root)).toHaveLength(NAMES.length + others);
}

/** Saves a folder of the primary, and waits until that is outdated. */
async function outdated(folder: string, member: string): Promise<string> {
  const saved = join(cluster.folder, 'saved');
  await copy(folder, saved);
  const counter = await counterOf(member);
  await expect.poll(() => counterOf(member)).toBeGreaterThan(counter + 2);
  return saved;
}

/** Begins a segment after the last checkpoint, and waits until the agent has seen it in use. */
async function newestSegment(primary: string): Promise<string> {
  const wal = await walOf(primary);
  await askMember(cluster, 'select pg_switch_wal()');
  await outdated(join(wal, 'wal.json'), primary);
  const name = await askMember(cluster, 'select pg_walfile_name(pg_current_wal_lsn())');
  return join(wal, 'pg_wal', name!);
}

describe.skipIf(whyNot !== null)(`on a shared volume${NOTE}`, () => {
  let volume: TestVolume;
  let root: string;
  const apply = (more: string) =>
    up(
      `volume: main, archive: ${cluster.folder}/backups${more}`,
      `volumes: { main: ${volume.path} }`,
    );
  afterAll(async () => {
    await writer.stop();
    await cluster.destroy();
    await volume.destroy();
  });

  test('a running group moves its WAL', async () => {
    volume = await makeTestVolume({ fs: 'btrfs', size: 3 * 1024 ** 3 });
    cluster = await TestCluster.open({ volumes: [volume.path] });
    root = join(cluster.folder, 'wal');
    dirOf = (member) => join(volume.path, 'test/main', member);
    await apply('');
    await startWriter();
    await apply(`, wal: ${root}`);
    await expectSound(root);
    expect(await askMember(cluster, 'show wal_recycle')).toBe('on');
  });

  test('reclones, a branch and a failover get WAL of their own', async () => {
    const before = await walOf('n2');
    await cluster.must('volume', 'reclaim', '--reclone');
    expect(await walOf('n2')).not.toBe(before);
    await askMember(cluster, 'create table last as select 1');
    await cluster.must('branch', 'create', 'side');
    const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', 'side');
    expect(await queryAt(targetsOf(uri)[0]!, 'table last')).toHaveLength(1);
    await expect(walOf('side.branch')).rejects.toThrow('EINVAL');
    await cluster.must('branch', 'rm', 'side');
    await cluster.kill('n1');
    await expect.poll(async () => (await cluster.group()).term).toBeGreaterThan(1);
    await expectSound(root);
  });

  test("nobody is promoted while the primary's WAL has gone back in time", async () => {
    const { name, pid } = await cluster.primary();
    const [wal, right] = [await walOf(name), join(cluster.folder, 'right')];
    const saved = await outdated(wal, name);
    await cluster.killAgent('h1');
    process.kill(pid!, 'SIGQUIT');
    await expect.poll(() => readdir('/proc')).not.toContain(String(pid));
    await copy(wal, right);
    await copy(saved, wal);
    const { count } = writer.acknowledgements;
    await upInVain(cluster, () =>
      expect.poll(() => cluster.story()).toContain('its disk has gone back in time'),
    );
    expect(await cluster.group()).toMatchObject({ state: 'down' });
    expect(writer.acknowledgements.count).toBe(count);
    await cluster.killAgent('h1');
    await copy(right, wal);
    await cluster.must('up');
    await expectSound(root);
  });

  test("nobody is promoted while the primary's last segment is missing", async () => {
    const { name, pid } = await cluster.primary();
    const senders = await askMember(
      cluster,
      "select string_agg(pid::text, ' ') from pg_stat_replication",
    );
    for (const sender of senders!.split(' ')) process.kill(Number(sender), 'SIGSTOP');
    const [segment, right] = [await newestSegment(name), join(cluster.folder, 'segment')];
    await cluster.killAgentAndWatchdogs('h1');
    process.kill(pid!, 'SIGQUIT');
    await expect.poll(() => readdir('/proc')).not.toContain(String(pid));
    await rename(segment, right);
    await upInVain(cluster, () => expect.poll(() => cluster.story()).toContain('lacks a segment'));
    expect(await cluster.group()).toMatchObject({ state: 'down' });
    await rename(right, segment);
    await expectSound(root);
  });

  test('a restore in place keeps the former WAL until it is undone and discarded', async () => {
    await cluster.must('backup');
    await askMember(cluster, 'create table later ()');
    await writer.stop();
    await cluster.must('restore', '--in-place', '--at', 'end', '--yes');
    expect(await askMember(cluster, "select to_regclass('later')")).toBeNull();
    await cluster.must('restore', '--undo', '--yes');
    expect(await askMember(cluster, "select to_regclass('later')")).toBe('later');
    await cluster.must('restore', '--discard', '--yes');
    await cluster.waitHealthy();
    await expect.poll(() => readdir(root)).toHaveLength(NAMES.length);
  });

  test('without the key, the WAL moves back', async () => {
    await apply('');
    expect((await writer.verify()).missing).toEqual([]);
    expect(await readdir(root, { recursive: true })).toEqual([]);
  });
});

describe.skipIf(whyNot !== null)(`in a quorum group${NOTE}`, () => {
  let root: string;
  afterAll(async () => {
    await writer.stop();
    await cluster.destroy();
  });

  test('a new group has its WAL there from the start', async () => {
    cluster = await TestCluster.open();
    root = join(cluster.folder, 'wal');
    dirOf = (member) => join(cluster.home, 'test/h1/members/main', member, 'storage');
    for (const one of [root, `${root}-disk`]) await mkdir(one);
    await mustRun('mount', ['--bind', `${root}-disk`, root]);
    await up(`storage: local, commit: quorum, wal: ${root}`);
    await startWriter();
    await expectSound(root);
  });

  test.each(['older WAL', 'older data', "another member's WAL", 'no WAL', 'a lost segment'])(
    'a primary with %s neither starts nor votes, and is copied again',
    async (fault) => {
      const { name, pid } = await cluster.primary();
      const wal = await walOf(name);
      const lost = fault === 'older data' ? dirOf(name) : wal;
      const saved = await outdated(
        fault.startsWith('older') ? lost : await walOf(NAMES.find((one) => one !== name)!),
        name,
      );
      const deleted =
        fault === 'a lost segment' ? await newestSegment(name) : fault === 'no WAL' && wal;
      await cluster.killAgentAndWatchdogs('h1');
      process.kill(pid!, 'SIGQUIT');
      await expect.poll(() => readdir('/proc')).not.toContain(String(pid));
      await (deleted ? rm(deleted, { recursive: true }) : copy(saved, lost));
      await cluster.must('up');
      expect((await cluster.primary()).name).not.toBe(name);
      expect(await walOf(name)).not.toBe(wal);
      // A folder without the right mark is not deleted.
      await expectSound(root, Number(fault.startsWith('another')));
      await rm(wal, { recursive: true, force: true });
    },
  );

  test('a member that cannot use the new place runs on, and a full disk is named', async () => {
    const small = join(cluster.folder, 'small');
    await mkdir(small);
    await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=8m,mode=755', 'none', small]);
    const { name } = (await cluster.group()).members.find(({ role }) => role === 'replica')!;
    const problems = async () =>
      (await cluster.member(name)).problems.map(({ message }) => message).join();
    const file = join(cluster.folder, 'small.yaml');
    const { document } = await cluster.call('GET /v1/cluster', {});
    await writeFile(file, document!.manifest.replace(`${name}: {`, `${name}: { wal: ${small},`));
    expect((await cluster.cli('up', file, '--timeout', '60s')).stderr).toContain(
      'the remaining members were not restarted',
    );
    await expect.poll(problems).toContain('its WAL could not be moved');
    await expect.poll(() => cluster.member(name)).toMatchObject({ state: 'streaming' });
    expect(await readdir(small)).toEqual([]);
    await mustRun('mount', ['-o', 'remount,size=400m', small]);
    await cluster.must('restart', name);
    await expect.poll(async () => readdir(await walOf(name))).toContain('pgorbit.reserve');
    await runProgram('dd', ['if=/dev/zero', `of=${small}/filler`, 'bs=1M', 'count=400']);
    await expect.poll(problems).toContain('the disk of its WAL is full');
    await rm(`${small}/filler`);
    await up(`storage: local, commit: quorum, wal: ${root}`);
    await expectSound(root);
  });

  test('a disk that is unmounted under running servers is named', async () => {
    await mustRun('umount', ['--lazy', root]);
    await expect
      .poll(async () => (await cluster.cli('status')).stdout)
      .toContain('attach the right disk at once');
    await mustRun('mount', ['--bind', `${root}-disk`, root]);
    await expectSound(root);
  });

  test('a disk that is not mounted is waited for, and `destroy` empties it', async () => {
    const before = await Promise.all(NAMES.map(walOf));
    await cluster.must('down');
    await mustRun('umount', [root]);
    await upInVain(cluster, () =>
      expect.poll(async () => (await cluster.cli('status')).stdout).toContain('is not mounted'),
    );
    expect(await readdir(root)).toEqual([]);
    await mustRun('mount', ['--bind', `${root}-disk`, root]);
    await expectSound(root);
    expect(await Promise.all(NAMES.map(walOf))).toEqual(before);
    await writer.stop();
    await cluster.must('destroy', '--yes');
    expect(await readdir(root)).toEqual([]);
    await mustRun('umount', [root]);
  });
});

const noUpgrade =
  whyNot ?? (OLD_BIN && NEW_BIN ? null : 'needs full builds of PostgreSQL 15 and 18');

describe.skipIf(noUpgrade !== null)(
  `a major upgrade${noUpgrade === null ? '' : ` (skipped: ${noUpgrade})`}`,
  () => {
    for (const fs of ['btrfs', 'xfs', 'local'] as const)
      longTest(`and its rollback keep the WAL on its disk: ${fs}`, async () => {
        const volume = fs === 'local' ? null : await makeTestVolume({ fs, size: 3 * 1024 ** 3 });
        cluster = await TestCluster.open({ volumes: volume ? [volume.path] : [] });
        onTestFinished(() => cluster.destroy().then(() => volume?.destroy()));
        const root = join(cluster.folder, 'wal');
        await up(
          `${volume ? 'volume: main' : 'storage: local'}, wal: ${root}`,
          `engine: { bin: ${OLD_BIN} }\n${volume ? `volumes: { main: ${volume.path} }` : ''}`,
        );
        await askMember(cluster, SAMPLE);
        for (const command of [UPGRADE, ['upgrade', '--rollback']]) {
          await cluster.must(...command, '--yes');
          await cluster.waitHealthy();
          for (const name of NAMES)
            expect(await askMember(cluster, 'select count(*) from shop.orders', name)).toBe('2572');
          await amcheck(([program, ...args]) => runProgram(program!, args), await cluster.uri());
        }
        await cluster.must('upgrade', '--discard', '--yes');
        await expect.poll(() => readdir(root)).toHaveLength(NAMES.length);
      });
  },
);

test.skipIf(whyNot !== null)(
  `the limits of WAL follow its disk, and wait for a slot that holds more${NOTE}`,
  async () => {
    cluster = await TestCluster.open();
    const root = join(cluster.folder, 'wal');
    await mkdir(root);
    await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=4608m,mode=755', 'none', root]);
    onTestFinished(() => cluster.destroy());
    const limitsOf = (member: string) =>
      askMember(
        cluster,
        "select current_setting('max_wal_size') || ' ' || current_setting('max_slot_wal_keep_size')",
        member,
      );
    const codes = async () => (await cluster.member('n1')).problems.map(({ code }) => code);
    await up(
      `storage: local, wal: ${root}, settings: { shared_buffers: 16MB, max_slot_wal_keep_size: 4GB }`,
    );
    await expect.poll(() => limitsOf('n1')).toBe('128MB 4GB');
    await askMember(cluster, "select pg_create_physical_replication_slot('late', true)");
    for (let i = 0; i < 22; i++)
      await askMember(cluster, "select pg_logical_emit_message(true, 'x', ''), pg_switch_wal()");

    const { stdout } = await cluster.cli('set', 'max_slot_wal_keep_size=', '--dry-run');
    expect(stdout).toMatch(
      /^max_slot_wal_keep_size +307MB .* 20% of 4608MB of disk \/ 3 members$/m,
    );
    await cluster.must('set', 'max_slot_wal_keep_size=');
    for (const name of ['n2', 'n3']) await expect.poll(() => limitsOf(name)).toBe('128MB 307MB');
    await expect.poll(codes).toContain('wal-limit-too-high');
    await cluster.must('down');
    await cluster.must('up');
    await askMember(cluster, 'checkpoint', 'n1');
    expect(await limitsOf('n1')).toBe('128MB 4GB');
    const slot = "select wal_status from pg_replication_slots where slot_name = 'late'";
    expect(await askMember(cluster, slot, 'n1')).toBe('extended');

    await askMember(cluster, "select pg_drop_replication_slot('late')", 'n1');
    await expect.poll(() => limitsOf('n1')).toBe('128MB 307MB');
    await expect.poll(codes).not.toContain('wal-limit-too-high');
  },
);

describe.skipIf(whyNot !== null)(`a disk that fails during a move${NOTE}`, () => {
  longTest('loses the leftover folder when it is back', async () => {
    cluster = await TestCluster.open();
    const root = join(cluster.folder, 'wal');
    await mkdir(root);
    await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=1g,mode=755', 'none', root]);
    onTestFinished(() => cluster.destroy());
    await up(`storage: local, wal: ${root}`);
    await cluster.must('stop', 'n3');
    const left = (await readdir(root)).find((name) => name.startsWith('test-main-n3-'))!;
    const dir = join(memberDir(cluster.home, 'test', 'h1', 'main', 'n3'), 'storage');
    const place = (await readPlace(dir))!;
    const next = { ...place.folder!, path: join(root, 'test-main-n3-interrupted') };
    await mustRun('cp', ['-a', join(root, left), next.path]);
    await writeCounter(next, 0);
    await mustRun('mount', ['--bind', '-o', 'ro', next.path, next.path]);
    await writePlace(dir, { ...place, next });
    await cluster.must('start', 'n3');
    expect(await readPlace(dir)).toMatchObject({ folder: place.folder, former: [next] });
    await mustRun('umount', [next.path]);
    await expect.poll(() => readdir(root)).toHaveLength(NAMES.length);
    await expect.poll(() => readPlace(dir)).not.toHaveProperty('former');
    expect(await readdir(root)).toContain(left);
  });
});
