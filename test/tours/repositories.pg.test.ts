/**
 * A tour of two repositories, a folder and an encrypted bucket. Each is taken away in turn, then all
 * machines are lost. The bucket is one of SeaweedFS with `npm run with-s3`, and otherwise of s3rver.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { renameSync, rmSync } from 'node:fs';
import { rename, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, expect } from 'vitest';
import { TestS3 } from '../../src/backup/testing/s3-server.ts';
import { HAS_SEAWEEDFS, seaweedSettings } from '../../src/backup/testing/seaweedfs.ts';
import type { RepositoryStatus } from '../../src/model/api.ts';
import type { MistakeList } from '../../src/model/mistake.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { targetsOf, type Target } from '../support/connect.ts';
import { loseAll } from '../support/lose-all.ts';
import { queryAt } from '../support/old-servers.ts';
import type { Writer } from '../support/writer.ts';
import { Tour, WAIT } from './tour.ts';

const tour = new Tour();
const { step } = tour;
const cleanup: (() => unknown)[] = [];
afterAll(async () => {
  for (const undo of cleanup.toReversed()) await undo();
});

const BUCKET = `s3://backups/${randomBytes(6).toString('hex')}`;
const RARELY = '"0 0 29 2 *"';
const [NEAR, FAR] = [0, 1];

let cluster: TestCluster;
let s3Config: string;
let folder: string;
let file: string;
let writer: Writer;
/** Where the writer looks for its rows. */
let targets: Target[];

let isBucketAway = false;
const sockets = new Set<Socket>();

/** Starts the store behind a relay, so that it can be taken away from this cluster alone. Returns s3.yaml. */
async function startStore(): Promise<string> {
  const settings = HAS_SEAWEEDFS ? seaweedSettings() : (await TestS3.start(cleanup)).settings();
  const relay = createServer((socket) => {
    if (isBucketAway) return void socket.resetAndDestroy();
    sockets.add(socket);
    const store = connect(Number(new URL(settings.endpoint).port), '127.0.0.1');
    pipeline(socket, store, socket, () => sockets.delete(socket));
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  cleanup.push(() => (takeBucket(), relay.close()));
  const endpoint = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const { accessKeyId, secretAccessKey } = settings;
  return JSON.stringify({ endpoint, accessKeyId, secretAccessKey });
}

async function newMachine(): Promise<TestCluster> {
  const opened = await tour.open({ PGORBIT_CLUSTER: 'test' });
  await writeFile(join(opened.home, 's3.yaml'), s3Config, { mode: 0o600 });
  return opened;
}

function takeBucket(): void {
  isBucketAway = true;
  for (const socket of sockets) socket.destroy();
}

const takeFolder = (): Promise<void> => rename(folder, `${folder}.away`);
const returnFolder = (): Promise<void> => rename(`${folder}.away`, folder);

const ask = (sql: string) => askMember(cluster, sql);
const repository = async (which: number): Promise<RepositoryStatus> =>
  (await cluster.group()).repositories![which]!;

/** Waits until these repositories have all that is committed by now. */
async function archived(...which: number[]): Promise<void> {
  const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
  for (const one of which)
    await expect
      .poll(async () => parseLsn((await repository(one)).archive.lsn ?? '0/0'), WAIT)
      .toBeGreaterThanOrEqual(end);
}

async function expectBothSound(): Promise<void> {
  const sound = {
    restorable: true,
    archive: { state: 'streaming', gap: null },
    backups: { running: null },
  };
  await expect
    .poll(() => cluster.group(), WAIT)
    .toMatchObject({ state: 'healthy', repositories: [sound, sound] });
}

const failing = async (): Promise<string[]> =>
  (await cluster.group()).reasons!.flatMap(({ code, subject }) =>
    code === 'archive-failing' ? subject : [],
  );

async function expectAllCommitsAt(uri: string): Promise<void> {
  targets.splice(0, Infinity, ...targetsOf(uri));
  const { missing, acknowledged } = await writer.verify();
  expect(acknowledged).toBeGreaterThan(0);
  expect(missing).toEqual([]);
}

step('`up` archives to a folder and a bucket, and backs up and tests each by itself', async () => {
  s3Config = await startStore();
  cluster = await newMachine();
  folder = join(cluster.folder, 'near');
  file = join(cluster.folder, 'kept.yaml');
  await cluster.must('backup', 'keygen', join(cluster.folder, 'key'));
  const manifest = `cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    backup:
      - { to: ${folder}, full: ${RARELY}, keep: { days: 30 } }
      - to: ${BUCKET}
        full: ${RARELY}
        verify: ${RARELY}
        compression: zstd
        key_file: ${cluster.folder}/key
        archive: { flush: 1s }
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      n2: { role: replica, port: ${cluster.firstPort + 21} }
`;
  await writeFile(file, manifest);
  await cluster.up(manifest.replace(`verify: ${RARELY}`, 'verify: every 10s'));
  writer = await tour.startWriter(async () => (targets = await targetsIn(cluster)));
  await expect
    .poll(() => repository(FAR), WAIT)
    .toMatchObject({ backups: { test: { failure: null } } });
  await cluster.up(manifest);
  await expectBothSound();
  expect((await repository(NEAR)).backups).toMatchObject({ test: null });
  expect(await cluster.must('backup', 'ls', '--repo', BUCKET)).toMatchObject({
    backups: [{ bundled: { encrypted: true } }],
  });
  expect(await cluster.must('backup', 'ls')).toMatchObject({
    repository: folder,
    backups: [{ kind: 'full' }],
  });
});

step(
  'without the bucket, the folder follows a `switchover`, and the bucket catches up later',
  async () => {
    takeBucket();
    // Without the bucket's own slot, the checkpoints would remove its WAL.
    for (let i = 0; i < 2; i += 1)
      await ask(`create table wal${i} (); select pg_switch_wal(); checkpoint`);
    await cluster.must('switchover');
    await archived(NEAR);
    expect(await repository(FAR)).toMatchObject({ archive: { timeline: 1 } });
    await expect.poll(failing, WAIT).toEqual([BUCKET]);
    expect(await cluster.group()).toMatchObject({ state: 'degraded', restorable: true });
    const behind =
      "select restart_lsn < (select restart_lsn from pg_replication_slots where slot_name = 'pgorbit__archive') from pg_replication_slots where slot_name = 'pgorbit__archive_1'";
    await expect.poll(() => ask(behind), WAIT).toBe('true');
    isBucketAway = false;
    await archived(FAR);
    await expectBothSound();
  },
);

step("`backup rm --expired` does not apply the folder's retention to the bucket", async () => {
  await cluster.must('backup', 'rm', '--expired', '--repo', folder);
  const { stderr } = await cluster.cli('backup', 'rm', '--expired', '--repo', BUCKET);
  expect(stderr).toContain('does not say how long');
});

step('without the folder, `undo ls` and `undo` read the bucket', async () => {
  await takeFolder();
  await ask("create table notes as select 'right' note");
  await ask('drop table notes');
  await archived(FAR);
  await expect.poll(failing, WAIT).toEqual([folder]);
  const { mistakes } = await cluster.must<MistakeList>('undo', 'ls');
  const { code, stderr } = await cluster.cli('undo', mistakes[0]!.id, '--yes');
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining(`read ${BUCKET}`) });
  expect(await ask('table notes')).toBe('right');
  await returnFolder();
  await archived(NEAR);
  await expectBothSound();
});

