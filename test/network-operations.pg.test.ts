/** The commands on a network volume, with all hosts on this machine. */
import { existsSync } from 'node:fs';
import { chown, mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { VolumeStatus } from '../src/model/api.ts';
import { agentDir } from '../src/system/home.ts';
import { postgresOsUser } from '../src/system/os-user.ts';
import { sendSignal } from '../src/system/proc.ts';
import { which } from '../src/volume/command.ts';
import { exportersIn, killExporters } from '../src/volume/network/exporter.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { sharedManifest } from './support/manifest.ts';

const whyNot = await whyNoNetworkVolumes();
const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;

/** n1 is on h1 and n2 on h2. h3 stores the volume. */
const manifestOf = (cluster: TestCluster, more: { size?: string; storedOn?: string } = {}) =>
  sharedManifest({
    volume: cluster.volume,
    storedOn: 'h3',
    firstPort: cluster.firstPort,
    replicas: 1,
    hosts: 3,
    settings: { shared_buffers: '16MB', max_wal_size: '64MB', min_wal_size: '32MB' },
    ...more,
  });

describe.skipIf(whyNot !== null)(`a cluster on a network volume${skipped}`, () => {
  let cluster: TestCluster;
  const count = (member?: string) => askMember(cluster, 'select count(*) from t', member);
  const images = () => readdir(join(cluster.volume, 'test', 'main'));
  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifestOf(cluster, { size: '1GB' }));
    await askMember(cluster, 'create table t as select generate_series(1, 1000) i');
  });
  afterAll(() => cluster.destroy());

  it('refuses to move the volume, and to remove its host', async () => {
    const file = join(cluster.folder, 'work', 'moved.yaml');
    await writeFile(file, manifestOf(cluster, { size: '1GB', storedOn: 'h2' }));
    const moved = await cluster.cli('up', file);
    expect(moved.code).toBe(3);
    expect(moved.stdout + moved.stderr).toContain('the data of the members are on h3');
    const removed = await cluster.cli('host', 'remove', 'h3', '--force');
    expect([removed.code, removed.stderr]).toEqual([
      3,
      expect.stringContaining('stores volume main'),
    ]);
    expect((await cluster.status()).volumes).toMatchObject([{ host: 'h3', driver: 'btrfs' }]);
  });

  it('says why commits wait while the storage host is silent, and continues without a crash', async () => {
    const before = await cluster.pids();
    const exporters = exportersIn(cluster.folder);
    expect(exporters).toHaveLength(2);
    for (const pid of exporters) sendSignal(pid, 'SIGSTOP');
    const inserting = cluster.must('sql', '-c', 'insert into t values (0)');
    try {
      await expect
        .poll(() => cluster.group())
        .toMatchObject({
          state: 'down',
          reason: 'n1: the storage host h3 does not answer, so nothing can be written',
        });
    } finally {
      for (const pid of exporters) sendSignal(pid, 'SIGCONT');
    }
    await inserting;
    await cluster.waitHealthy();
    expect(await cluster.pids()).toEqual(before);
  });

  it('keeps exporters and servers when their agents are killed, and can still fence', async () => {
    const before = [await cluster.pids(), exportersIn(cluster.folder)];
    await cluster.killAgent('h3');
    await expect
      .poll(async () => (await cluster.member('n2')).problems)
      .toMatchObject([{ code: 'fence-unavailable' }]);
    const refused = await cluster.cli('switchover');
    expect([refused.code, refused.stderr]).toEqual([3, expect.stringContaining('storage host h3')]);
    await cluster.must('up');
    await cluster.killAgent('h1');
    await cluster.must('up');
    expect([await cluster.pids(), exportersIn(cluster.folder)]).toEqual(before);
    await cluster.must('switchover', '--to', 'n2');
    await cluster.waitHealthy();
    // The old primary has kept its image.
    expect((await cluster.events()).filter(({ kind }) => kind === 'attached')).toHaveLength(1);
    expect(await count()).toBe('1001');
  });

  it('takes a backup, has a standby, and reclones', async () => {
    await cluster.must('backup', '--to', join(cluster.folder, 'backups'));
    await cluster.must('add', 'standby', '--name', 's1', '--host', 'h1');
    expect(await count('s1')).toBe('1001');
    await cluster.must('remove', 's1');
    await cluster.must('volume', 'reclaim', '--reclone');
    const [volume] = (await cluster.must<{ volumes: VolumeStatus[] }>('volume', 'du')).volumes;
    expect(volume!.bytes.shared).toBeGreaterThan(volume!.members[0]!.exclusive);
    await expect.poll(images).toEqual(['n1', 'n2']);
  });

  it('copies a primary that has a tablespace on its own machine', async () => {
    const folder = join(cluster.folder, 'tablespace');
    const { uid, gid } = (await postgresOsUser())!;
    await mkdir(folder);
    await chown(folder, uid, gid);
    await askMember(cluster, `create tablespace s location '${folder}'`);
    await askMember(cluster, 'create table u tablespace s as table t');
    await cluster.must('scale', '--replicas', '2');
    expect((await cluster.member('n3')).host).not.toBe('h3');
    expect(await askMember(cluster, 'select count(*) from u', 'n3')).toBe('1001');
    await cluster.must('remove', 'n3');
    expect(await images()).toEqual(['n1', 'n2']);
  });

  it('gives a replica whose image is damaged a new one on request', async () => {
    await askMember(cluster, 'drop table u');
    await askMember(cluster, 'drop tablespace s');
    await cluster.must('stop', 'n1');
    killExporters(join(agentDir(cluster.home, 'test', 'h3'), 'exports', 'main', 'n1'));
    await writeFile(join(cluster.volume, 'test/main/n1/disk.img'), 'no XFS', { flag: 'r+' });
    const starting = cluster.start(['start', 'n1']);
    await expect.poll(async () => (await cluster.member('n1')).error?.hint).toContain('reinit n1');
    await starting.stop();
    await cluster.must('reinit', 'n1');
    expect(await count('n1')).toBe('1001');
    await expect.poll(images).toEqual(['n1', 'n2']);
  });

  it("warns when the primary's image is deleted, and gets over it on request", async () => {
    for (const [lost, next] of [
      ['n2', 'n1'],
      ['n1', 'n2'],
    ] as const) {
      await rm(join(cluster.volume, 'test', 'main', lost, 'disk.img'));
      await expect
        .poll(async () => (await cluster.member(lost)).problems)
        .toMatchObject([{ code: 'image-deleted' }]);
      expect((await cluster.cli('switchover')).code).toBe(3);
      await cluster.must('promote', next, '--force', '--accept-loss');
      await cluster.waitHealthy();
      expect(await count(lost)).toBe('1001');
    }
  });

  it('leaves no process or attachment when it is stopped, and starts again', async () => {
    const { term } = await cluster.group();
    await cluster.must('down');
    expect(await cluster.leftovers()).toMatchObject({ attachments: [], exporters: [] });
    await cluster.must('up');
    expect(await cluster.group()).toMatchObject({ primary: 'n2', term });
    expect(await count()).toBe('1001');
    await cluster.must('destroy', '--yes');
    expect(describeLeftovers(await cluster.leftovers())).toBe('');
    expect(existsSync(`${cluster.volume}.img`)).toBe(false);
  });
});

