/** With a manifest that names only hosts and members, commits are given up only on a person's word. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { serverChildren } from '../src/engine/children.ts';
import { sendSignal } from '../src/system/proc.ts';
import { command, TestPostgres } from '../src/wal/testing/postgres.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { mustRun } from './support/program.ts';
import { runAt } from './support/transfers.ts';

const ROWS = "select string_agg(v, ' ') from t";

let cluster: TestCluster;

const hostsAt = (port: number) =>
  `hosts: { ${[0, 1, 2].map((i) => `h${i + 1}: { address: 127.0.0.1, port: ${port + i} }`).join(', ')} }`;
const groupOf = async (name: string) =>
  (await cluster.status()).groups.find((group) => group.name === name)!;

/** Runs `work` while no replica gets the WAL of the member. */
async function unreplicated(group: string, member: string, work: () => Promise<unknown>) {
  const { pid } = (await groupOf(group)).members.find(({ name }) => name === member)!;
  const senders = serverChildren(pid!).filter(({ title }) => title.includes('walsender'));
  expect(senders).not.toEqual([]);
  for (const sender of senders) sendSignal(sender.pid, 'SIGSTOP');
  await work();
  return () =>
    [pid!, ...senders.map((one) => one.pid)].forEach((one) => sendSignal(one, 'SIGKILL'));
}

/** Starts a server on a copy, without any setting of its own. Returns the rows and its workers. */
async function readKept(folder: string): Promise<string> {
  const server = await TestPostgres.create((await cluster.group()).major!);
  onTestFinished(() => server.destroy());
  await server.stop();
  await rm(server.data, { recursive: true });
  await mustRun('cp', ['-aL', join(folder, 'data'), server.data]);
  await rm(join(server.data, 'postmaster.pid'), { force: true });
  await writeFile(join(server.data, 'pg_hba.conf'), 'local all all trust');
  const control = (...args: string[]) =>
    command(join(server.bin, 'pg_ctl'), ['-D', server.data, '-l', `${server.dir}/kept`, ...args]);
  await control('start', '-o', `-p ${server.port}`);
  try {
    const text = `select (${ROWS}) || ' ' || current_setting('max_worker_processes')`;
    const uri = `postgresql://postgres@%2Ftmp:${server.port}/postgres`;
    await expect.poll(() => runAt(uri, 'select')).toBeDefined();
    return (await runAt(uri, text))[0]![0] as string;
  } finally {
    await control('stop', '-m', 'immediate');
  }
}

