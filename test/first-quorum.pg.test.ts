/** PostgreSQL's checkpointer tells the sessions that commits have to wait, and it may be busy. */
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { sendSignal } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

const names = (cluster: TestCluster) => askMember(cluster, 'show synchronous_standby_names');

/** Changes a group to `commit: quorum`, and suspends its checkpointer until `check` has ended. */
async function changeToQuorum(
  membershipTimeout: string,
  check: (cluster: TestCluster) => Promise<void>,
): Promise<void> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const manifest = (commit: string) => `cluster: test
hosts:
  h1: { address: 127.0.0.1, port: ${cluster.firstPort} }
groups:
  main:
    storage: local
    commit: ${commit}
    membership_timeout: ${membershipTimeout}
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      n2: { port: ${cluster.firstPort + 21} }
      n3: { port: ${cluster.firstPort + 22} }
`;
  await cluster.up(manifest('async'));
  const checkpointer = Number(
    await askMember(
      cluster,
      "select pid from pg_stat_activity where backend_type = 'checkpointer'",
    ),
  );
  sendSignal(checkpointer, 'SIGSTOP');
  const changed = cluster.up(manifest('quorum'));
  try {
    await check(cluster);
  } finally {
    sendSignal(checkpointer, 'SIGCONT');
    await changed;
  }
  expect(await names(cluster)).toBe('ANY 1 ("n2@1", "n3@1")');
}

test('a second voter is confirmed only when commits wait for it', async () => {
  await changeToQuorum('1min', async (cluster) => {
    await expect.poll(() => names(cluster)).not.toBe('');
    // A confirmation takes a fraction of a second.
    await sleep(3_000);
    const { state, members } = await cluster.group();
    expect(members.filter(({ voter }) => voter).map(({ name }) => name)).toEqual(['n1']);
    expect(state).not.toBe('healthy');
  });
});

test('a second voter is tried again if the checkpoints outlast the membership timeout', async () => {
  await changeToQuorum('3s', async (cluster) => {
    const states = new Set<string>();
    await expect.poll(() => names(cluster)).not.toBe('');
    const reverts = async () => {
      states.add((await cluster.group()).state);
      return (await cluster.events()).filter(({ kind }) => kind === 'voters-back').length;
    };
    await expect.poll(reverts).toBeGreaterThanOrEqual(2);
    expect([...states]).not.toContain('healthy');
  });
});
