/**
 * A sharded cluster is restored to times at which it had transfers, DDL, failovers and a new datanode.
 * RESTORES=N sets the number of random times.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { TestCluster } from './support/cluster.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { audit, BANK, runAt, Transfers } from './support/transfers.ts';

const RESTORES = Number(process.env['RESTORES'] ?? 1);
const WAIT = { timeout: 180_000, interval: 500 };
const GRACE_MS = 15_000;

const manifestOf = ({ firstPort, folder }: TestCluster, engine: string, version: number) => `
cluster: test
engine: { kind: postgres, version: ${version} }
hosts:
${[1, 2, 3].map((n) => `  h${n}: { address: 127.0.0.1, port: ${firstPort + n} }`).join('\n')}
groups:
  gtm:
    storage: local
    commit: quorum
    settings: { citus.shard_count: 6 }
    backup: { to: ${join(folder, 'backups')}, full: daily 02:30 }
    sharding:
      engine: ${engine}
      datanodes: [dn1, dn2]
      coordinators: { co1: { host: h1, port: ${firstPort + 10} }, co2: { host: h2, port: ${firstPort + 11} } }
    members: { g1: { host: h1, role: primary }, g2: { host: h2 }, g3: { host: h3, role: logger } }
  dn1:
    storage: local
    commit: quorum
    members: { a1: { host: h2, role: primary }, a2: { host: h3 }, a3: { host: h1, role: logger } }
  dn2:
    storage: local
    members: { b1: { host: h3, role: primary } }
`;

describeEngines([EMBEDDED_18], (engine, version) => {
  let cluster: TestCluster;
  let load: Transfers | undefined;
  let uri = '';
  let [first, last] = [0, 0];
  /** The times in which a group was down, or a new datanode had no backup yet. */
  const gaps: { from: number; to: number }[] = [];

  const groupOf = async (name: string) =>
    (await cluster.call('GET /v1/status', {})).groups.find((one) => one.name === name)!;
  const marks = async () => (await groupOf('gtm')).backups?.marks;
  const untilRestorable = async (time = Date.now()) => {
    const until = async () => {
      const { from = null, until: end = null } = (await marks()) ?? {};
      return from !== null && end !== null && end > from ? Date.parse(end) : 0;
    };
    await expect.poll(until, WAIT).toBeGreaterThan(time);
  };
  const withGap = async (work: () => Promise<unknown>) => {
    const from = Date.now();
    await work();
    await load!.progress();
    gaps.push({ from, to: Date.now() });
  };

  beforeAll(async () => {
    cluster = await TestCluster.open();
  });
  afterAll(async () => {
    await load?.stop();
    await cluster?.destroy();
  });

  test('moments are marked, and a new datanode gets a backup', { timeout: 900_000 }, async () => {
    onTestFailed(async () => console.log(await cluster.story()));
    await cluster.up(manifestOf(cluster, engine, version));
    const uris = await Promise.all(['co1', 'co2'].map((one) => cluster.uri('--endpoint', one)));
    uri = uris[0]!;
    const numbered = BANK.map((one) => one.replace('payee int, id int', '$&, n bigserial'));
    await runAt(uri, ...numbered);
    load = new Transfers(uris, 100);
    await untilRestorable();
    first = Date.now();
    await runAt(uri, 'create table notes (id int)', 'alter table ledger add note text');
    for (const name of ['dn1', 'gtm'])
      await withGap(async () => {
        const { primary, members } = await groupOf(name);
        process.kill(members.find((one) => one.name === primary)!.pid!, 'SIGKILL');
        await expect.poll(async () => (await groupOf(name)).term, WAIT).toBe(2);
      });
    await sleep(GRACE_MS);
    const { from: oldest } = (await marks())!;
    await withGap(async () => {
      await cluster.must('add', 'datanode');
      // A backup begins by itself.
      await expect.poll(async () => ((await marks())?.from ?? '') > oldest!, WAIT).toBe(true);
    });
    await cluster.must('rebalance');
    await load.progress();
    await load.stop();
    expect(load.wrong).toEqual([]);
    last = Date.now();
    await untilRestorable();
  });

  async function restore(...args: string[]) {
    const copy = await TestCluster.open();
    onTestFinished(() => copy.destroy());
    const repository = join(cluster.folder, 'backups');
    const run = await copy.cli('restore', '--repo', repository, '--as', 'test', ...args);
    expect(run.code, run.stderr).toBe(0);
    await copy.must('verify');
    return { said: run.stderr, at: await copy.uri() };
  }

  const random = seeded(SEED);
  const shares = Array.from({ length: RESTORES }, () => random(1_000) / 1_000);
  test.for(shares)('a restore to %f of its life has whole transfers up to then', async (share) => {
    const target = Math.round(first + share * (last - first));
    const { said, at } = await restore('--at', new Date(target).toISOString());
    expect(said).toContain('the last consistent moment is');
    let due = target - GRACE_MS;
    for (const { from, to } of gaps.toReversed())
      if (from < target && to > due) due = Math.min(due, from - GRACE_MS);
    const times = [...load!.times];
    await audit(
      at,
      times.flatMap(([id, { ended }]) => (ended < due ? id : [])),
    );
    const ids = new Set((await runAt(at, 'select id from ledger')).flat());
    expect(times.filter(([id, { began }]) => began > target && ids.has(id))).toEqual([]);
    const [[most] = []] = await runAt(at, 'select max(n) from ledger');
    const [[next] = []] = await runAt(at, "select nextval('ledger_n_seq')");
    expect(Number(next)).toBeGreaterThan(Number(most));
  });

  test('`--at latest` has every transfer, and `status` shows the range', async () => {
    const { at } = await restore('--at', 'latest');
    await audit(at, load!.acknowledged);
    expect(await runAt(at, "select count(*) from pgxc_node where node_type = 'D'")).toEqual([
      ['3'],
    ]);
    expect((await cluster.cli('status')).stdout).toMatch(/Restorable: from .* to /);
  });

  test('a restore without a target warns of later moments, and one before all marks is refused', async () => {
    const refused = await cluster.cli('restore', '--as', 'early', '--at', '1 hour ago');
    expect(refused.stderr).toContain('no consistent moment was marked before');
    const { said, at } = await restore();
    expect(said).toContain('`--at latest` also restores the commits up to');
    await audit(at, []);
  });
});
