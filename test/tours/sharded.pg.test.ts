/** A tour of a sharded cluster, which grows from one datanode to two, and shrinks again. */
import { expect } from 'vitest';
import type { TestCluster } from '../support/cluster.ts';
import { targetsOf } from '../support/connect.ts';
import { runAt } from '../support/transfers.ts';
import { Tour, WAIT } from './tour.ts';

const tour = new Tour();
const { step } = tour;

const ROWS = 100;

let cluster: TestCluster;
let uri: string;

const port = (above: number): string[] => ['--port', String(cluster.firstPort + above)];
const ownersUri = (): Promise<string> => cluster.uri('--user', 'shop', '--db', 'shop');
const rowsOnDatanodes = async (): Promise<number[]> =>
  (await runAt(uri, "execute direct on (dn1, dn2) 'select count(*) from items'")).map(Number);

step('a cluster begins with one datanode', async () => {
  cluster = await tour.open();
  const { firstPort } = cluster;
  await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1], coordinators: { co1: { port: ${firstPort + 30} } } }
    members: { g1: { role: primary, port: ${firstPort + 20} } }
  dn1:
    storage: local
    members: { d1: { role: primary, port: ${firstPort + 21} } }
`);
  uri = await cluster.uri();
  await runAt(
    uri,
    'create table items (id int primary key) distribute by hash (id)',
    `insert into items select generate_series(1, ${ROWS})`,
  );
  await tour.startWriter(async () => targetsOf(uri));
});

step('`add coordinator` opens another way to the rows', async () => {
  await cluster.must('add', 'coordinator', ...port(31));
  const second = await cluster.uri('--endpoint', 'co2');
  expect(targetsOf(second)).toMatchObject([{ port: cluster.firstPort + 31 }]);
  expect(await runAt(second, 'select count(*)::int from items')).toEqual([[ROWS]]);
});

step('a restore in place is refused at once, and names the other way', async () => {
  expect(await cluster.cli('restore', '--in-place', '--yes')).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/go back together.*restore --as NAME/s),
  });
});

step('`add database` makes one in which its owner can create tables', async () => {
  await cluster.must('add', 'database', 'shop');
  expect(await runAt(await ownersUri(), 'create table t as select 1 id', 'table t')).toEqual([[1]]);
});

step('`add datanode` adds one that has the tables, but no rows', async () => {
  await cluster.must('add', 'datanode', ...port(22));
  expect(await rowsOnDatanodes()).toEqual([ROWS, 0]);
});

step('`rebalance` moves rows to it', async () => {
  await cluster.must('rebalance');
  const [first, second] = await rowsOnDatanodes();
  expect(first! + second!).toBe(ROWS);
  expect(Math.min(first!, second!)).toBeGreaterThan(ROWS / 4);
});

step('`verify` finds each row of all tables in its place', async () => {
  expect(await cluster.must('verify')).toMatchObject({ sound: true, tables: 6, faults: [] });
});

step('`password --user` changes it on all nodes, which match the manifest', async () => {
  const former = await ownersUri();
  await cluster.must('password', '--user', 'shop', '--generate');
  expect(await ownersUri()).not.toBe(former);
  await expect.poll(async () => runAt(await ownersUri(), 'table t'), WAIT).toEqual([[1]]);
  await expect
    .poll(() => cluster.must('up', '--dry-run'), WAIT)
    .toMatchObject({ statements: [], drift: [] });
});

step('`remove` moves the rows of a datanode back', async () => {
  await cluster.must('remove', 'dn2', '--yes');
  expect(await runAt(uri, "execute direct on (dn1) 'select count(*)::int from items'")).toEqual([
    [ROWS],
  ]);
});
