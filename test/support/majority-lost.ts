/** The quorum group `old`, which loses hosts and gets them back. */
import { randomUUID } from 'node:crypto';
import { expect, vi } from 'vitest';
import type { StatusDocument } from '../../src/model/api.ts';
import { askMember } from './ask.ts';
import type { TestCluster } from './cluster.ts';
import { processesOf, signal } from './host.ts';
import { quorumManifest } from './manifest.ts';
import { askCluster } from './ask-cluster.ts';

export const WAIT = { timeout: 60_000, interval: 200 };

/** Creates the cluster, with two rows in the table t of n1 and n2. */
export async function createOld(cluster: TestCluster): Promise<void> {
  await cluster.up(
    quorumManifest({
      cluster: 'old',
      version: 18,
      firstPort: cluster.firstPort,
      settings: { shared_buffers: '32MB' },
    }),
  );
  await askMember(cluster, 'create table t (a int); insert into t values (1), (2)');
  // expect.poll() does not work in beforeAll().
  await vi.waitFor(
    async () => expect(await askMember(cluster, 'select count(*) from t', 'n2')).toBe('2'),
    WAIT,
  );
}

export const detach = (cluster: TestCluster): Promise<unknown> =>
  cluster.call(
    'POST /v1/detach',
    { group: 'main', member: 'n2', owner: { cluster: 'saved', clusterId: randomUUID() } },
    'h2',
  );

/**
 * Kills everything on the given hosts at the same moment: the agents and the servers of their
 * members.
 */
export async function lose(cluster: TestCluster, ...hosts: string[]): Promise<void> {
  signal((await Promise.all(hosts.map((host) => processesOf(cluster, host)))).flat(), 'SIGKILL');
  await expect
    .poll(
      () =>
        cluster.call('GET /v1/status', {}).then(
          () => 'led',
          () => 'not led',
        ),
      WAIT,
    )
    .toBe('not led');
}

/**
 * The other hosts return and continue as the old cluster, without the member that was detached.
 */
export async function returned(
  cluster: TestCluster,
  member: string,
  primary: string,
  rows: string,
): Promise<void> {
  await cluster.must('agent', '--background', '--cluster', 'old');
  await expect
    .poll(() => cluster.cli('up', '--cluster', 'old', '--timeout', '8s'), WAIT)
    .toMatchObject({
      code: 4,
      stderr: expect.stringContaining(`${member} left this cluster`),
    });
  await expect.poll(async () => (await cluster.group()).primary, WAIT).toBe(primary);
  await cluster.must('remove', member, '--cluster', 'old', '--yes');
  await expect
    .poll(
      async () => (await cluster.must<StatusDocument>('status', '--cluster', 'old')).groups[0],
      WAIT,
    )
    .toMatchObject({ state: 'healthy', primary });
  expect(await askCluster(cluster, 'old', 'select count(*) from t')).toBe(rows);
}
