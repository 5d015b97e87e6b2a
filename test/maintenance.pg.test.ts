/** A pause, stopped members, `promote: false` and `reads: false` (docs/guide/maintenance.md). */
import { readlinkSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { quorumManifest, sharedManifest } from './support/manifest.ts';
import { mustRun } from './support/program.ts';

const SOON = { timeout: 60_000 };

/** Returns a function that runs pg_ctl on the data of a member that is running now. */
async function pgCtlFor(cluster: TestCluster, member: string) {
  const { pid } = await cluster.member(member);
  const { uid, gid } = statSync(`/proc/${pid}`);
  const program = join(dirname(readlinkSync(`/proc/${pid}/exe`)), 'pg_ctl');
  const data = readlinkSync(`/proc/${pid}/cwd`);
  // With the home folder of another account, libpq would fail to look for a certificate there.
  const env = { HOME: data, PATH: process.env['PATH'] };
  return (action: string) =>
    mustRun(program, ['-D', data, '-l', '/dev/null', action], { uid, gid, env });
}

async function becomes(cluster: TestCluster, member: string, state: string): Promise<void> {
  await expect.poll(async () => (await cluster.member(member)).state, SOON).toBe(state);
}

async function refusal(cluster: TestCluster, ...args: string[]): Promise<string> {
  const { code, json } = await cluster.cli(...args, '--json');
  const { error } = json as { error?: { code: string; message: string } };
  return `${code} ${error?.code}: ${error?.message}`;
}

describe('three replicas with quorum commit', () => {
  let cluster: TestCluster;
  const manifest = (keysOfN3 = ''): string =>
    quorumManifest({ firstPort: cluster.firstPort })
      .replace('role: logger', `role: replica${keysOfN3}`)
      .replace(
        '    members:',
        `    router: { rw: ${cluster.firstPort + 30}, ro: ${cluster.firstPort + 31}, split: ${cluster.firstPort + 32} }\n    members:`,
      );

  let readUri: string | undefined;
  async function reader(): Promise<string> {
    readUri ??= await cluster.uri('--endpoint', 'ro');
    const client = await connectTo(targetsOf(readUri)[0]!, {
      connectMs: 30_000,
      queryMs: 30_000,
    });
    try {
      return (await client.query('show cluster_name')).rows[0].cluster_name;
    } finally {
      drop(client);
    }
  }

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest());
  });
  afterAll(() => cluster?.destroy());

  test('a pause leaves the servers to the administrator', async () => {
    const pgCtl = await pgCtlFor(cluster, 'n2');
    const paused = { since: expect.stringMatching(/^\d{4}-/), unconfirmed: [] };
    expect(await cluster.must('pause')).toMatchObject({ status: { paused } });
    await pgCtl('stop');
    await cluster.kill('n1');
    await becomes(cluster, 'n1', 'stopped');
    expect(await refusal(cluster, 'set', 'work_mem=5MB')).toMatch(/^3 paused/);
    const check = await cluster.cli('status', '--check');
    expect(check).toMatchObject({ code: 1, stdout: expect.stringContaining('Paused since') });
    expect(await cluster.group()).toMatchObject({ primary: 'n1', term: 1 });
    expect(Object.keys(await cluster.pids())).toEqual(['n3']);

    await pgCtl('start');
    await cluster.must('start', 'n1');
    await cluster.waitHealthy();
    expect(await askMember(cluster, 'select pg_is_in_recovery()', 'n2')).toBe('true');
    expect(await cluster.member('n2')).toMatchObject({ problems: [], pendingRestart: [] });
    expect(await cluster.must('status', '--check')).toMatchObject({
      paused,
      groups: [{ primary: 'n1' }],
    });

    await pgCtl('stop');
    await becomes(cluster, 'n2', 'stopped');
    await cluster.must('resume');
    expect(await cluster.waitHealthy()).not.toHaveProperty('paused');
  });

  test('a stopped member stays stopped while the keys of another change without a restart', async () => {
    await cluster.must('stop', 'n2');
    expect(await refusal(cluster, 'stop', 'n1')).toMatch(/^3 unsafe: n1 is the primary/);
    expect(await refusal(cluster, 'stop', 'n3')).toMatch(/^3 unsafe: .* could not commit/);
    await expect.poll(reader, SOON).toBe('n3');
    const pids = await cluster.pids();
    await cluster.up(manifest(', promote: false, reads: false'));
    await expect.poll(reader, SOON).toBe('n1');
    expect(await cluster.pids()).toEqual(pids);
    expect((await cluster.cli('status')).stdout).toMatch(/n2 .* stopped on request/);
    expect(await refusal(cluster, 'switchover', '--to', 'n3')).toMatch(
      /^3 unsafe: .*promote: false/,
    );
  });

  test('the new primary gets the commits that only a replica with `promote: false` has', async () => {
    await askMember(cluster, 'create table late as select 42 as answer');
    await cluster.must('pause');
    await (
      await pgCtlFor(cluster, 'n3')
    )('stop');
    await cluster.killWithAgent('n1');
    // The agent of n1 may have been the leading one.
    const start = () => cluster.call('POST /v1/member/start', { group: 'main', member: 'n2' });
    await expect.poll(start, SOON).toEqual({});
    await becomes(cluster, 'n2', 'catching-up');
    expect(await cluster.status()).toMatchObject({ paused: {}, groups: [{ primary: 'n1' }] });
    await cluster.must('resume');
    await becomes(cluster, 'n2', 'running');
    expect(await askMember(cluster, 'select answer from late', 'n2')).toBe('42');
  });
});