step('`restore --in-place` takes the first repository, and both continue', async () => {
  await tour.stopWriter();
  await ask("select pg_create_restore_point('right')");
  await ask("update notes set note = 'wrong'");
  await archived(NEAR, FAR);
  expect(await cluster.must('restore', '--in-place', '--at', 'right', '--yes')).toMatchObject({
    repository: folder,
  });
  expect(await ask('table notes')).toBe('right');
  await expectBothSound();
  await archived(NEAR, FAR);
});

step('without the folder, `restore --in-place --delta` reads the bucket', async () => {
  await ask("select pg_create_restore_point('still right')");
  await ask("update notes set note = 'wrong'");
  await archived(NEAR, FAR);
  await takeFolder();
  const restore = ['restore', '--in-place', '--delta', '--at', 'still right', '--yes'];
  expect(await cluster.must(...restore)).toMatchObject({ repository: BUCKET });
  expect(await ask('table notes')).toBe('right');
  await returnFolder();
  await archived(NEAR, FAR);
  await expectBothSound();
});

step(
  'all machines are lost, and `restore --manifest` has all commits from the folder',
  async () => {
    // A take-over is refused if one repository goes further than the other.
    await archived(NEAR, FAR);
    await loseAll(cluster);
    takeBucket();
    cluster = await newMachine();
    expect(await cluster.cli('restore', '--manifest', file)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining(`may leave later commits behind: ${BUCKET} is left out`),
    });
    const { code, json, stderr } = await cluster.cli(
      'restore',
      '--manifest',
      file,
      '--accept-loss',
      '--json',
    );
    expect({ code, json, stderr }).toMatchObject({
      code: 0,
      json: { repository: folder },
      stderr: expect.stringContaining(`${BUCKET} is left out`),
    });
    await expectAllCommitsAt(await cluster.uri());
    await loseAll(cluster);
  },
);

step(
  '`restore --manifest --take-over` has them from the bucket, and names the folder',
  async () => {
    isBucketAway = false;
    await takeFolder();
    // Otherwise the folder would count as lost for good, and the new cluster would create it again.
    await writeFile(folder, '');
    cluster = await newMachine();
    const restore = ['restore', '--manifest', file, '--take-over'];
    expect(await cluster.cli(...restore)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining(`may leave later commits behind: ${folder} is left out`),
    });
    expect(await cluster.must(...restore, '--accept-loss')).toMatchObject({
      repository: BUCKET,
      notTakenOver: [folder],
    });
    await expectAllCommitsAt(await cluster.uri());
  },
);

step(
  '`restore --as` passes over the folder, which has returned with the former history',
  async () => {
    // In one go, so that the archiver finds no moment to create it.
    rmSync(folder);
    renameSync(`${folder}.away`, folder);
    await ask("update notes set note = 'new'");
    await archived(FAR);
    const port = String(cluster.firstPort + 30);
    const copy = await cluster.must<{ repository: string }>(
      'restore',
      '--as',
      'copy',
      '--port',
      port,
    );
    expect(copy.repository).toBe(BUCKET);
    const [target] = targetsOf(await cluster.uri('--cluster', 'copy'));
    expect(await queryAt(target!, 'table notes')).toEqual([{ note: 'new' }]);
  },
);

step('`backup --take-over` lets the new cluster continue the folder too', async () => {
  await cluster.must('backup', '--take-over', '--repo', folder);
  await archived(NEAR);
  await expectBothSound();
});
