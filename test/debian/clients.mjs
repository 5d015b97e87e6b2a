/**
 * `clients.mjs URI...` runs transactions on one connection to each URI until SIGTERM, and then prints
 * what they have met. It writes, except on the port `ro` of the production guide.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'pg';

const result = { acknowledged: [], errors: [], reconnects: 0, longestPauseMs: 0 };
const stop = new AbortController();
process.on('SIGTERM', () => stop.abort());

async function connect(connectionString) {
  const client = new Client({ connectionString, ssl: { rejectUnauthorized: false } });
  // The next query fails, too.
  client.on('error', () => {});
  await client.connect();
  return client;
}

async function work(uri, client) {
  const { host, port } = new URL(uri);
  const writes = port !== '6433';
  for (let last = performance.now(); !stop.signal.aborted; await sleep(50)) {
    let hasBegun = false;
    try {
      await client.query('begin');
      hasBegun = true;
      const sql = writes ? 'insert into orders default values returning id' : 'select 1';
      const { rows } = await client.query(sql);
      await sleep(5);
      await client.query('commit');
      if (writes) result.acknowledged.push(rows[0].id);
      result.longestPauseMs = Math.max(result.longestPauseMs, Math.round(performance.now() - last));
      last = performance.now();
    } catch (error) {
      if (hasBegun) result.errors.push(`${host}: ${error.message}`);
      else result.reconnects += 1;
      await client.end();
      client = await connect(uri);
    }
  }
  await client.end();
}

const uris = process.argv.slice(2);
const clients = await Promise.all(uris.map(connect));
console.error('connected');
await Promise.all(uris.map((uri, i) => work(uri, clients[i])));
console.log(JSON.stringify(result));
