/** Sets up several machines with `router: true`. Each machine is a PGORBIT_HOME of its own. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { connectTo, targetsOf } from './support/connect.ts';
import { endAgents } from './support/leftovers.ts';

// No other test uses these addresses, so the ports that pgorbit chooses stay free.
const ADDRESSES = ['127.0.22.1', '127.0.22.2', '127.0.22.3'];
const MANIFEST = `cluster: test
hosts: { h1: ${ADDRESSES[0]}, h2: ${ADDRESSES[1]} }
groups:
  main:
    storage: local
    router: true
    members: { n1: { host: h1, role: primary }, n2: { host: h2 } }
`;

const machines: TestCluster[] = [];
beforeAll(async () => {
  for (const address of ADDRESSES)
    machines.push(await TestCluster.open({ env: { PGORBIT_LOCAL_ADDRESSES: address } }));
});
afterAll(async () => {
  for (const machine of machines) await endAgents(machine.folder);
  for (const machine of machines.toReversed()) await machine.destroy();
});

/** Runs a query through the router of every host, and returns the hosts. */
async function answeringRouters(first: TestCluster): Promise<string[]> {
  const { uri } = await first.must<{ uri: string }>('uri');
  const { routers } = await first.group();
  for (const { address, ports } of routers) {
    const client = await connectTo({ ...targetsOf(uri)[0]!, host: address, port: ports.rw! });
    expect((await client.query('select pg_is_in_recovery() as r')).rows).toEqual([{ r: false }]);
    await client.end();
  }
  return routers.map(({ host }) => host);
}

test('the first `up` invites the other machine, and ends when its router runs', async () => {
  const [first, second] = machines as [TestCluster, TestCluster];
  await writeFile(join(first.folder, 'work', 'pgorbit.yaml'), MANIFEST);
  const up = first.start(['up']);
  let printed = '';
  up.child.stdout!.on('data', (text: string) => (printed += text));
  await expect.poll(() => printed).toMatch(/pgorbit agent --join \S+\s/);
  await second.must('agent', '--join', /pgorbit agent --join (\S+)/.exec(printed)![1]!);
  expect(await up.ended).toMatchObject({ code: 0 });
  expect(await answeringRouters(first)).toEqual(['h1', 'h2']);
});

test('`host add` prints its token, and no change waits for the host to join', async () => {
  const [first, , third] = machines as [TestCluster, TestCluster, TestCluster];
  const { token } = await first.must<{ token: string }>('host', 'add', 'h3', ADDRESSES[2]!);
  await first.must('set', 'work_mem=5MB');
  expect(await answeringRouters(first)).toEqual(['h1', 'h2']);
  await third.must('agent', '--join', token);
  await first.must('up');
  expect(await answeringRouters(first)).toEqual(['h1', 'h2', 'h3']);
});

test('a command whose agents are frozen ends at --timeout, and at the first signal', async () => {
  const [first] = machines as [TestCluster];
  const agents = (await first.status()).agents.map(({ pid }) => pid!);
  for (const pid of agents) process.kill(pid, 'SIGSTOP');
  try {
    const interrupted = first.start(['host', 'ls']);
    expect(await first.cli('host', 'ls', '--timeout', '1s')).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('gave up after 1 s'),
    });
    expect(await interrupted.stop('SIGTERM')).toMatchObject({ code: 130 });
  } finally {
    for (const pid of agents) process.kill(pid, 'SIGCONT');
  }
});
