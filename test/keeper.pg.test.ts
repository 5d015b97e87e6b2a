/** An agent outside systemd comes back after it has died, and comes before its children. */
import { readdirSync, readFileSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { keptFolderIn } from '../src/common/process/keeper.ts';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { AGENT_NICE } from '../src/system/priority.ts';
import { allPids, childrenOf, commandOf, leadsSession, sendSignal } from '../src/system/proc.ts';
import { TestCluster } from './support/cluster.ts';
import { runProgram } from './support/program.ts';

const mayRaise = Number((await runProgram('nice', ['-n', '-1', 'nice'])).stdout) < getPriority();

let cluster: TestCluster;
let dir: string;

const keepers = (): number[] => allPids().filter((pid) => keptFolderIn(commandOf(pid)) === dir);
const agentPid = async (): Promise<number> => (await runningAgent(dir))!.pid;
const processes = async () => (await cluster.leftovers()).agents;

async function comesBackAfter(former: number): Promise<void> {
  await expect
    .poll(() => runningAgent(dir))
    .toSatisfy((now) => now !== null && now.pid !== former && now.listens !== null);
}

async function kill(): Promise<number> {
  const pid = await agentPid();
  sendSignal(pid, 'SIGKILL');
  return pid;
}

beforeAll(async () => {
  cluster = await TestCluster.open();
  dir = agentDir(cluster.home, 'test', 'h1');
  await cluster.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    commit: async
    members:
      n1: { host: h1, role: primary, port: ${cluster.firstPort + 20} }
`);
});
afterAll(() => cluster?.destroy());

test('a killed agent comes back and says so, also after its keeper was killed', async () => {
  const servers = await cluster.pids();
  const [keeper] = keepers();
  expect(commandOf(keeper!).join(' ')).not.toContain('agent/main.js');
  sendSignal(keeper!, 'SIGKILL');
  await expect.poll(keepers).toSatisfy((now) => now.length === 1 && now[0] !== keeper);

  const former = await kill();
  await comesBackAfter(former);
  await cluster.waitHealthy();
  expect(await cluster.pids()).toEqual(servers);
  expect(keepers()).toHaveLength(1);
  expect((await cluster.events()).filter(({ kind }) => kind === 'agent-restarted')).toMatchObject([
    { message: expect.stringContaining(`process ${former} `) },
  ]);
});

test('all threads of the agent come before its children, which have sessions of their own', async () => {
  await cluster.must('restart', 'n1');
  const agent = await agentPid();
  const { n1 } = await cluster.pids();
  const threads = () =>
    new Set(readdirSync(`/proc/${agent}/task`).map((id) => getPriority(Number(id))));
  await expect.poll(threads).toEqual(new Set([mayRaise ? AGENT_NICE : getPriority()]));
  expect(getPriority(n1)).toBe(mayRaise ? 0 : 10);
  const lasting = childrenOf(agent).filter((pid) =>
    /main\.js|postgres -D|pgorbit-keeper/.test(commandOf(pid).join(' ')),
  );
  expect(lasting).toContain(n1);
  for (const pid of lasting) {
    expect(getPriority(pid)).toBeGreaterThanOrEqual(0);
    expect(leadsSession(pid)).toBe(true);
  }
});

test('an agent that gives up ends, although it cannot write its log either', async () => {
  const former = await agentPid();
  expect((await runProgram('prlimit', ['--fsize=1', '--pid', String(former)])).code).toBe(0);
  await cluster.cli('pause');
  await comesBackAfter(former);
  await cluster.cli('resume');
  await cluster.waitHealthy();
});

test('an agent that cannot start is tried again after longer pauses, and `down` ends that', async () => {
  const failures = (): number =>
    readFileSync(join(dir, 'agent.log'), 'utf8').split('the agent could not start').length - 1;
  const config = join(dir, 'agent.json');
  await rename(config, `${config}.away`);
  const began = performance.now();
  await kill();
  await expect.poll(failures).toBeGreaterThanOrEqual(3);
  expect(performance.now() - began).toBeGreaterThan(200 + 500 + 1_000);
  await rename(`${config}.away`, config);
  await cluster.must('down');
  expect(await cluster.leftovers()).toMatchObject({ agents: [], postmasters: [] });
});

test('an agent stays down after SIGTERM', async () => {
  await cluster.must('agent', '--background');
  sendSignal(await agentPid(), 'SIGTERM');
  await expect.poll(processes).toEqual([]);
  await sleep(500);
  expect(await processes()).toEqual([]);
});

test('no keeper is left when the folder has been deleted', async () => {
  await cluster.must('agent', '--background');
  const pid = await agentPid();
  sendSignal(pid, 'SIGSTOP');
  await rm(dir, { recursive: true });
  sendSignal(pid, 'SIGKILL');
  await expect.poll(processes).toEqual([]);
});
