/** Replicas are reinitialized on a shared volume and in a sharded cluster. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { shardedManifest } from './support/manifest.ts';
import { SCENES, sceneManifest } from './support/scenes.ts';
import { createTable, damage, expectNewCopy } from './support/repair.ts';

const settings = { shared_buffers: '16MB' };

async function open(): Promise<TestCluster> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  return cluster;
}

test('on a shared volume, a replica is cloned from a sound member', async () => {
  const cluster = await open();
  await cluster.up(sceneManifest(cluster, SCENES.folder, { hosts: 1, settings }));
  await createTable(cluster, 't');
  await damage(cluster, 't', 'n1');
  const backUp = (...args: string[]) =>
    cluster.cli('backup', '--to', join(cluster.folder, 'backups'), ...args);
  expect(await backUp()).toMatchObject({ code: 1 });
  await cluster.must('reinit', 'n2');
  expect(await backUp('--source', 'n2')).toMatchObject({ code: 0 });
  await cluster.must('switchover');
  await cluster.must('reinit', 'n1', '--from', 'n3');
  expect(await backUp('--source', 'n1')).toMatchObject({ code: 0 });
  await cluster.waitHealthy();
});

test('a replica of a datanode is reinitialized', async () => {
  const cluster = await open();
  await cluster.up(shardedManifest({ version: 18, firstPort: cluster.firstPort }));
  await cluster.must('add', 'replica', '--name', 'r1', '--group', 'dn1');
  await expectNewCopy(await cluster.uri('--member', 'dn1/r1'), async () => {
    expect(await cluster.must('reinit', 'dn1/r1')).toMatchObject({ group: 'dn1' });
    await cluster.waitHealthy();
  });
});
