/** A primary whose agent is dead or hangs. With `commit: async`, only its watchdog stops its commits. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { launchAgent, replaceAgent, runningAgent } from '../src/common/process/launch.ts';
import { watchedIn } from '../src/engine/watchdog.ts';
import { activityOf } from '../src/system/activity.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { allPids, commandOf, sendSignal, withDescendants } from '../src/system/proc.ts';
import { TestCluster } from './support/cluster.ts';
import { connect, runAt } from './support/transfers.ts';

let cluster: TestCluster;

const watchdogsOf = (server: number | null): number[] =>
  allPids().filter((pid) => watchedIn(commandOf(pid))?.pid === server);
const statesOf = (server: number | null): string[] => [
  ...new Set(withDescendants([server!]).flatMap((pid) => activityOf(pid)?.state ?? [])),
];
const launch = (host: string): Promise<number> =>
  launchAgent({ home: cluster.home, cluster: 'test', host });

beforeAll(async () => {
  cluster = await TestCluster.open();
  const port = cluster.firstPort;
  await cluster.up(`cluster: test
hosts:
  h1: { address: 127.0.1.1, port: ${port} }
  h2: { address: 127.0.1.2, port: ${port + 1} }
  h3: { address: 127.0.1.3, port: ${port + 2} }
groups:
  main:
    storage: local
    commit: async
    router: { rw: ${port + 35}, ro: ${port + 36}, split: ${port + 37} }
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h2, port: ${port + 21} }
`);
});
afterAll(() => cluster?.destroy());

test('only the primary has a watchdog, which is replaced if it is killed or stopped', async () => {
  const { n1, n2 } = await cluster.pids();
  expect(watchdogsOf(n2!)).toEqual([]);
  for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
    const [former] = watchdogsOf(n1!);
    sendSignal(former!, signal);
    await expect
      .poll(() => watchdogsOf(n1!))
      .toSatisfy((now) => now.length === 1 && now[0] !== former);
  }
});

test('a planned replacement of the agent suspends nothing', async () => {
  const { host, pid } = await cluster.primary();
  const [former] = watchdogsOf(pid);
  const agent = await runningAgent(agentDir(cluster.home, 'test', host));
  await replaceAgent({ home: cluster.home, cluster: 'test', host }, agent!);
  await expect
    .poll(() => watchdogsOf(pid))
    .toSatisfy((now) => now.length === 1 && now[0] !== former);
  await cluster.waitHealthy();
  expect((await cluster.events()).map(({ kind }) => kind)).not.toContain('primary-suspended');
});

test('a primary that nobody has replaced goes on with its sessions when an agent is back', async () => {
  const { name, host, pid } = await cluster.primary();
  const session = await connect(await cluster.uri('--member', name));
  await cluster.must('pause');
  for (const signal of ['SIGSTOP', 'SIGKILL'] as const) {
    await cluster.killAgent(host, signal);
    await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
    await (signal === 'SIGSTOP' ? cluster.killAgent(host, 'SIGCONT') : launch(host));
    await session.query(`create table after_${signal} ()`);
    await expect.poll(() => watchdogsOf(pid)).toHaveLength(1);
  }
  await session.end();
  await cluster.must('resume');
  await cluster.waitHealthy();
});

test('the group fails over from an agent that hangs, whose router refuses clients', async () => {
  const { host, pid, address } = await cluster.primary();
  const router = new URL(await cluster.uri());
  router.hostname = address;
  await runAt(router.href, 'select');
  const next = await cluster.uri('--member', 'n2');
  await cluster.killAgent(host, 'SIGSTOP');
  await expect.poll(() => runAt(next, 'select pg_is_in_recovery()')).toEqual([[false]]);
  expect(statesOf(pid)).toEqual(['stopped']);
  const refusal = (): Promise<unknown> =>
    Promise.race([runAt(router.href, 'select').catch((error: unknown) => error), sleep(1_000)]);
  await expect
    .poll(refusal)
    .toMatchObject({ code: '57P03', detail: expect.stringContaining('cut off') });
  await cluster.killAgent(host, 'SIGCONT');
  await expect.poll(() => statesOf(pid)).toEqual([]);
  await cluster.waitHealthy();
  await runAt(router.href, 'create table after_failover ()');
});

test('`promote --force` makes no second writer, and `down` ends the suspended one', async () => {
  const { host, pid } = await cluster.primary();
  await cluster.must('pause');
  await cluster.killAgent(host);
  await expect.poll(() => statesOf(pid)).toEqual(['stopped']);
  await cluster.must('promote', 'n1', '--force');
  const next = await cluster.primary();
  expect(next.name).toBe('n1');
  expect(statesOf(pid)).toEqual(['stopped']);
  await cluster.must('down');
  expect(await cluster.leftovers()).toMatchObject({ agents: [], postmasters: [] });
  expect([pid, next.pid].flatMap(watchdogsOf)).toEqual([]);
});
