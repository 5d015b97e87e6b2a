/** Clients of a small shop, at each endpoint of a router. They connect again after an error. */
import { Client } from 'pg';
import { Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import type { TestCluster } from '../support/cluster.ts';

const ORDERS = 200_000;
const WRITE = 'update orders set paid = paid + 1 where id = $1';
const READ = 'select * from orders where id = $1';

const CLIENTS = [
  { endpoint: 'rw', clients: 12, statements: [WRITE] },
  { endpoint: 'ro', clients: 8, statements: [READ] },
  { endpoint: 'split', clients: 4, statements: [READ, READ, WRITE] },
];

export async function startLoad(cluster: TestCluster): Promise<Lifecycle> {
  await cluster.must(
    'sql',
    '-c',
    `create table orders (id int primary key, paid int, note text);
     insert into orders select i, 0, repeat(md5(i::text), 8) from generate_series(1, ${ORDERS}) i`,
  );
  const life = new Lifecycle(console.error);
  for (const { endpoint, clients, statements } of CLIENTS) {
    const uri = await cluster.uri('--endpoint', endpoint);
    for (let i = 0; i < clients; i += 1)
      life.run('load', (signal) => work(uri, statements, i, signal));
  }
  return life;
}

async function work(
  uri: string,
  statements: string[],
  first: number,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const client = new Client({
      connectionString: uri,
      connectionTimeoutMillis: 5000,
      query_timeout: 5000,
    });
    client.on('error', () => {});
    try {
      await client.connect();
      // A session stays with its member, so only new ones spread over a replica that is back.
      for (let n = 0; n < 200 + 10 * first && !signal.aborted; n += 1) {
        await client.query(statements[n % statements.length]!, [first * 1000 + (n % 1000) + 1]);
        await sleep(60, signal);
      }
    } catch {
      await sleep(100, signal);
    } finally {
      await client.end().catch(() => {});
    }
  }
}
