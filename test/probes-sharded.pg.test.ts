/** A lock in the database postgres of a sharded cluster's nodes keeps no client out of the others. */
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { statusAt } from './support/checks.ts';
import { TestCluster } from './support/cluster.ts';
import { connect, runAt } from './support/transfers.ts';
import { waitingOn } from './support/waiting.ts';

test('new clients write and read on all datanodes, and no sessions pile up', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const port = cluster.firstPort;
  const { groups } = await cluster.up(`cluster: test
monitoring: true
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  gtm:
    storage: local
    sharding:
      datanodes: [dn1, dn2]
      coordinators: { co1: { host: h1, port: ${port + 10} }, co2: { host: h1, port: ${port + 11} } }
    members: { g: { host: h1, port: ${port + 20}, role: primary } }
  dn1: { storage: local, members: { a: { host: h1, port: ${port + 21}, role: primary } } }
  dn2: { storage: local, members: { b: { host: h1, port: ${port + 22}, role: primary } } }
`);
  const members = groups.flatMap((group) => group.members);
  const urls = [
    ...members.map(({ healthUrl }) => `${healthUrl}/primary`),
    `http://127.0.0.1:${port + 10}/health`,
  ];
  await runAt(await cluster.uri(), 'create database shop');
  const shop = await cluster.uri('--endpoint', 'co1', '--db', 'shop');
  await runAt(shop, 'create table t (i int primary key) distribute by hash (i)');
  const work = async (round: number): Promise<void> => {
    await runAt(shop, `insert into t select generate_series(${round}0, ${round}9)`);
    await runAt(shop, 'select count(*) from t');
  };
  await work(0);
  const holders = await Promise.all(
    members.map(async ({ name }) => connect(await cluster.uri('--member', name))),
  );
  onTestFinished(async () => void (await Promise.all(holders.map((one) => one.end()))));
  for (const holder of holders) await holder.query('begin; lock pg_class');

  for (let round = 1; round <= 25; round += 1) {
    await work(round);
    expect(await Promise.all(urls.map((url) => statusAt(url)))).toEqual(urls.map(() => 200));
    await sleep(1_000);
  }
  const counts = members.map(({ pid }) => waitingOn(pid!));
  // The agent has two roles and its work on the shards, and there are two coordinators.
  expect(Math.max(...counts), String(counts)).toBeLessThanOrEqual(5);
  const { groups: during } = await cluster.status();
  expect(during.map(({ state }) => state)).toEqual(['degraded', 'degraded', 'degraded']);
  expect(during.flatMap(({ routers }) => routers.map(({ error }) => error))).toEqual([null, null]);

  for (const holder of holders) await holder.query('commit');
  await cluster.waitHealthy();
});
