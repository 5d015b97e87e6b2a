/** A Patroni cluster of two nodes is adopted while a client writes. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { adoptedManifest, needing, PatroniCluster } from './support/old-servers.ts';
import { Writer } from './support/writer.ts';

const WAIT = { timeout: 120_000, interval: 200 };
const SLOT = 'pgorbit_adopt_test';
const { name, skip } = needing('adopting a Patroni cluster', 'patroni');

describe.skipIf(skip)(`${name}`, () => {
  let cluster: TestCluster;
  let patroni: PatroniCluster;
  let writer: Writer;
  /** Has both nodes. */
  let uri: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    patroni = await PatroniCluster.create(cluster);
    const nodes = patroni.nodes.map(({ server }) => server.target);
    uri = patroni.nodes[0]!.server.uri.replace(/\/postgres$/, `,127.0.0.1:${nodes[1]!.port}$&`);
    const router = { ...nodes[0]!, port: cluster.firstPort + 20 };
    writer = await Writer.start({ targets: () => [...nodes, router], pauseMs: 20 });
  });
  afterAll(async () => {
    await writer?.stop();
    await patroni?.end();
    await cluster?.destroy();
  });

  const adoption = async () => (await cluster.call('GET /v1/status', {})).adoption;

  test('after a switchover of Patroni, the same command follows the new leader', async () => {
    await patroni.ignoreSlot(SLOT);
    await cluster.must('adopt', uri, await adoptedManifest(cluster));
    const first = await patroni.leader();
    const second = patroni.nodes.find((node) => node !== first)!;
    await patroni.control(
      'switchover',
      '--force',
      '--leader',
      first.name,
      '--candidate',
      second.name,
    );
    await expect.poll(async () => (await patroni.leader()).name, WAIT).toBe(second.name);
    await expect
      .poll(adoption, WAIT)
      .toMatchObject({ state: 'standby', next: expect.stringContaining('adopt URI') });
    expect((await cluster.cli('adopt', '--finish')).stderr).toContain('has become a standby');
    await cluster.must('adopt', uri);
    expect(await adoption()).toMatchObject({ source: `127.0.0.1:${second.server.target.port}` });
    expect(await first.server.slots()).not.toContain(SLOT);
    expect(await second.server.slots()).toContain(SLOT);
  }, 600_000);

  test('the finish is refused until Patroni is paused, and then loses no commit', async () => {
    const leader = await patroni.leader();
    const { port } = patroni.nodes.find((node) => node !== leader)!.server.target;
    const early = await cluster.cli('adopt', '--finish', '--stop-command', 'false');
    expect([early.code, early.stderr]).toEqual([3, expect.stringContaining('patronictl pause')]);
    const finish = ['adopt', '--finish', '--standby', `127.0.0.1:${port}`, '--stop-command'];
    const { advice } = await cluster.must<{ advice: string[] }>(
      ...finish,
      await patroni.pause(leader),
    );
    expect(advice.join()).toContain('systemctl disable --now patroni');
    const { name: first } = await cluster.primary();
    await cluster.kill(first);
    await cluster.waitHealthy({ timeoutMs: 120_000 });
    // The router may have kept the client's connection.
    const { count } = writer.acknowledgements;
    await expect
      .poll(() => writer.acknowledgements.count, { timeout: 60_000 })
      .toBeGreaterThan(count);
    await writer.stop();
    expect((await cluster.primary()).name).not.toBe(first);
    expect(await writer.verify()).toMatchObject({ missing: [] });
  });
});
