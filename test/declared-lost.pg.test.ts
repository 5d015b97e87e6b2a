/** What a running cluster makes of the lock-outs in S3. worst-day has the take-over, with a folder. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Receiver } from '../src/agent/notify/testing/receiver.ts';
import { lockOut } from '../src/backup/owner.ts';
import { SystemFolder } from '../src/backup/repository.ts';
import { TestS3 } from '../src/backup/testing/s3-server.ts';
import { signLockOut } from '../src/common/identity/lock-out.ts';
import type { LockOut } from '../src/model/lock-out.ts';
import { cleanUpIn } from '../src/system/testing/fixtures.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { BY_COMMAND } from './support/three-machines.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const receiver = new Receiver();
const cleanup = cleanUpIn(afterAll);
let cluster: TestCluster;
let s3: TestS3;
let signed: LockOut;

const group = async () => (await cluster.call('GET /v1/status', {})).groups[0]!;
const alerts = (code: string) => receiver.alerts('/json').filter((one) => one.includes(code));
const DOWN = {
  reasons: [{ code: 'declared-lost', subject: 'saved' }],
  members: HOSTS.map(() => ({ pid: null, state: 'stopped' })),
};

async function write(statement: LockOut): Promise<void> {
  const [system] = await SystemFolder.all(s3.store());
  await lockOut(system!, { cluster: 'saved', clusterId: 'new' }, statement);
}

async function restartAgents(): Promise<void> {
  await Promise.all(HOSTS.map((host) => cluster.killAgent(host)));
  await cluster.must('agent', '--background');
}

beforeAll(async () => {
  s3 = await TestS3.start(cleanup);
  const { bucket, prefix, endpoint } = s3.settings();
  const keys = { PGORBIT_S3_ACCESS_KEY_ID: 'S3RVER', PGORBIT_S3_SECRET_ACCESS_KEY: 'S3RVER' };
  cluster = await TestCluster.open({ env: { PGORBIT_S3_ENDPOINT: endpoint, ...keys } });
  const { origin } = await receiver.listen();
  const backup = `{ to: 's3://${bucket}/${prefix}', full: sunday 02:30 }`;
  await cluster.up(
    `${quorumManifest({ firstPort: cluster.firstPort, version: 18, backup })}notify: [{ url: '${origin}/json' }]\n`,
  );
  await askMember(cluster, 'create table t (a int); insert into t values (1)');
  await vi.waitUntil(async () => {
    const { backups } = await group();
    return backups?.running === null && backups.last !== null;
  }, BY_COMMAND);
  const [{ document }, { secrets }] = await Promise.all([
    cluster.call('GET /v1/cluster', {}),
    cluster.call('GET /v1/secrets', {}),
  ]);
  signed = signLockOut({ lost: document!.id, successor: 'saved', at: '2027-01-01' }, secrets!);
});
afterAll(async () => {
  receiver.close();
  await cluster?.destroy();
});

test('a lock-out with a wrong signature only alerts', async () => {
  await write({ ...signed, at: '2027-01-02' });
  await expect.poll(() => alerts('-failing'), BY_COMMAND).not.toEqual([]);
  expect(JSON.stringify(receiver.received)).toContain('saved has taken its place');
  expect(await askMember(cluster, 'insert into t values (2); select sum(a) from t')).toBe('3');
  expect(alerts('declared-lost')).toEqual([]);
});

test('a signed one stops the cluster, which stays down without the repository', async () => {
  await write(signed);
  await expect.poll(group, { ...BY_COMMAND, timeout: 120_000 }).toMatchObject(DOWN);
  await expect.poll(() => alerts('declared-lost')).toContain('firing declared-lost saved');

  s3.fault = () => ({ kind: 'status', status: 403, code: 'AccessDenied' });
  await cluster.must('down');
  expect((await cluster.cli('status')).stdout).toMatch(
    /declared lost[^]*#the-cluster-was-declared/,
  );
  expect(await cluster.cli('up')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('pgorbit resume --overrule-lock-out'),
  });
  await expect.poll(group, BY_COMMAND).toMatchObject(DOWN);
  s3.fault = () => null;
});

test('one command overrules it for good', async () => {
  await cluster.must('resume', '--overrule-lock-out');
  const sum = () => cluster.cli('sql', '-c', 'update t set a = a; select sum(a) + 39 from t');
  await expect.poll(sum, BY_COMMAND).toMatchObject({ stdout: expect.stringContaining('42') });
  await expect.poll(() => alerts('declared-lost').at(-1)).toBe('resolved declared-lost saved');
  expect(await cluster.cli('resume', '--overrule-lock-out')).toMatchObject({ code: 2 });

  // New agents read the repository again.
  await restartAgents();
  await expect
    .poll(async () => (await group()).archive?.error?.message, BY_COMMAND)
    .toContain('saved has taken its place');
  await cluster.must('backup', '--take-over');
  await cluster.waitHealthy({ members: 3 });
  expect(alerts('declared-lost').at(-1)).toBe('resolved declared-lost saved');
});
