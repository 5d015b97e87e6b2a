/** A tour of a group on a real Ceph, as a user with only `profile rbd`. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect, vi } from 'vitest';
import type { VolumeStatus } from '../../src/model/api.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import { whyNoCeph } from '../ceph/ceph.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import { blocklistOf, cephManifest, clientOf, snapshotsOf, startCeph } from '../support/ceph.ts';
import type { TestCluster } from '../support/cluster.ts';
import { connectTo } from '../support/connect.ts';
import { signal } from '../support/host.ts';
import { loseAll } from '../support/lose-all.ts';
import { upInVain } from '../support/up-in-vain.ts';
import { healthy, Tour, WAIT } from './tour.ts';

// The hooks run in reverse order, so Ceph outlasts the clusters.
afterAll(() => ceph?.end());
const tour = new Tour(await whyNoCeph());
const { step } = tour;

let ceph: Awaited<ReturnType<typeof startCeph>>;
let cluster: TestCluster;
let heir: TestCluster;
let repository: string;

const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
const volumeOf = async (...args: string[]): Promise<VolumeStatus> =>
  (await cluster.must<{ volumes: VolumeStatus[] }>(...args)).volumes[0]!;
const manifestOf = (one: TestCluster, ...more: string[]): string =>
  cephManifest(one, ceph, {
    more: [`router: { rw: ${one.firstPort + 35} }`, `archive: { to: ${repository} }`, ...more],
  });

async function archived(of = cluster): Promise<void> {
  const end = parseLsn((await askMember(of, 'select pg_current_wal_flush_lsn()'))!);
  await expect
    .poll(async () => parseLsn((await of.group()).archive?.lsn ?? '0/0'), WAIT)
    .toBeGreaterThanOrEqual(end);
}

step('`up` creates one image, whose replicas share a snapshot', async () => {
  ceph = await startCeph();
  cluster = await tour.open();
  repository = join(cluster.folder, 'backups');
  await cluster.up(manifestOf(cluster, 'settings: { wal_level: logical }'));
  expect(await ceph.admin('rbd', 'ls', 'databases')).toBe('test.main\n');
  const [name, ...others] = await snapshotsOf(ceph, 'test');
  expect(others).toEqual([]);
  expect(await volumeOf('status')).toMatchObject({
    driver: 'rbd',
    images: [{ name: 'databases/test.main', snapshots: [{ name, members: ['n2', 'n3'] }] }],
  });
  await ask("create table notes as select 'first' note");
  await ask("select pg_create_physical_replication_slot('mine', true)");
  await tour.startWriter(() => targetsIn(cluster));
});

step('`doctor` warns of a pool with one copy, and `volume du` measures in Ceph', async () => {
  const { stdout } = await cluster.cli('doctor');
  expect(stdout).toContain('the pool databases accepts writes with one copy');
  expect(stdout).not.toContain('pgorbit volume create');
  expect((await volumeOf('volume', 'du')).images![0]!.stored).toBeGreaterThan(20 * 2 ** 20);
});

step('`switchover` moves the image with its slots, and fences the old client', async () => {
  const { address } = await clientOf(cluster, 'n1');
  const reader = (await cluster.member('n3')).pid;
  // A person's file at the top of the image is no obstacle.
  await writeFile(join((await ask('show data_directory'))!, '../../dump.sql'), '');
  await cluster.must('switchover', '--to', 'n2');
  await healthy(cluster);
  expect(await blocklistOf(ceph)).toMatchObject({ [address]: 10 });
  const slots = "select count(*) from pg_replication_slots where slot_name = 'mine'";
  expect([await ask(slots), await ask(slots, 'n1')]).toEqual(['1', '0']);
  await ask("select pg_drop_replication_slot('mine')");
  expect((await cluster.member('n3')).pid).toBe(reader);
});

step('a failover keeps a commit that only the image has', async () => {
  const findSenders = () => ask("select string_agg(pid::text, ' ') from pg_stat_replication");
  const senders = (await vi.waitUntil(findSenders, WAIT))!.split(' ').map(Number);
  signal(senders, 'SIGSTOP');
  await ask("update notes set note = 'not streamed'");
  await cluster.killWithAgent('n2');
  signal(senders, 'SIGKILL');
  await expect.poll(async () => (await cluster.group()).primary, WAIT).toMatch(/^n[13]$/);
  expect(await ask('table notes')).toBe('not streamed');
  await cluster.must('up');
  await healthy(cluster);
  expect(await ask('table notes', 'n2')).toBe('not streamed');
});

const withOldKey = async (): Promise<string[]> =>
  (await cluster.group()).members.flatMap(({ name, pendingRestart }) =>
    pendingRestart.includes("Ceph's key") ? name : [],
  );

step("the status names the members that have Ceph's old key, until their `restart`", async () => {
  await ceph.rotateKey();
  await expect.poll(withOldKey, WAIT).toEqual(['n1', 'n2', 'n3']);
  await cluster.must('restart', 'n2');
  expect(await withOldKey()).toEqual(['n1', 'n3']);
});

step('a client that Ceph has locked out is fenced and replaced', async () => {
  const { primary } = await cluster.group();
  const stuck = await clientOf(cluster, primary!);
  // The monitor refuses the old key, so its clients never learn where the OSD is now.
  for (const daemon of ['mon.a', 'osd.0']) {
    await ceph.signal('SIGKILL', daemon);
    await ceph.startDaemon(daemon);
  }
  await expect.poll(() => cluster.story(), WAIT).toContain('its client of Ceph is stuck');
  await expect.poll(() => blocklistOf(ceph), WAIT).toMatchObject({ [stuck.address]: 10 });
  await healthy(cluster);
  await ask("update notes set note = 'not streamed'");
  expect(await cluster.story()).not.toMatch(/n2.*its client of Ceph is stuck/);
});

step('`volume grow` enlarges it, and `volume reclaim --reclone` frees old snapshots', async () => {
  // This is no whole number of sectors.
  await cluster.must('volume', 'grow', 'main', '--size', '2.9GB');
  await expect.poll(async () => (await volumeOf('status')).bytes.total, WAIT).toBeGreaterThan(3e9);
  expect(await withOldKey()).toEqual([]);
  const [oldest] = await snapshotsOf(ceph, 'test');
  await cluster.must('volume', 'reclaim', '--reclone');
  await expect.poll(() => snapshotsOf(ceph, 'test'), WAIT).not.toContain(oldest);
});

step(
  '`restore --in-place` keeps the former data in the image, also after a `switchover`',
  async () => {
    await cluster.must('backup');
    await tour.stopWriter();
    await ask("select pg_create_restore_point('right')");
    await ask("update notes set note = 'wrong'");
    await archived();
    await cluster.must('restore', '--in-place', '--at', 'right', '--yes');
    expect(await ask('table notes')).toBe('not streamed');
    await cluster.must('switchover');
    await cluster.must('restore', '--undo', '--yes');
    expect(await ask('table notes')).toBe('wrong');
    await cluster.must('restore', '--discard', '--yes');
  },
);

step('when all machines are lost, only `up --take-over` continues with the image', async () => {
  await ask("update notes set note = 'last'");
  await ask("select pg_create_logical_replication_slot('feed', 'pgoutput')");
  await expect
    .poll(async () => (await cluster.group()).slots, WAIT)
    .toContainEqual(expect.objectContaining({ name: 'feed', survivesFailover: true }));
  const [former] = await targetsIn(cluster);
  await loseAll(cluster);
  heir = await tour.open();
  repository = join(heir.folder, 'backups');
  const file = join(heir.folder, 'work', 'manifest.yaml');
  await writeFile(file, manifestOf(heir));
  expect(await heir.cli('up', file)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('the image databases/test.main exists'),
  });
  // The manifest is older than the image's size and its slot.
  await heir.must('up', file, '--take-over');
  const { document } = await heir.call('GET /v1/cluster', {});
  expect(document!.manifest).toMatch(/size: 2970MB.*wal_level: logical/s);
  await askMember(heir, "select pg_drop_replication_slot('feed')");
  expect(await askMember(heir, 'table notes', 'n3')).toBe('last');
  const { port } = await heir.primary();
  await expect(connectTo({ ...former!, port })).rejects.toThrow('password authentication failed');
});

step('the old machines can neither attach nor `destroy` the image', async () => {
  const { pid } = await heir.primary();
  await upInVain(cluster, () =>
    expect
      .poll(() => cluster.story(), WAIT)
      .toContain('has taken the image databases/test.main over'),
  );
  expect(await cluster.must('destroy', '--yes')).toMatchObject({
    kept: ["the image databases/test.main is not this cluster's"],
  });
  await askMember(heir, "update notes set note = 'after'");
  expect((await heir.primary()).pid).toBe(pid);
});

step(
  'when the pool is lost, `restore --manifest` fills a new image, which `destroy` removes',
  async () => {
    await heir.must('backup');
    const targets = await targetsIn(heir);
    await tour.startWriter(async () => targets);
    const writer = await tour.stopWriter();
    await askMember(heir, "update notes set note = 'archived'");
    await archived(heir);
    await loseAll(heir);
    await ceph.losePool();
    const restored = await tour.open();
    const file = join(restored.folder, 'work', 'manifest.yaml');
    await writeFile(file, manifestOf(restored));
    await restored.must('restore', '--manifest', file, '--take-over');
    expect(await askMember(restored, 'table notes', 'n3')).toBe('archived');
    targets.splice(0, Infinity, ...(await targetsIn(restored)));
    expect((await writer.verify()).missing).toEqual([]);
    await restored.must('destroy', '--yes');
    expect(await ceph.admin('rados', '--pool', 'databases', 'ls')).not.toMatch(/test\.main/);
  },
);
