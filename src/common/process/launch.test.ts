import { readFile, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { identify } from '../../system/proc.ts';
import { agentDir } from '../../system/home.ts';
import { writeIdentity } from '../identity/files.ts';
import { agentEnv, launchAgent, runningAgent, stopAgent } from './launch.ts';
import { RpcClient } from '../rpc/client.ts';
import { type TestCluster, testCluster } from '../../agent/testing/identities.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

const entry = [join(import.meta.dirname, '../../agent/testing/fake-agent.ts')];

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await testCluster('c');
});

async function prepare(
  host: string,
): Promise<{ home: string; cluster: string; host: string; entry: string[]; dir: string }> {
  const home = temporaryFolder();
  const dir = agentDir(home, 'c', host);
  await writeIdentity(dir, await cluster.host(host));
  onTestFinished(async () => void (await stopAgent(dir, { timeoutMs: 0 })));
  return { home, cluster: 'c', host, entry, dir };
}

it('starts an agent in its own session, and stops it', async () => {
  const options = await prepare('h1');
  const pid = await launchAgent(options);
  const running = await runningAgent(options.dir);
  expect(running).toMatchObject({ ...identify(pid), listens: { address: '127.0.0.1' } });
  // Fields 5 and 6 of proc_pid_stat(5) are the process group and the session.
  const fields = (await readFile(`/proc/${pid}/stat`, 'latin1')).split(') ')[1]!.split(' ');
  expect([fields[2], fields[3]]).toEqual([String(pid), String(pid)]);
  expect(await readlink(`/proc/${pid}/cwd`)).toBe('/');
  expect(await stopAgent(options.dir)).toBe(true);
  expect(await runningAgent(options.dir)).toBeNull();
  expect(await stopAgent(options.dir)).toBe(false);
});

it('passes only selected environment variables to the agent', async () => {
  process.env['PGHOST'] = 'elsewhere';
  onTestFinished(() => {
    delete process.env['PGHOST'];
  });
  const options = await prepare('h1');
  await launchAgent(options);
  const { listens } = (await runningAgent(options.dir))!;
  const client = new RpcClient({ ...listens!, host: 'h1' }, cluster.admin);
  onTestFinished(() => client.close());
  const env = JSON.parse((await client.call('GET /v1/ping', {})).version) as Record<string, string>;
  expect(env['PATH']).toBe(process.env['PATH']);
  expect(env).not.toHaveProperty('PGHOST');
  expect(
    agentEnv({ NODE_OPTIONS: '--inspect', LC_ALL: 'C', PGORBIT_HOME: '/p', PGPASSWORD: 'x' }),
  ).toEqual({ LC_ALL: 'C', PGORBIT_HOME: '/p' });
  expect(
    agentEnv({ NODE_EXTRA_CA_CERTS: 'ca.pem', AWS_ROLE_ARN: 'role', AWS_SECRET_ACCESS_KEY: 'x' }),
  ).toEqual({ PGORBIT_S3_EXTRA_CA: join(process.cwd(), 'ca.pem'), AWS_ROLE_ARN: 'role' });
});

it('starts no second agent, even if two callers try at once', async () => {
  const options = await prepare('h1');
  const [one, two] = await Promise.all([launchAgent(options), launchAgent(options)]);
  expect(one).toBe(two);
  expect(await launchAgent(options)).toBe(one);
});

it('reports the end of the log if the agent exits', async () => {
  await expect(launchAgent(await prepare('broken'))).rejects.toMatchObject({
    code: 'agent-failed',
    message: expect.stringMatching(/ended with status 7[^]*this agent cannot start/),
    hint: expect.stringContaining('agent.log'),
  });
});

it('fails if the agent has no identity', async () => {
  const home = temporaryFolder();
  await expect(launchAgent({ home, cluster: 'c', host: 'h1', entry })).rejects.toMatchObject({
    code: 'no-such-cluster',
  });
});

it('kills an agent that does not stop, and can then start another', async () => {
  const options = await prepare('stubborn');
  const first = await launchAgent(options);
  expect(await stopAgent(options.dir, { timeoutMs: 50 })).toBe(true);
  expect(identify(first)).toBeNull();
  expect(await launchAgent(options)).not.toBe(first);
});
