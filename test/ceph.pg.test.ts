/** Faults of a real Ceph and of its clients, and the commands that test/tours/ceph.pg.test.ts leaves out. */
import { chmod, chown, mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { postgresOsUser } from '../src/system/os-user.ts';
import { openImage } from '../src/volume/ceph/image.ts';
import { whyNoCeph } from './ceph/ceph.ts';
import { askMember, targetsIn } from './support/ask.ts';
import {
  blocklistOf,
  cephManifest,
  clientOf,
  snapshotsOf,
  startCeph,
  type OnCeph,
} from './support/ceph.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { signal } from './support/host.ts';
import { loseAll } from './support/lose-all.ts';
import { OLD_BIN, UPGRADE } from './support/major-upgrade.ts';
import { queryAt } from './support/old-servers.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { mustRun, runProgram } from './support/program.ts';
import { upInVain } from './support/up-in-vain.ts';
import { healthy, WAIT } from './tours/tour.ts';

const whyNot = await whyNoCeph();
const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;
const STALL = 'stall_timeout: 4s';

let starting: ReturnType<typeof startCeph> | undefined;
let clusters = 0;
afterAll(async () => (await starting)?.end());

async function up(
  options: (cluster: TestCluster) => OnCeph = () => ({}),
  edit = (text: string) => text,
) {
  const ceph = await (starting ??= startCeph());
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const name = `c${++clusters}`;
  const manifest = edit(cephManifest(cluster, ceph, { name, more: [STALL], ...options(cluster) }));
  await cluster.up(manifest);
  const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
  await ask("create table notes as select 'first' note");
  const problems = async () =>
    (await cluster.group()).members.flatMap(({ problems: found = [] }) =>
      found.map(({ code }) => code),
    );
  return { ceph, cluster, manifest, image: `databases/${name}.main`, ask, problems };
}

async function fullAt(ratio: string): Promise<void> {
  for (const kind of ['nearfull', 'backfillfull', 'full'])
    await (await starting!).admin('ceph', 'osd', `set-${kind}-ratio`, ratio);
}

describe.skipIf(whyNot !== null)(`a group on Ceph${skipped}`, { timeout: 400_000 }, () => {
  test('gives its replicas a new snapshot when an administrator has removed theirs', async () => {
    const { ceph, cluster, image, ask } = await up(() => ({ more: [STALL, 'commit: quorum'] }));
    const [removed] = await snapshotsOf(ceph, cluster.name);
    await cluster.must('stop', 'n3');
    await ceph.admin('rbd', 'snap', 'purge', image);
    // Any role can hold the lock by which new replicas take turns.
    await ask("create role clerk login password 'secret'");
    const [primary] = await targetsIn(cluster);
    const clerk = await connectTo({ ...primary!, user: 'clerk', password: 'secret' });
    onTestFinished(() => drop(clerk));
    await clerk.query(`select pg_advisory_lock(${0x70_67_6f_72_62_69_74n})`);
    await cluster.must('start', 'n3');
    const users = async () =>
      (await cluster.call('GET /v1/status', {})).volumes[0]!.images![0]!.snapshots.map(
        ({ name }) => name,
      );
    await expect.poll(users, WAIT).not.toContain(removed);
    await healthy(cluster);
    expect([await ask('table notes', 'n2'), await ask('table notes', 'n3')]).toEqual([
      'first',
      'first',
    ]);
  });

  test('refuses a configuration that does not lead to its image, and frees a full pool', async () => {
    const { ceph, cluster, manifest, image } = await up();
    const file = join(cluster.folder, 'other.yaml');
    await writeFile(file, manifest.replace('user: pgorbit', 'user: nobody'));
    expect(await cluster.cli('up', file)).toMatchObject({
      stderr: expect.stringContaining('client.nobody'),
    });
    await healthy(cluster);
    onTestFinished(() => fullAt('0.95'));
    await fullAt('0.001');
    await expect
      .poll(async () => (await openImage(ceph.pool, '').osdMap()).isFull, WAIT)
      .toBe(true);
    expect(await cluster.must('destroy', '--yes')).toMatchObject({ kept: [] });
    expect(await ceph.admin('rbd', 'ls', 'databases')).not.toContain(image.split('/')[1]);
  });

  test('waits while Ceph is away or full, names that, and keeps its primary', async () => {
    const { ceph, cluster, ask, problems } = await up();
    const [{ pid }, { term }] = [await cluster.primary(), await cluster.group()];
    const faults = [
      // After SIGSTOP and SIGCONT, a single OSD may delay its requests for good.
      ['storage-silent', () => ceph.signal('SIGKILL', 'osd.0'), () => ceph.startDaemon('osd.0')],
      ['storage-full', () => fullAt('0.001'), () => fullAt('0.95')],
    ] as const;
    for (const [code, begin, end] of faults) {
      await begin();
      try {
        const writing = setInterval(
          () => void ask("update notes set note = 'waited'").catch(() => null),
          3_000,
        );
        await expect
          .poll(problems, WAIT)
          .toContain(code)
          .finally(() => clearInterval(writing));
        // This is longer than a failover would wait.
        await sleep(15_000);
      } finally {
        await end();
      }
      expect(await healthy(cluster)).toMatchObject({ term });
      expect((await cluster.primary()).pid).toBe(pid);
      expect(await ask('table notes')).toBe('waited');
    }
  });

  test('names a wrong key without showing it, and one that PostgreSQL can read', async () => {
    const { ceph, cluster, problems } = await up();
    const right = await readFile(ceph.keyring, 'utf8');
    const wrong = (await ceph.admin('ceph-authtool', '--gen-print-key')).trim();
    await writeFile(ceph.keyring, right.replace(/key = \S+/, `key = ${wrong}`));
    try {
      await expect.poll(problems, WAIT).toContain('fence-unavailable');
      const said = (await cluster.cli('doctor')).stdout + (await cluster.cli('status')).stdout;
      expect(said).toContain('Ceph accepts no key of client.pgorbit');
      expect(said + (await cluster.logs(1_000))).not.toContain(wrong);
    } finally {
      await writeFile(ceph.keyring, right);
    }
    await chmod(ceph.keyring, 0o644);
    const { stdout } = await cluster.cli('doctor');
    await chmod(ceph.keyring, 0o600);
    expect(stdout).toContain('which has a key of Ceph');
    expect(await healthy(cluster)).toMatchObject({ term: 1 });
  });

  test('replaces a primary whose client is frozen, which then writes nothing', async () => {
    const { ceph, cluster, ask } = await up(() => ({ more: [STALL, 'checkpoint: spread'] }));
    const { pid, address } = await clientOf(cluster, 'n1');
    signal([pid], 'SIGSTOP');
    const late = ask("update notes set note = 'late'", 'n1').then(
      () => 'acknowledged',
      () => 'failed',
    );
    await expect.poll(async () => (await cluster.group()).primary, WAIT).toMatch(/^n[23]$/);
    signal([pid], 'SIGCONT');
    expect(await late).toBe('failed');
    await healthy(cluster);
    expect(await blocklistOf(ceph)).toMatchObject({ [address]: 10 });
    expect(await ask('table notes', 'n1')).toBe('first');
    // Its snapshot is from before the successor's first checkpoint, and yet is replayed in full first.
    expect((await cluster.cli('logs', 'n1')).stdout).toContain('automatic recovery in progress');
  });

  test('keeps the overlay of a replica that was promoted by hand, until it is given up', async () => {
    const { cluster, ask } = await up();
    const [n2] = targetsOf(await cluster.uri('--member', 'n2'));
    await cluster.killAgent('h2', 'SIGSTOP');
    await queryAt(n2!, 'select pg_promote()');
    await queryAt(n2!, "update notes set note = 'only here'");
    await cluster.killAgent('h2', 'SIGCONT');
    await expect
      .poll(async () => (await cluster.cli('status')).stdout, WAIT)
      .toContain('pgorbit reinit n2 --accept-loss');
    await cluster.must('reinit', 'n2', '--accept-loss');
    await healthy(cluster);
    expect(await ask('table notes', 'n2')).toBe('first');
  });

  test('adds a replica while a checkpoint does not end', async () => {
    const { cluster, ask } = await up(() => ({ replicas: 0 }));
    const pid = Number(
      await ask("select pid from pg_stat_activity where backend_type = 'checkpointer'"),
    );
    signal([pid], 'SIGSTOP');
    await cluster.must('add', 'replica').finally(() => signal([pid], 'SIGCONT'));
    expect(await ask('table notes', 'n2')).toBe('first');
    expect(await healthy(cluster)).toMatchObject({ term: 1 });
  });

  test('replaces the overlay of a replica whose snapshot is retired, on an image that somebody has grown', async () => {
    const { ceph, cluster, image, ask } = await up(() => ({ replicas: 1 }));
    const [snapshot] = await snapshotsOf(ceph, cluster.name);
    await ceph.admin('rbd', 'resize', image, '--size', '3000000001B');
    await cluster.must('restart');
    const register = `pgorbit.${cluster.name}.main`;
    await ceph.admin('rados', '--pool', 'databases', 'rmomapkey', register, `snapshot ${snapshot}`);
    await expect.poll(() => cluster.story(), WAIT).toContain('its snapshot has been removed');
    await healthy(cluster);
    expect(await ask('table notes', 'n2')).toBe('first');
  });

  test('promotes nobody while the old client is blocklisted only for an hour', async () => {
    const { ceph, cluster, ask } = await up();
    const { address } = await clientOf(cluster, 'n1');
    await ceph.admin('ceph', 'osd', 'blocklist', 'add', address);
    const status = async () => (await cluster.cli('status')).stdout;
    await expect.poll(status, WAIT).toContain(`ceph osd blocklist rm ${address}`);
    await sleep(10_000);
    expect(await cluster.group(), 'no other candidate is tried').toMatchObject({ term: 2 });
    expect(await ask('table notes', 'n3').catch(() => ask('table notes', 'n2'))).toBe('first');
    await expect(ask("update notes set note = 'unfenced'")).rejects.toThrow(/./);
    await ceph.admin('ceph', 'osd', 'blocklist', 'rm', address);
    await healthy(cluster);
    expect(await blocklistOf(ceph)).toMatchObject({ [address]: 10 });
    expect(await ask('table notes')).toBe('first');
  });

  test('promotes nobody on an image that was rolled back, unless the loss is accepted', async () => {
    const { ceph, cluster, image, ask } = await up();
    await ceph.admin('rbd', 'snap', 'create', `${image}@mine`);
    await ask("update notes set note = 'later'");
    await expect.poll(() => ask('table notes', 'n2'), WAIT).toBe('later');
    await cluster.must('pause');
    const { pid } = await clientOf(cluster, 'n1');
    await cluster.killWithAgent('n1');
    signal([pid], 'SIGTERM');
    await ceph.admin('rbd', 'snap', 'rollback', `${image}@mine`);
    await cluster.cli('resume');
    const status = async () => (await cluster.cli('status')).stdout;
    await expect.poll(status, WAIT).toContain('the image lacks acknowledged commits');
    expect((await cluster.group()).primary).toBeNull();
    await cluster.must('promote', 'n2', '--force', '--accept-loss');
    await cluster.must('up');
    await healthy(cluster);
    for (const member of ['n1', 'n2', 'n3'])
      await expect.poll(() => ask('table notes', member), WAIT).toBe('first');
    await ceph.admin('rbd', 'snap', 'rm', `${image}@mine`);
  });

  test('does not start on an image that was rolled back while it was down, even without replicas', async () => {
    const { ceph, cluster, image, ask } = await up(() => ({ replicas: 0 }));
    await ceph.admin('rbd', 'snap', 'create', `${image}@mine`);
    await ask("update notes set note = 'later'");
    await cluster.must('down');
    await ceph.admin('rbd', 'snap', 'rollback', `${image}@mine`);
    await upInVain(cluster, () =>
      expect
        .poll(async () => (await cluster.cli('status')).stdout, WAIT)
        .toContain('somebody has rolled it back'),
    );
    await cluster.must('promote', 'n1', '--force', '--accept-loss');
    await cluster.must('restart');
    expect(await ask('table notes')).toBe('first');
  });

  test('grows when its image is full', async () => {
    const { cluster, ask } = await up(() => ({ size: '600MB', replicas: 1 }));
    await ask('create table big (x text); alter table big alter x set storage plain');
    const insert = "insert into big select repeat('x', 1000) from generate_series(1, 40000)";
    let inserts = 0;
    while (
      await ask(insert).then(
        () => true,
        () => false,
      )
    )
      inserts += 1;
    await cluster.must('volume', 'grow', 'main', '--size', '2GB');
    await healthy(cluster);
    await ask(insert);
    for (const member of ['n1', 'n2'])
      await expect
        .poll(() => ask('select count(*) / 40000 from big', member), WAIT)
        .toBe(String(inserts + 1));
  });

  test('needs a key that may fence, and keeps its primary without one', async () => {
    const { ceph, cluster, problems } = await up();
    const caps = (mon: string) =>
      ceph.admin(
        'ceph',
        'auth',
        'caps',
        'client.pgorbit',
        'mon',
        mon,
        'osd',
        'profile rbd pool=databases',
      );
    await caps('allow r');
    try {
      await cluster.killAgent('h2');
      await cluster.cli('agent', '--background');
      await expect.poll(problems, WAIT).toContain('fence-unavailable');
      expect(await cluster.cli('switchover', '--to', 'n2')).toMatchObject({
        code: 3,
        stderr: expect.stringContaining('ceph auth caps'),
      });
    } finally {
      await caps('profile rbd');
    }
    expect(await healthy(cluster)).toMatchObject({ term: 1 });
  });

  test('is degraded by a tablespace outside the image, until that is dropped', async () => {
    const { cluster, ask, problems } = await up();
    const [outside, user] = [join(cluster.folder, 'outside'), (await postgresOsUser())!];
    await mkdir(outside, { mode: 0o700 });
    await chown(outside, user.uid, user.gid);
    await cluster.must('scale', '--replicas', '0');
    await ask(`create tablespace outside location '${outside}'`);
    await expect.poll(problems, WAIT).toContain('tablespace-outside');
    expect(await cluster.group()).toMatchObject({ state: 'degraded' });
    await ask('drop tablespace outside');
    await cluster.must('scale', '--replicas', '1');
    await cluster.must('switchover');
    expect(await ask('table notes')).toBe('first');
  });

  test('keeps the image when the member that has created it is reinitialized and removed', async () => {
    const { ceph, cluster, ask } = await up();
    await cluster.must('switchover', '--to', 'n2');
    await healthy(cluster);
    await cluster.must('reinit', 'n1');
    await cluster.must('remove', 'n1');
    await cluster.must('restart');
    await cluster.must('down');
    await cluster.must('up');
    expect(await ask('table notes', 'n3')).toBe('first');
    await expect.poll(() => snapshotsOf(ceph, cluster.name), WAIT).toHaveLength(1);
  });

  test('has backups, an undo, a branch, a standby, and a take-over with the same repository', async () => {
    let repository = '';
    const more = (one: TestCluster) => [
      `archive: { to: ${(repository ||= join(one.folder, 'backups'))} }`,
    ];
    const { ceph, cluster, ask } = await up((one) => ({ more: more(one) }));
    await cluster.must('backup');
    await ask('drop table notes');
    const listed = async () =>
      /^(\d+-[\dA-F]+) .*DROP TABLE/m.exec((await cluster.cli('undo', 'ls')).stdout)?.[1];
    await expect.poll(listed, WAIT).toBeDefined();
    await cluster.must('undo', (await listed())!, '--yes');
    await cluster.must('add', 'standby', '--name', 's1');
    expect(await ask('table notes', 's1')).toBe('first');
    await cluster.must('remove', 's1');
    await cluster.must('branch', 'create', 'trial');
    const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', 'trial');
    expect((await runProgram('psql', [uri, '-c', 'table notes'])).stdout).toContain('first');
    await cluster.must('branch', 'rm', 'trial');
    const heir = await TestCluster.open();
    onTestFinished(() => heir.destroy());
    repository = join(heir.folder, 'backups');
    await loseAll(cluster);
    await rename(join(cluster.folder, 'backups'), repository);
    const file = join(heir.folder, 'work', 'manifest.yaml');
    const manifest = cephManifest(heir, ceph, { name: cluster.name, more: more(heir) });
    await writeFile(file, manifest);
    await heir.must('up', file, '--take-over');
    await heir.up(manifest);
    await askMember(heir, "update notes set note = 'heir'");
    await heir.must('backup');
    await heir.must('backup', 'verify');
  });

  test('stops while Ceph is away, and is destroyed with a disk for its overlays', async () => {
    const { ceph, cluster, ask } = await up(() => ({ replicas: 1 }));
    await ask('create table wide as select generate_series(1, 200000)');
    await ceph.signal('SIGKILL', 'osd.0');
    try {
      await cluster.must('down', '--timeout', '45s');
    } finally {
      await ceph.startDaemon('osd.0');
    }
    const members = join(cluster.home, cluster.name, 'h2', 'members');
    await mustRun('mount', ['--bind', members, members]);
    onTestFinished(async () => void (await runProgram('umount', ['--lazy', members])));
    await cluster.must('up');
    expect(await ask('select count(*) from wide', 'n2')).toBe('200000');
    expect(await cluster.must('destroy', '--yes')).toMatchObject({
      kept: [expect.stringContaining('because of members in it')],
    });
    expect(await readdir(members)).toEqual([]);
  });

  test('has PgBouncer, new certificates, a restore as a new cluster, and a host that is removed', async () => {
    const { ceph, cluster, ask } = await up(({ folder, firstPort }) => ({
      replicas: 1,
      more: [
        `archive: { to: ${join(folder, 'backups')} }`,
        `pgbouncer: { port: ${firstPort + 35}, ${ANY_VERSION} }`,
      ],
    }));
    await cluster.must('backup');
    await cluster.must('rotate', 'certificates');
    await cluster.must('switchover');
    const [pooled] = targetsOf(await cluster.uri('--endpoint', 'pgbouncer'));
    await queryAt(pooled!, "update notes set note = 'pooled'");
    await cluster.must('remove', 'n1');
    await cluster.must('host', 'rm', 'h1');
    expect(await ask('table notes')).toBe('pooled');
    await cluster.must('backup');
    await cluster.must('restore', '--as', 'copy', '--port', String(cluster.firstPort + 30));
    expect(await cluster.must('sql', '--cluster', 'copy', '-c', 'table notes')).toMatchObject({
      results: [{ rows: [['pooled']] }],
    });
    await cluster.must('destroy', '--cluster', 'copy', '--yes');
    expect(await ceph.admin('rbd', 'ls', 'databases')).toContain(`${cluster.name}.main`);
  });

  const builds = needingBuilds('has a major upgrade, and its rollback', 15, 18);
  test.skipIf(builds.skip)(`${builds.name}`, async () => {
    const { cluster, ask } = await up(undefined, (text) =>
      text.replace('version: 15', `version: 15, bin: ${OLD_BIN}`),
    );
    await cluster.must(...UPGRADE);
    expect(await healthy(cluster)).toMatchObject({ major: 18 });
    await cluster.must('switchover');
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    expect(await healthy(cluster)).toMatchObject({ major: 15 });
    await cluster.must('upgrade', '--discard', '--yes');
    for (const member of ['n1', 'n2', 'n3']) expect(await ask('table notes', member)).toBe('first');
  });
});