describe.skipIf(whyNot !== null)(`the first up of a network volume${skipped}`, () => {
  it('names the missing packages, as doctor does, and creates nothing', async () => {
    const hide = 'mount --bind /dev/null "$0" && mount --bind /dev/null "$1" && shift && exec "$@"';
    const programs = [(await which('nbdkit'))!, (await which('nbdfuse'))!];
    const cluster = await TestCluster.open({
      runAs: ['unshare', '--mount', 'sh', '-c', hide, ...programs],
    });
    try {
      const file = join(cluster.folder, 'work', 'manifest.yaml');
      await writeFile(file, manifestOf(cluster));
      const [up, doctor] = [await cluster.cli('up', file), await cluster.cli('doctor')];
      expect(up.code).toBe(1);
      for (const said of [up.stderr, doctor.stdout])
        for (const name of ['nbdkit', 'libnbd-bin']) expect(said).toContain(`install ${name}`);
      expect(existsSync(cluster.volume)).toBe(false);
    } finally {
      await cluster.destroy();
    }
  });

  it("refuses a folder that belongs to PostgreSQL's account", async () => {
    const cluster = await TestCluster.open();
    try {
      const { uid, gid } = (await postgresOsUser())!;
      await mkdir(cluster.volume);
      await chown(cluster.volume, uid, gid);
      await expect(cluster.up(manifestOf(cluster))).rejects.toThrow('could replace the images');
      expect(await readdir(cluster.volume)).toEqual([]);
    } finally {
      await cluster.destroy();
    }
  });

  it('works with base backups on a file system that has no clones', async () => {
    const cluster = await TestCluster.open();
    try {
      await cluster.up(manifestOf(cluster).replace('driver: auto', 'driver: copy'));
      await askMember(cluster, 'create table t as select generate_series(1, 1000) i');
      await cluster.kill('n1');
      await cluster.waitHealthy();
      expect(await askMember(cluster, 'select count(*) from t', 'n1')).toBe('1000');
      expect((await cluster.group()).primary).toBe('n2');
    } finally {
      await cluster.destroy();
    }
  });
});
