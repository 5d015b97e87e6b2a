/** A sharded cluster: when the primary of a datanode is killed, its replica takes over. */
import { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

const ACCOUNTS = 100;
/** The client can try again (serialization_failure), or has to look first (transaction_resolution_unknown). */
const EXPECTED = new Set(['40001', '08007']);

let cluster: TestCluster;
let uri: string;
const clients: Client[] = [];

beforeAll(async () => {
  cluster = await TestCluster.open();
  const { firstPort } = cluster;
  // The group main is a datanode with a replica and a logger.
  await cluster.up(`${quorumManifest({ version: EMBEDDED_18, firstPort })}
  dn2:
    storage: local
    members: { d1: { host: h2, role: primary, port: ${firstPort + 30} } }
  gtm:
    storage: local
    sharding: { datanodes: [main, dn2] }
    router: { rw: ${firstPort + 35}, ro: ${firstPort + 36}, split: ${firstPort + 37} }
    members: { g1: { host: h1, role: primary, port: ${firstPort + 31} } }
`);
  ({ uri } = await cluster.must<{ uri: string }>('uri', '--group', 'gtm'));
});
afterAll(async () => {
  await Promise.all(clients.map((client) => client.end().catch(() => undefined)));
  await cluster?.destroy();
});

const connect = async (): Promise<Client> => {
  const client = new Client({ connectionString: uri });
  client.on('error', () => undefined);
  clients.push(client);
  await client.connect();
  return client;
};

test('transfers between datanodes are whole while a primary is killed', async () => {
  const reader = await connect();
  await reader.query(
    'create table accounts (id int primary key, balance int) distribute by hash (id)',
  );
  await reader.query(`insert into accounts select i, 100 from generate_series(1, ${ACCOUNTS}) i`);
  const counts = await reader.query(
    "execute direct on (main, dn2) 'select count(*)::int as n from accounts'",
  );
  expect(counts.rows.every(({ n }: { n: number }) => n > 20)).toBe(true);

  let going = true;
  let transfers = 0;
  const failures: string[] = [];
  const writing = (await Promise.all([1, 2, 3, 4].map(connect))).map(async (client, seed) => {
    for (let i = 0; going; i += 1) {
      const ids = [1 + ((i * 7 + seed) % ACCOUNTS), 1 + ((i * 13 + seed * 5) % ACCOUNTS)];
      const [low, high] = ids.sort((a, b) => a - b);
      try {
        await client.query('begin');
        await client.query('update accounts set balance = balance - 1 where id = $1', [low]);
        await client.query('update accounts set balance = balance + 1 where id = $1', [high]);
        await client.query('commit');
        transfers += 1;
      } catch (error) {
        failures.push(String((error as { code?: string }).code));
        await client.query('rollback');
      }
    }
  });
  const sum = async (): Promise<number> => {
    const { rows } = await reader.query<{ sum: number }>(
      'select sum(balance)::int as sum from accounts',
    );
    return rows[0]!.sum;
  };
  for (let i = 0; i < 10; i += 1) expect(await sum()).toBe(ACCOUNTS * 100);
  await cluster.kill('n1');
  const before = transfers;
  const sums = new Set<number>();
  await expect
    .poll(async () => {
      sums.add(await sum());
      return transfers;
    })
    .toBeGreaterThan(before + 50);
  going = false;
  await Promise.all(writing);
  expect([...sums]).toEqual([ACCOUNTS * 100]);
  expect(await sum()).toBe(ACCOUNTS * 100);
  expect(failures.filter((code) => !EXPECTED.has(code))).toEqual([]);
  expect((await cluster.member('n2')).role).toBe('primary');
  const prepared = await reader.query(
    "execute direct on (main, dn2) 'select count(*)::int as n from pg_prepared_xacts'",
  );
  expect(prepared.rows).toEqual([{ n: 0 }, { n: 0 }]);
});

test('lets coordinators into a database that is no longer open to everybody', async () => {
  const client = await connect();
  await client.query('revoke connect on database template1 from public');
  const sql = "select has_database_privilege('pgorbit_monitor', 'template1', 'connect') as open";
  await expect.poll(async () => (await client.query(sql)).rows).toEqual([{ open: true }]);
});
