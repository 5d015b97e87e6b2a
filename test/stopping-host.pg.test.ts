/** A host that stops as at a reboot, and comes back. test/debian does that under systemd. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { Client } from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { HALT_SIGNAL, runningAgent } from '../src/common/process/launch.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { longTest } from '../src/system/testing/long-tests.ts';
import { TestCluster } from './support/cluster.ts';

let cluster: TestCluster;
const agentOf = (host: string) => runningAgent(agentDir(cluster.home, 'test', host));
const hasEvent = async (kind: string) => (await cluster.events()).some((one) => one.kind === kind);

beforeAll(async () => {
  cluster = await TestCluster.open();
  const port = cluster.firstPort;
  const each = (line: (n: number) => string) => `{ ${[1, 2, 3].map(line).join(', ')} }`;
  await cluster.up(`cluster: test
hosts: ${each((n) => `h${n}: { address: 127.0.0.${n}, port: ${port + n} }`)}
groups:
  main:
    storage: local
    commit: quorum
    router: { rw: ${port + 30}, ro: ${port + 31}, drain: 30s }
    members: ${each((n) => `n${n}: { host: h${n}, role: ${n === 1 ? 'primary' : 'replica'}, port: ${port + 20 + n} }`)}
`);
});
afterAll(() => cluster?.destroy());

async function session(host: string, endpoint = 'rw'): Promise<Client> {
  const uri = new URL(await cluster.uri('--endpoint', endpoint));
  Object.assign(uri, { hostname: `127.0.0.${host[1]}`, search: '' });
  const client = new Client(uri.href).on('error', () => undefined);
  await client.connect();
  onTestFinished(() => client.end());
  // A read that falls back to the primary would end with it.
  if (endpoint === 'ro')
    await expect
      .poll(async () => (await client.query('select pg_is_in_recovery() as replica')).rows)
      .toEqual([{ replica: true }]);
  return client;
}

test("the primary's host hands over, and breaks no transaction", async () => {
  const [writer, reader] = [await session('h2'), await session('h1', 'ro')];
  await writer.query('create unlogged table carts as select 1');
  await writer.query('begin; create table kept as select 1 as i');
  await reader.query('begin; select 1');
  process.kill((await agentOf('h1'))!.pid, HALT_SIGNAL);
  const isSwitching = async () => (await cluster.group()).operation !== null;
  await expect.poll(isSwitching).toBe(true);
  // Other switchovers give an idle transaction 0.2 s.
  await sleep(2_000);
  await writer.query('commit');

  const ownRouter = async () => (await cluster.group()).routers.find(({ host }) => host === 'h1');
  await expect.poll(ownRouter).toMatchObject({ error: { message: 'its host is stopping' } });
  // The leading agent keeps this event, and may be the one that stops.
  await expect
    .poll(() => cluster.events())
    .toContainEqual(
      expect.objectContaining({
        kind: 'unlogged-tables',
        message: expect.stringContaining('postgres.public.carts'),
      }),
    );
  await reader.query('select 1; commit');
  await expect.poll(() => agentOf('h1')).toBeNull();

  expect((await writer.query('update kept set i = 2')).rowCount).toBe(1);
  expect(await cluster.group()).toMatchObject({
    term: 2,
    results: [{ kind: 'switchover', ok: true }],
  });
  expect(await hasEvent('hand-over-skipped')).toBe(false);
});

longTest('`up` ends with the cause if a port has been taken meanwhile', async () => {
  const other = createServer((socket) => socket.destroy());
  await once(other.listen(cluster.firstPort + 21, '127.0.0.1'), 'listening');
  await cluster.must('agent', '--background');
  const { code, stderr } = await cluster.cli('up').finally(() => other.close());
  expect({ code, stderr }).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("n1 on h1 can't start"),
  });
  await cluster.must('up');
});

longTest("a replica's host waits for the readers of other routers, and gets no more", async () => {
  const { primary, members } = await cluster.group();
  const reader = await session(`h${primary![1]}`, 'ro');
  const server = async () => Number((await reader.query('show port')).rows[0].port);
  await reader.query('begin');
  const port = await server();
  const { host, name } = members.find((member) => member.port === port)!;
  expect(name).not.toBe(primary);
  process.kill((await agentOf(host))!.pid, HALT_SIGNAL);
  await expect
    .poll(async () => (await cluster.status()).agents)
    .toContainEqual(expect.objectContaining({ host, stopping: true }));
  await sleep(2_000);
  await reader.query('commit');
  expect(await server()).not.toBe(port);
  await expect.poll(() => agentOf(host)).toBeNull();
});
