/**
 * Only one copy of the data of a quorum group survives. With --force it becomes a cluster of its
 * own. If the other members return, they continue as the old cluster and never use that copy.
 */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import type { StatusDocument } from '../src/model/api.ts';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { isAlive, sendSignal } from '../src/system/proc.ts';
import { agentDir, memberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { loseAgent, processesOf, signal } from './support/host.ts';
import { quorumManifest } from './support/manifest.ts';

const WAIT = { timeout: 60_000, interval: 50 };

describe('a quorum group whose majority is lost', () => {
  let cluster: TestCluster;

  beforeEach(async () => {
    cluster = await TestCluster.open();
    await cluster.up(
      quorumManifest({
        cluster: 'old',
        version: 18,
        firstPort: cluster.firstPort,
        settings: { shared_buffers: '32MB' },
      }),
    );
    await askMember(cluster, 'create table t (a int); insert into t values (1), (2)');
    await caughtUp();
  });
  afterEach(() => cluster?.destroy());

  const ask = async (name: string, sql: string): Promise<string | null> =>
    (
      await cluster.must<{ results: { rows: (string | null)[][] }[] }>(
        'sql',
        '--cluster',
        name,
        '-c',
        sql,
      )
    ).results.at(-1)!.rows[0]?.[0] ?? null;

  async function caughtUp(): Promise<void> {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 'n2').catch(String), WAIT)
      .toBe('2');
  }

  const detach = (): Promise<unknown> =>
    cluster.call(
      'POST /v1/detach',
      { group: 'main', member: 'n2', owner: { cluster: 'saved', clusterId: randomUUID() } },
      'h2',
    );

  /**
   * Kills everything on the given hosts at the same moment: the agents and the servers of their
   * members.
   */
  async function lose(...hosts: string[]): Promise<void> {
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
  async function returned(member: string, primary: string, rows: string): Promise<void> {
    await cluster.must('agent', '--background', '--cluster', 'old');
    await expect
      .poll(() => cluster.cli('up', '--cluster', 'old', '--timeout', '8s'), WAIT)
      .toMatchObject({
        code: 4,
        stderr: expect.stringContaining(`${member} left this cluster`),
      });
    await expect.poll(async () => (await cluster.group()).primary, WAIT).toBe(primary);
    await cluster.must('remove', member, '--cluster', 'old');
    await expect
      .poll(
        async () => (await cluster.must<StatusDocument>('status', '--cluster', 'old')).groups[0],
        WAIT,
      )
      .toMatchObject({ state: 'healthy', primary });
    expect(await ask('old', 'select count(*) from t')).toBe(rows);
  }

  test('the remaining replica continues alone, and gets new members', async () => {
    expect(await cluster.cli('promote', 'n2', '--as', 'saved', '--force')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('n2 is a replica, not a standby'),
    });
    // Ask the agent directly, as a CLI would that cannot reach the other agents.
    await expect(detach()).rejects.toThrow('the agents of old have a majority');
    await cluster.waitHealthy({ members: 3 });
    await lose('h1', 'h3');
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
    await ask('saved', 'insert into t values (3)');
    expect(await ask('saved', 'select count(*) from t')).toBe('3');
    await cluster.must('add', 'replica', '--cluster', 'saved', '--name', 'r1');
    expect(await ask('saved', 'select count(*) from pg_stat_replication')).toBe('1');
    await returned('n2', 'n1', '2');
    expect(await ask('saved', 'select count(*) from t')).toBe('3');
  });

  test('the remaining primary continues alone on a new timeline', async () => {
    await cluster.must('add', 'database', 'shop');
    await lose('h2', 'h3');
    expect(await cluster.must('promote', 'n1', '--as', 'saved', '--force')).toMatchObject({
      cluster: 'saved',
      leftBehind: ['the declarations of roles and databases'],
      recoveryPoint: { timeline: 1 },
    });
    await ask('saved', 'insert into t values (3)');
    expect(await ask('saved', 'select count(*) from t')).toBe('3');
    expect(await ask('saved', 'select timeline_id from pg_control_checkpoint()')).toBe('2');
    await returned('n1', 'n2', '2');
  });

  test("the remaining primary takes the cluster's place, and can replace the inherited credentials", async () => {
    await lose('h2', 'h3');
    await cluster.must('promote', 'n1', '--as', 'saved', '--force', '--take-over', '--yes');
    expect(await runningAgent(agentDir(cluster.home, 'old', 'h1'))).toBeNull();
    expect(await cluster.must('status')).toMatchObject({
      cluster: 'saved',
      agents: [{ port: cluster.firstPort }],
    });
    const inherited = await cluster.must('ca');
    await cluster.must('rotate', 'credentials');
    expect(await cluster.must('ca')).not.toEqual(inherited);
    expect(await ask('saved', 'insert into t values (3); select count(*) from t')).toBe('3');
  });

  test('if the agent is killed during the detach, the promoted member does not return to the old cluster, and the next attempt succeeds', async () => {
    const checkpointer = Number(
      await askMember(
        cluster,
        "select pid from pg_stat_activity where backend_type = 'checkpointer'",
        'n2',
      ),
    );
    await expect(detach()).rejects.toThrow('the agents of old have a majority');
    await cluster.waitHealthy({ members: 3 });
    await lose('h1', 'h3');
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
      for (
        const end = performance.now() + 60_000;
        !existsSync(promoted) && performance.now() < end;
      )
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
    await ask('old', 'insert into t values (4)');
    expect(await cluster.member('n2')).toMatchObject({
      state: 'stopped',
      error: {
        message: 'n2 has begun to become the cluster saved, and takes no part here any more',
      },
    });
    await lose('h1', 'h3');
    await cluster.must('promote', 'n2', '--as', 'saved', '--force');
    expect(await ask('saved', "select string_agg(a::text, ' ' order by a) from t")).toBe('1 2');
    await returned('n2', 'n1', '3');
  });
});
