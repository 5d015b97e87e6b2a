/** Kills the agent of the last copy of a quorum group while that becomes a cluster of its own. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { isAlive, sendSignal } from '../src/system/proc.ts';
import { agentDir, memberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { loseAgent } from './support/host.ts';
import { askCluster } from './support/ask-cluster.ts';
import { createOld, detach, lose, returned, WAIT } from './support/majority-lost.ts';

test('if the agent is killed during the detach, the promoted member does not return to the old cluster, and the next attempt succeeds', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  await createOld(cluster);
  const checkpointer = Number(
    await askMember(
      cluster,
      "select pid from pg_stat_activity where backend_type = 'checkpointer'",
      'n2',
    ),
  );
  await expect(detach(cluster)).rejects.toThrow('the agents of old have a majority');
  await cluster.waitHealthy({ members: 3 });
  await lose(cluster, 'h1', 'h3');
  expect(await cluster.cli('promote', 'n2', '--force')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('pgorbit promote n2 --as NAME --force'),
  });
  const home = memberDir(cluster.home, 'old', 'h2', 'main', 'n2');
  const agent = (await runningAgent(agentDir(cluster.home, 'old', 'h2')))!;
  // With the checkpointer suspended, the promotion cannot proceed beyond its checkpoint.
  sendSignal(checkpointer, 'SIGSTOP');
  const promoting = cluster.start(['promote', 'n2', '--as', 'saved', '--force']);
  try {
    const promoted = join(home, 'storage', 'data', 'pg_wal', '00000002.history');
    for (const end = performance.now() + 60_000; !existsSync(promoted) && performance.now() < end;)
      await sleep(1);
    expect(existsSync(promoted)).toBe(true);
    await loseAgent(agentDir(cluster.home, 'old', 'h2'));
    while (isAlive(agent)) await sleep(5);
  } finally {
    sendSignal(checkpointer, 'SIGCONT');
  }
  await promoting.stop('SIGKILL');
  // The old cluster returns. It must not elect n2, which has the newest timeline but may lack
  // acknowledged commits.
  await cluster.must('agent', '--background', '--cluster', 'old');
  expect((await cluster.cli('up', '--cluster', 'old', '--timeout', '4s')).code).toBe(4);
  await expect.poll(async () => (await cluster.group()).primary, WAIT).toBe('n1');
  // The record names the primary before its server accepts connections.
  await expect.poll(async () => (await cluster.member('n1')).state, WAIT).toBe('running');
  await askCluster(cluster, 'old', 'insert into t values (4)');
  expect(await cluster.member('n2')).toMatchObject({
    state: 'stopped',
    error: {
      message: 'n2 has begun to become the cluster saved, and takes no part here any more',
    },
  });
  await lose(cluster, 'h1', 'h3');
  await cluster.must('promote', 'n2', '--as', 'saved', '--force');
  expect(
    await askCluster(cluster, 'saved', "select string_agg(a::text, ' ' order by a) from t"),
  ).toBe('1 2');
  await returned(cluster, 'n2', 'n1', '3');
});