describe('a group with two voters', () => {
  const sql = (text: string) => askMember(cluster, text);
  const walLost = async (member: string) =>
    (await cluster.member(member)).problems.find(({ code }) => code === 'wal-lost');

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const port = cluster.firstPort;
    await cluster.up(`cluster: test
${hostsAt(port)}
groups:
  main:
    storage: local
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h2, port: ${port + 21} }
`);
    await sql('create table t (v text)');
  });
  afterAll(() => cluster?.destroy());

  test('is healthy, and says how to get a failover', async () => {
    const { code, stdout } = await cluster.cli('status', '--check');
    expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining('add logger') });
  });

  test('loses no commit in a crash, and keeps nothing aside', async () => {
    (await unreplicated('main', 'n1', () => sql("insert into t values ('crash')")))();
    await expect.poll(() => cluster.group()).toMatchObject({ term: 2, state: 'healthy' });
    expect(await sql(ROWS)).toBe('crash');
    await cluster.must('switchover', '--to', 'n2');
    await cluster.waitHealthy({ members: 2 });
  });

  test('stays down after a lost machine, and keeps what a forced promotion leaves', async () => {
    const insert = "insert into t values ('only' || '-here')";
    const crash = await unreplicated('main', 'n2', () => sql(insert));
    await cluster.killAgent('h2');
    crash();
    await expect
      .poll(() => cluster.group())
      .toMatchObject({ state: 'down', reason: expect.stringContaining('promote n1 --force') });
    await expect
      .poll(async () => (await cluster.events()).map(({ kind }) => kind))
      .toContain('failover-withheld');
    expect(await cluster.cli('promote', 'n1', '--force')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('commits that n1 has not received are given up'),
    });
    expect(await sql(ROWS)).toBe('crash');

    await cluster.must('up');
    await expect.poll(() => walLost('n2')).toBeDefined();
    const folder = /former data are in (\S+) on h2/.exec((await walLost('n2'))!.hint!)![1]!;
    expect((await cluster.group()).state).toBe('degraded');
    expect(await readKept(folder)).toBe('crash only-here 0');
    expect(await cluster.cli('scale', '--replicas', '0')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining(folder),
    });
    await rm(folder, { recursive: true });
    await cluster.waitHealthy({ members: 2 });
  });

  test('gets new data with `reinit --accept-loss`', async () => {
    await cluster.must('reinit', 'n2', '--accept-loss');
    await cluster.waitHealthy({ members: 2 });
    expect(await askMember(cluster, ROWS, 'n2')).toBe('crash');
  });

  test('commits by quorum with a third voter, and until that is removed', async () => {
    const port = String(cluster.firstPort + 22);
    await cluster.must('add', 'logger', '--host', 'h3', '--port', port);
    expect(await cluster.group()).toMatchObject({ commit: 'quorum', reasons: [] });
    expect(await sql('show synchronous_standby_names')).toMatch(/^ANY 1 \("n2@\d+", "n3@\d+"\)$/);
    await cluster.must('remove', 'n3', '--yes');
    expect(await sql('show synchronous_standby_names')).toBe('');
  });
});

describe('a datanode with a written `commit: async`', () => {
  let uri: string;
  const total = async () => Number((await runAt(uri, 'select sum(money) from accounts'))[0]![0]);
  const transfer = () =>
    runAt(
      uri,
      'begin',
      'update accounts set money = money - 30 where id = 0',
      'update accounts set money = money + 30 where id = 1',
      'commit',
    );

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const port = cluster.firstPort;
    await cluster.up(`cluster: test
${hostsAt(port)}
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1, dn2], coordinators: { co1: { host: h1, port: ${port + 35} } } }
    members: { g1: { host: h1, role: primary, port: ${port + 20} } }
  dn1:
    storage: local
    commit: async
    members:
      a1: { host: h2, role: primary, port: ${port + 21} }
      a2: { host: h3, port: ${port + 22} }
  dn2:
    storage: local
    members: { b1: { host: h1, role: primary, port: ${port + 23} } }
`);
    uri = await cluster.uri();
    await runAt(
      uri,
      'create table accounts (id int primary key, money int) distribute by modulo (id)',
      'insert into accounts values (0, 100), (1, 100)',
    );
  });
  afterAll(() => cluster?.destroy());

  test('keeps its half of a transaction in a crash', async () => {
    (await unreplicated('dn1', 'a1', transfer))();
    await expect.poll(() => groupOf('dn1')).toMatchObject({ term: 2, state: 'healthy' });
    await expect.poll(() => total().catch(String)).toBe(200);
  });

  test('is promoted only by force, and is then degraded until `verify --accept-loss`', async () => {
    const crash = await unreplicated('dn1', 'a1', transfer);
    await cluster.killAgent('h2');
    crash();
    await expect.poll(async () => (await groupOf('dn1')).reason).toContain('promote a2 --force');
    await cluster.must('promote', 'a2', '--force');
    const codes = async () => (await groupOf('dn1')).reasons?.map(({ code }) => code);
    await expect.poll(codes).toContain('loss-open');
    await cluster.must('verify');
    expect(await codes()).toContain('loss-open');
    await cluster.must('verify', '--accept-loss');
    await expect.poll(codes).not.toContain('loss-open');
  });
});
