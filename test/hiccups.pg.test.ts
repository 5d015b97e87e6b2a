/**
 * With the default timeouts, a silence costs a pause, and a primary is ended only when it is being
 * replaced. The group `main` has a rival for its primary, and the group `lone` has none.
 */
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { activityOf } from '../src/system/activity.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { withDescendants } from '../src/system/proc.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { signal } from './support/host.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.open();
  const port = cluster.firstPort;
  await cluster.up(`cluster: test
engine: { kind: postgres, version: ${EMBEDDED_18} }
hosts:
${[1, 2, 3].map((i) => `  h${i}: { address: 127.0.0.1, port: ${port + i} }`).join('\n')}
groups:
  main:
    storage: local
    commit: async
    router: { hosts: [h1], rw: ${port + 35}, ro: ${port + 36}, split: ${port + 37} }
    settings: { shared_buffers: 16MB }
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h2, port: ${port + 21} }
  lone:
    storage: local
    settings: { shared_buffers: 16MB }
    members: { l1: { host: h1, role: primary, port: ${port + 22} } }
`);
});
afterAll(() => cluster?.destroy());

const main = async () =>
  (await cluster.call('GET /v1/status', {})).groups.find(({ name }) => name === 'main')!;
const primaryPid = async () => (await main()).members.find(({ name }) => name === 'n1')!.pid!;
const agentPid = async (host: string) =>
  (await runningAgent(agentDir(cluster.home, cluster.name, host)))?.pid;
const kinds = async () => (await cluster.events()).map(({ kind }) => kind);
const statesOf = (pid: number) => [
  ...new Set(withDescendants([pid]).flatMap((one) => activityOf(one)?.state ?? [])),
];

const uris: Record<string, Promise<string>> = {};

async function session(...where: string[]): Promise<Client> {
  const uri = await (uris[where.join(' ')] ??= cluster.uri(...where));
  const client = await connectTo(targetsOf(uri)[0]!, { connectMs: 20_000 });
  onTestFinished(() => drop(client));
  return client;
}

/** Pauses these agents until the returned function is called. */
async function pause(...hosts: string[]): Promise<() => void> {
  const pids = (await Promise.all(hosts.map(agentPid))) as number[];
  const resume = () => signal(pids, 'SIGCONT');
  onTestFinished(resume);
  signal(pids, 'SIGSTOP');
  return resume;
}

test('a short pause of the agent ends no session', async () => {
  const client = await session('--member', 'n1');
  await client.query('create temporary table kept as select 1 as one');
  const resume = await pause('h1');
  await sleep(3_000);
  resume();
  await cluster.waitHealthy();
  expect((await client.query('table kept')).rows).toEqual([{ one: 1 }]);
  expect(await main()).toMatchObject({ term: 1, primary: 'n1' });
  expect(await kinds()).not.toContain('primary-stopped');
});

test('without a majority the primary is suspended, stays so under a new agent, and goes on', async () => {
  const pid = await primaryPid();
  const [direct, tied, routed, lone] = await Promise.all([
    session('--member', 'n1'),
    session('--group', 'main'),
    session('--group', 'main'),
    session('--member', 'l1'),
  ]);
  await tied.query('create temporary table kept as select 1 as one');
  await direct.query('create table t (i int)');
  const resume = await pause('h2', 'h3');
  await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
  let answered = 0;
  const waiting = [direct, tied, routed].map((client) =>
    client.query('insert into t values (1)').then(() => (answered += 1)),
  );

  const first = (await agentPid('h1'))!;
  signal([first], 'SIGKILL');
  await expect.poll(async () => [first, undefined].includes(await agentPid('h1'))).toBe(false);
  await sleep(3_000);
  expect({ answered, states: statesOf(pid) }).toEqual({ answered: 0, states: ['stopped'] });
  await lone.query('create table written_meanwhile ()');

  resume();
  await Promise.all(waiting);
  await cluster.waitHealthy();
  expect((await tied.query('select one, (select count(*)::int from t) from kept')).rows).toEqual([
    { one: 1, count: 3 },
  ]);
  expect([await primaryPid(), (await main()).term]).toEqual([pid, 1]);
  expect(await kinds()).toEqual(expect.arrayContaining(['primary-suspended', 'primary-continued']));
});

test('an agent that comes back without a majority suspends its running primary', async () => {
  const pid = await primaryPid();
  const first = (await agentPid('h1'))!;
  const resume = await pause('h2', 'h3');
  signal([first], 'SIGKILL');
  await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
  resume();
  await cluster.waitHealthy();
  expect([await primaryPid(), (await main()).term]).toEqual([pid, 1]);
});

test('a suspended primary that has been replaced never runs again, and its router moves on', async () => {
  const pid = await primaryPid();
  const [direct, routed] = [await session('--member', 'n1'), await session('--group', 'main')];
  const resumeOthers = await pause('h2', 'h3');
  await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
  await sleep(1_000);
  const resumeOwn = await pause('h1');
  const late = direct.query('insert into t values (2)').then(
    () => 'acknowledged',
    () => 'ended',
  );
  const refused = routed.query('insert into t values (3)').catch((error) => error);
  resumeOthers();
  const primary = async () =>
    (await cluster.call('GET /v1/status', {}, 'h2')).groups.find(({ name }) => name === 'main')!
      .primary;
  await expect.poll(primary).toBe('n2');
  // Without its agent, the router can't hear of the new primary.
  expect(await refused).toMatchObject({
    code: '57P03',
    detail: expect.stringContaining("this host's agent is down or cut off"),
  });
  resumeOwn();
  expect(await late).toBe('ended');
  await cluster.waitHealthy();
  const next = await session('--group', 'main');
  expect((await next.query('select inet_server_port(), max(i) from t')).rows).toEqual([
    { inet_server_port: cluster.firstPort + 21, max: 1 },
  ]);
  const said = (await cluster.events()).map(({ message }) => message).join('\n');
  expect(said).toContain('stopped n1 at once: it is not the primary of term 2');
  expect(said).not.toContain('crashed');
});

test('a statement that waits for a suspended primary runs once, on its successor', async () => {
  await cluster.must('switchover', '--group', 'main', '--to', 'n1');
  await cluster.waitHealthy();
  const pid = await primaryPid();
  const routed = await session('--group', 'main');
  const resume = await pause('h2', 'h3');
  await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
  await sleep(1_000);
  const held = routed.query('insert into t values (4) returning inet_server_port()');
  // The agent of h1 goes on, so its router is informed throughout the failover.
  signal(withDescendants([pid]), 'SIGKILL');
  resume();
  expect((await held).rows).toEqual([{ inet_server_port: cluster.firstPort + 21 }]);
  expect((await routed.query('select i from t where i > 1')).rows).toEqual([{ i: 4 }]);
});
