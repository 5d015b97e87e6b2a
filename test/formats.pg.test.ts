/** What an agent does with state that it can't read: it takes no step, and stops no server. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { FileLog } from '../src/consensus/log/file-log.ts';
import { RaftStore } from '../src/consensus/raft-store.ts';
import { groupKey } from '../src/consensus/store.ts';
import { agentDir, memberDir, raftDir } from '../src/system/home.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

const PATIENT = { timeout: 60_000 };
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.open();
  const { volume, firstPort } = cluster;
  await cluster.up(
    sharedManifest({ volume, firstPort, version: EMBEDDED_18, hosts: 1, replicas: 1 }),
  );
});
afterAll(() => cluster?.destroy());

/** Kills the only agent, and sets fields of the group's record in its log. */
async function changeRecord(fields: object): Promise<void> {
  await cluster.killAgent('h1');
  const store = new RaftStore({
    self: 'h1',
    storage: await FileLog.open(raftDir(agentDir(cluster.home, cluster.name, 'h1'))),
    transport: { send: () => undefined, onMessage: () => undefined },
    onFatal: (error) => expect.unreachable(String(error)),
    onError: (error) => expect.unreachable(String(error)),
  });
  store.start();
  try {
    await expect.poll(() => store.leadership().self, PATIENT).toBe(true);
    const { key, revision, value } = (await store.read(groupKey('main')))!;
    const written = await store.compareAndSet(key, revision, { ...(value as object), ...fields });
    expect(written.ok).toBe(true);
  } finally {
    await store.stop();
  }
}

test('servers keep running while their record is of a newer release', async () => {
  const before = await cluster.pids();
  await changeRecord({ format: 2 });
  for (const command of ['up', 'status', 'switchover'])
    expect(await cluster.cli(command)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('was written by a newer release'),
    });
  await changeRecord({ format: 1 });
  await cluster.must('up');
  expect(await cluster.pids()).toEqual(before);
  expect((await cluster.events()).map(({ kind }) => kind)).toContain('document-unreadable');
});

test('a replica with a damaged runtime.json runs on, but is not started again', async () => {
  const file = join(memberDir(cluster.home, cluster.name, 'h1', 'main', 'n2'), 'runtime.json');
  const whole = await readFile(file, 'utf8');
  const before = await cluster.pids();
  await writeFile(file, whole.slice(0, -5));
  await cluster.must('reload');
  await cluster.waitHealthy();
  expect(await cluster.pids()).toEqual(before);
  await cluster.kill('n2');
  await expect
    .poll(() => cluster.member('n2'), PATIENT)
    .toMatchObject({ pid: null, error: { code: 'state-corrupt' } });
  await writeFile(file, whole);
  await cluster.waitHealthy();
});
