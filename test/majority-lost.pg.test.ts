/**
 * Only one copy of the data of a quorum group survives. With --force it becomes a cluster of its
 * own. If the other members return, they continue as the old cluster and never use that copy.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { agentDir } from '../src/system/home.ts';
import { TestCluster } from './support/cluster.ts';
import { askCluster } from './support/ask-cluster.ts';
import { askMember } from './support/ask.ts';
import { quorumManifest } from './support/manifest.ts';
import { createOld, detach, lose, returned, WAIT } from './support/majority-lost.ts';

describe('a quorum group whose majority is lost', () => {
  let cluster: TestCluster;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await createOld(cluster);
  });
  afterAll(() => cluster?.destroy());

  test('the remaining replica continues alone, and gets new members', async () => {
    expect(await cluster.cli('promote', 'n2', '--as', 'saved', '--force')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('n2 is a replica, not a standby'),
    });
    // Ask the agent directly, as a CLI would that cannot reach the other agents.
    await expect(detach(cluster)).rejects.toThrow('the agents of old have a majority');
    await cluster.waitHealthy({ members: 3 });
    await lose(cluster, 'h1', 'h3');
    expect(await cluster.cli('promote', 'n2', '--force')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('pgorbit promote n2 --as NAME --force'),
    });
    expect(await cluster.cli('promote', 'n2', '--as', 'saved')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('pgorbit promote n2 --as saved --force'),
    });
    expect(await cluster.must('promote', 'n2', '--as', 'saved', '--force')).toMatchObject({
      cluster: 'saved',
      forgotten: false,
      recoveryPoint: { timeline: 1 },
    });
    await askCluster(cluster, 'saved', 'insert into t values (3)');
    expect(await askCluster(cluster, 'saved', 'select count(*) from t')).toBe('3');
    await cluster.must('add', 'replica', '--cluster', 'saved', '--name', 'r1');
    expect(await askCluster(cluster, 'saved', 'select count(*) from pg_stat_replication')).toBe(
      '1',
    );
    await returned(cluster, 'n2', 'n1', '2');
    expect(await askCluster(cluster, 'saved', 'select count(*) from t')).toBe('3');
  });

  test("the remaining primary takes the cluster's place, and can replace the inherited credentials", async () => {
    await cluster.must('destroy', '--cluster', 'saved', '--yes');
    await lose(cluster, 'h2', 'h3');
    await cluster.must('promote', 'n1', '--as', 'heir', '--force', '--take-over', '--yes');
    expect(await runningAgent(agentDir(cluster.home, 'old', 'h1'))).toBeNull();
    expect(await cluster.must('status')).toMatchObject({
      cluster: 'heir',
      agents: [{ port: cluster.firstPort }],
    });
    const inherited = await cluster.must('ca');
    await cluster.must('rotate', 'credentials');
    expect(await cluster.must('ca')).not.toEqual(inherited);
    await askCluster(cluster, 'heir', 'insert into t values (3)');
    expect(await askCluster(cluster, 'heir', 'select count(*) from t')).toBe('3');
  });
});

test('the remaining primary continues alone on a new timeline', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  await createOld(cluster);
  await cluster.must('add', 'database', 'shop');
  await lose(cluster, 'h2', 'h3');
  expect(await cluster.must('promote', 'n1', '--as', 'saved', '--force')).toMatchObject({
    cluster: 'saved',
    leftBehind: ['the declarations of roles and databases'],
    recoveryPoint: { timeline: 1 },
  });
  await askCluster(cluster, 'saved', 'insert into t values (3)');
  expect(await askCluster(cluster, 'saved', 'select count(*) from t')).toBe('3');
  expect(
    await askCluster(cluster, 'saved', 'select timeline_id from pg_control_checkpoint()'),
  ).toBe('2');
  await returned(cluster, 'n1', 'n2', '2');
});

test('a take-over is refused while the archive has later transactions than the member', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const { firstPort, folder } = cluster;
  await cluster.up(
    quorumManifest({ cluster: 'old', version: 18, firstPort, archive: `${folder}/backups` }),
  );
  await askMember(cluster, 'create table t (a int)');
  await cluster.must('backup');
  await expect.poll(() => askMember(cluster, 'select count(*) from t', 'n2'), WAIT).toBe('0');
  await cluster.must('stop', 'n2');
  await askMember(cluster, 'insert into t values (1)');
  await cluster.must('backup');
  await lose(cluster, 'h1', 'h3');
  const takeOver = ['promote', 'n2', '--as', 'heir', '--force', '--take-over', '--yes'];
  expect(await cluster.cli(...takeOver)).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/later transactions than n2.*--accept-loss/s),
  });
  expect(await cluster.must(...takeOver, '--accept-loss')).toMatchObject({
    recoveryPoint: { timeline: 1 },
  });
  expect(await askCluster(cluster, 'heir', 'select count(*) from t')).toBe('0');
});
