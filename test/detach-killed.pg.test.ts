/**
 * Kills the agent of a standby while the standby is being promoted to a cluster of its own.
 * Afterwards, the standby must belong to exactly one of the two clusters, and the next attempt must
 * succeed.
 */
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { StatusDocument } from '../src/model/api.ts';
import type { Detachment } from '../src/model/report.ts';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { isAlive, sendSignal } from '../src/system/proc.ts';
import { adminDir, agentDir, memberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { loseAgent } from './support/host.ts';
import { askCluster } from './support/ask-cluster.ts';

const WAIT = { timeout: 90_000, interval: 100 };

const manifest = (cluster: TestCluster): string => `
cluster: old
engine: { kind: postgres, version: 15 }
hosts:
  h1: { address: 127.0.0.1, port: ${cluster.firstPort + 20} }
  h2: { address: 127.0.0.1, port: ${cluster.firstPort + 21} }
  h3: { address: 127.0.0.1, port: ${cluster.firstPort + 22} }
groups:
  main:
    storage: local
    settings: { shared_buffers: 16MB }
    members:
      n1: { host: h1, role: primary, port: ${cluster.firstPort} }
      s1: { host: h3, role: standby, port: ${cluster.firstPort + 1} }
`;

describe('a standby whose agent is killed while the standby is being detached', () => {
  let cluster: TestCluster;
  let home: string;
  let rows = 2;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest(cluster));
    home = memberDir(cluster.home, 'old', 'h3', 'main', 's1');
    await askMember(cluster, 'create table t (a int); insert into t values (1), (2)');
  });
  afterAll(() => cluster?.destroy());

  const detached = () =>
    existsSync(join(home, 'detached.json'))
      ? (JSON.parse(readFileSync(join(home, 'detached.json'), 'utf8')) as Detachment)
      : null;
  const owner = (dir: string): string =>
    (JSON.parse(readFileSync(join(dir, 'pgorbit.json'), 'utf8')) as { cluster: string }).cluster;
  const histories = (): string =>
    readdirSync(join(home, 'storage', 'data', 'pg_wal'))
      .filter((name) => name.endsWith('.history'))
      .join(' ');
  const ask = (name: string, sql: string) => askCluster(cluster, name, sql);
  const caughtUp = async (): Promise<void> => {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', 's1').catch(String), WAIT)
      .toBe(String(rows));
  };

  /**
   * Starts to detach s1 as cluster `name`, and kills its agent as soon as `moment` returns true.
   * With `held`, the checkpointer stays suspended, so that the promotion stalls at its checkpoint.
   */
  async function killedAt(name: string, moment: () => boolean, held: boolean): Promise<void> {
    await caughtUp();
    const checkpointer = Number(
      await askMember(
        cluster,
        "select pid from pg_stat_activity where backend_type = 'checkpointer'",
        's1',
      ),
    );
    sendSignal(checkpointer, 'SIGSTOP');
    const agent = (await runningAgent(agentDir(cluster.home, 'old', 'h3')))!;
    const promoting = cluster.start([
      'promote',
      's1',
      '--cluster',
      'old',
      '--as',
      name,
      '--timeout',
      '60s',
    ]);
    const seen = (): boolean => {
      try {
        return moment();
      } catch {
        // The file is being replaced.
        return false;
      }
    };
    try {
      await expect.poll(() => detached()?.owner.cluster, { ...WAIT, interval: 1 }).toBe(name);
      // If the agent answered before it is killed, the command would move the data away.
      promoting.child.kill('SIGSTOP');
      if (!held) sendSignal(checkpointer, 'SIGCONT');
      for (const end = performance.now() + 60_000; !seen() && performance.now() < end;)
        await sleep(1);
      expect(seen()).toBe(true);
      await loseAgent(agentDir(cluster.home, 'old', 'h3'));
      while (isAlive(agent)) await sleep(5);
    } finally {
      sendSignal(checkpointer, 'SIGCONT');
      await promoting.stop('SIGKILL');
    }
  }

  /**
   * Detaches s1 as cluster `name`. Verifies that the new cluster accepts writes, and that the old
   * cluster continues without s1.
   */
  async function promoted(name: string): Promise<void> {
    const made = await cluster.must<{ cluster: string; forgotten: boolean }>(
      'promote',
      's1',
      '--cluster',
      'old',
      '--as',
      name,
    );
    expect(made).toMatchObject({ cluster: name, forgotten: true });
    await ask(name, 'insert into t values (-1)');
    expect(owner(join(memberDir(cluster.home, name, 'h3', 'main', 's1'), 'storage'))).toBe(name);
    await askMember(cluster, `insert into t values (${++rows})`);
    const { status } = await cluster.must<{ status: StatusDocument }>('up', '--cluster', 'old');
    expect(status.groups[0]).toMatchObject({ state: 'healthy', members: [{ name: 'n1' }] });
    expect(status.groups[0]!.members).toHaveLength(1);
    expect(
      await askMember(
        cluster,
        "select count(*) from pg_replication_slots where slot_name like '%s1'",
      ),
    ).toBe('0');
    expect(await ask(name, 'select count(*) from t')).toBe(String(rows));
    expect(await ask(name, 'select count(*) from t where a = -1')).toBe('1');
  }

  /** Destroys cluster `name`, and adds a new s1 to the old cluster for the next test. */
  async function again(name: string): Promise<void> {
    await cluster.must('destroy', '--cluster', name, '--yes');
    await cluster.must(
      'add',
      'standby',
      '--cluster',
      'old',
      '--name',
      's1',
      '--host',
      'h3',
      '--port',
      String(cluster.firstPort + 1),
    );
  }

  test('before the promotion: it is still a standby of the old cluster, and the next attempt succeeds', async () => {
    await killedAt('dr1', () => detached() !== null, true);
    expect(detached()).toMatchObject({ done: false });
    expect(owner(join(home, 'storage'))).toBe('old');
    await cluster.must('up', '--cluster', 'old');
    await askMember(cluster, `insert into t values (${++rows})`);
    await caughtUp();
    await promoted('dr1');
    await again('dr1');
  });

  test('just after the promotion: an immediate attempt with another name succeeds', async () => {
    const before = histories();
    await killedAt('dr2', () => histories() !== before, true);
    expect(owner(join(home, 'storage'))).toBe('old');
    await promoted('dr2b');
    expect(existsSync(adminDir(cluster.home, 'dr2'))).toBe(false);
    await again('dr2b');
  });

  test('just after the promotion: without another attempt, it becomes a standby of the old cluster again', async () => {
    const before = histories();
    await killedAt('dr3', () => histories() !== before, true);
    await cluster.must('up', '--cluster', 'old');
    await askMember(cluster, `insert into t values (${++rows})`);
    await caughtUp();
    await expect
      .poll(() => cluster.member('s1'), WAIT)
      .toMatchObject({ role: 'standby', state: 'streaming', error: null });
  });

  test('after the new marker is written, but before detached.json is updated: the old cluster does not touch the data, and the next attempt succeeds', async () => {
    await killedAt('dr4', () => owner(join(home, 'storage')) === 'dr4', false);
    // Simulate a kill just before detached.json is updated. That moment is too short to hit.
    writeFileSync(join(home, 'detached.json'), JSON.stringify({ ...detached(), done: false }));
    const up = await cluster.cli('up', '--cluster', 'old', '--timeout', '25s');
    expect(up).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('s1 left this cluster'),
    });
    expect(owner(join(home, 'storage'))).toBe('dr4');
    await promoted('dr4');
  });
});
