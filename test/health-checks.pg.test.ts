/** The health checks of a cluster like the demo, alone and behind HAProxy. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { initialise, tool } from '../bench/lib/pgbench.ts';
import { NO_HAPROXY, PrimaryWatch, startHaproxy, statusAt } from './support/checks.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { runProgram } from './support/program.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';
import { runAt } from './support/transfers.ts';

const reason = NO_HAPROXY ?? whyNoEngine(DEBIAN_15);

describe.skipIf(reason !== null)(`health checks${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let cluster: TestCluster;
  let haproxy: Awaited<ReturnType<typeof startHaproxy>>;
  let urls: Record<string, string>;
  let uri: string;

  const manifest = (monitoring: boolean) =>
    `${sharedManifest({
      volume: cluster.volume,
      version: DEBIAN_15,
      firstPort: cluster.firstPort,
      settings: { shared_buffers: '16MB' },
    }).replace('commit: async', 'commit: async\n    router: true')}\nmonitoring: ${monitoring}\n`;
  const through = (port: number) => uri.replace(/:\d+\//, `:${port}/`);
  const portAt = (port: number) =>
    runAt(through(port), "select current_setting('port')::int").then(([row]) => row![0], String);
  const statuses = (path: string) =>
    Promise.all(Object.values(urls).map((url) => statusAt(`${url}${path}`)));
  const history = async () =>
    Number((await runAt(uri, 'select count(*) from pgbench_history'))[0]![0]);

  /** Runs pgbench again whenever it ends, as an application would connect again. */
  function load(port: number) {
    const runs = { acknowledged: 0, complete: 0, goesOn: true };
    const ended = (async () => {
      while (runs.goesOn) {
        const args = ['-n', '-c', '2', '-t', '20', '-R', '80', through(port)];
        const { code, stdout } = await runProgram(tool('pgbench'), args);
        runs.acknowledged += Number(/actually processed: (\d+)/.exec(stdout)?.[1] ?? 0);
        if (code === 0) runs.complete += 1;
        else await new Promise((resolve) => setTimeout(resolve, 100));
      }
    })();
    return {
      runs,
      progress: async () => {
        const before = runs.complete;
        await expect.poll(() => runs.complete).toBeGreaterThan(before + 1);
      },
      stop: () => ((runs.goesOn = false), ended),
    };
  }

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { groups } = await cluster.up(manifest(true));
    urls = Object.fromEntries(groups[0]!.members.map((one) => [one.name, one.healthUrl!]));
    uri = await cluster.uri();
    await initialise(uri, 1);
    haproxy = await startHaproxy(cluster);
  });
  afterAll(async () => {
    await haproxy?.stop();
    await cluster.destroy();
  });

  test('tell the primary from the replicas, by each method', async () => {
    for (const method of ['GET', 'HEAD', 'OPTIONS'])
      await expect.poll(() => statusAt(`${urls['n1']}/primary`, method)).toBe(200);
    await expect.poll(() => statuses('/primary')).toEqual([200, 503, 503]);
    await expect.poll(() => statuses('/replica?lag=100MB')).toEqual([503, 200, 200]);
    await expect
      .poll(async () => (await fetch(`${urls['n2']}/cluster`)).json())
      .toMatchObject({ members: [{ role: 'leader' }, { role: 'replica' }, { role: 'replica' }] });
    const { agents, groups } = await cluster.status();
    await expect.poll(() => statusAt(agents[1]!.metricsUrl!, 'GET')).toBe(200);
    await expect.poll(() => statusAt(groups[0]!.routers[0]!.healthUrl!, 'GET')).toBe(200);
    expect(await statusAt(`${urls['n1']}/switchover`, 'POST')).toBe(405);
  });

  test('let HAProxy carry pgbench through a failover, with one primary at a time', async () => {
    const watch = new PrimaryWatch(urls);
    const loads = [load(haproxy.ports.primary), load(haproxy.ports.routers)];
    try {
      await Promise.all(loads.map(({ progress }) => progress()));
      await cluster.kill('n1');
      await cluster.waitHealthy();
      const next = await cluster.primary();
      await Promise.all(loads.map(({ progress }) => progress()));
      await expect.poll(() => portAt(haproxy.ports.primary)).toBe(next.port);
      await expect.poll(() => watch.primaries()).toEqual([next.name]);
      expect(watch.succession()).toEqual(['n1', next.name]);
      const others = (await cluster.group()).members.filter(({ name }) => name !== next.name);
      await expect
        .poll(() => portAt(haproxy.ports.replicas))
        .toBeOneOf(others.map(({ port }) => port));
    } finally {
      await Promise.all([watch.stop(), ...loads.map(({ stop }) => stop())]);
    }
    const acknowledged = loads.reduce((sum, { runs }) => sum + runs.acknowledged, 0);
    expect(await history()).toBeGreaterThanOrEqual(acknowledged);
  });

  test('of a router go on without its agent, while those of the member end', async () => {
    const { routers, members } = await cluster.group();
    const { host, healthUrl } = routers[0]!;
    await cluster.killAgentAndWatchdogs(host);
    expect(await statusAt(`${healthUrl}/health`)).toBe(200);
    expect(await statusAt(`${members.find((one) => one.host === host)!.healthUrl}/health`)).toBe(0);
    await cluster.must('up');
    await expect.poll(() => statuses('/health')).toEqual([200, 200, 200]);
  });

  test('say so if another program has taken a port, and get it back', async () => {
    await cluster.killAgent('h3');
    const thief = createServer((socket) => socket.destroy());
    const port = Number(new URL(urls['n3']!).port);
    // A killed process keeps its sockets until its last thread has ended.
    await expect.poll(() => once(thief.listen(port, '127.0.0.1'), 'listening')).toEqual([]);
    const up = cluster.start(['up']);
    await expect
      .poll(() => cluster.group().then(({ reason: why }) => why, String))
      .toMatch(/for the health checks of main\/n3 can't be opened: another program/);
    await once(thief.close(), 'close');
    expect((await up.ended).code).toBe(0);
    expect(await statusAt(`${urls['n3']}/health`)).toBe(200);
  });

  test('end and begin with the manifest, without a restart', async () => {
    await cluster.must('switchover', '--to', 'n1');
    await cluster.waitHealthy();
    const [pids, { routers }] = [await cluster.pids(), await cluster.group()];
    const { agents, groups } = await cluster.up(manifest(false));
    expect(JSON.stringify({ agents, groups })).not.toMatch(/healthUrl|metricsUrl/);
    await expect.poll(() => statuses('/health')).toEqual([0, 0, 0]);
    await expect.poll(() => statusAt(routers[0]!.healthUrl!)).toBe(0);
    const [again] = (await cluster.up(manifest(true))).groups;
    expect(await statusAt(`${again!.members[0]!.healthUrl}/primary`)).toBe(200);
    await expect.poll(() => statusAt(routers[0]!.healthUrl!)).toBe(200);
    expect(await cluster.pids()).toEqual(pids);
    expect(again!.routers[0]!.pid).toBe(routers[0]!.pid);
  });
});