describe('other members and storage', () => {
  async function open(manifest: (cluster: TestCluster) => string): Promise<TestCluster> {
    const cluster = await TestCluster.open();
    onTestFinished(() => cluster.destroy());
    await cluster.up(manifest(cluster));
    return cluster;
  }

  test('a logger, a standby and the primary are stopped, and a pause outlasts `down`', async () => {
    const cluster = await open(
      ({ firstPort }) =>
        `${quorumManifest({ firstPort })}      s1: { host: h1, role: standby, port: ${firstPort + 25} }\n`,
    );
    for (const member of ['n3', 's1', 'n1']) await cluster.must('stop', member, '--force');
    expect(Object.keys(await cluster.pids())).toEqual(['n2']);
    expect(await refusal(cluster, 'up')).toMatch(/^1 unhealthy/);
    for (const member of ['n1', 's1', 'n3']) await cluster.must('start', member);
    await cluster.waitHealthy();

    await cluster.must('pause');
    await cluster.must('switchover', '--to', 'n2');
    await cluster.must('restart');
    await cluster.must('standby', 'reinit', 's1');
    await cluster.must('up');
    await cluster.must('down');
    expect((await cluster.cli('status', '--check')).code).toBe(1);
    expect(await refusal(cluster, 'up')).toMatch(/^3 paused/);
    expect(await cluster.pids()).toEqual({});
    await cluster.must('start', 'n2');
    await cluster.must('resume');
    expect((await cluster.waitHealthy()).groups[0]!.primary).toBe('n2');
  });

  test('on a shared volume, a lagging replica takes over in place of one with `promote: false`', async () => {
    const cluster = await open(({ firstPort, volume }) =>
      sharedManifest({ firstPort, volume, hosts: 1 }).replace(
        'n2: { host: h1, role: replica',
        '$&, promote: false',
      ),
    );
    await cluster.must('stop', 'n3');
    await askMember(cluster, 'create table late as select 42 as answer');
    await cluster.must('pause');
    await cluster.kill('n1');
    await cluster.must('start', 'n3');
    await cluster.must('resume');
    expect((await cluster.waitHealthy()).groups[0]!.primary).toBe('n3');
    expect(await askMember(cluster, 'select answer from late')).toBe('42');
  });
});
