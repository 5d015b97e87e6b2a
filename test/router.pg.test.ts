/** A router in a real cluster: its clients stay connected, whatever happens to the servers. */
import { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { failure } from '../src/router/testing/test-router.ts';
import { isAlive, identify } from '../src/system/proc.ts';
import { ReplicationClient } from '../src/wire/replication-client.ts';
import { readyLine } from '../src/router/ready.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

let cluster: TestCluster;
let manifest: string;
const clients: Client[] = [];

beforeAll(async () => {
  cluster = await TestCluster.open();
  const { firstPort } = cluster;
  const plain = quorumManifest({ version: EMBEDDED_18, firstPort });
  const [rw, ro, split] = [firstPort + 35, firstPort + 36, firstPort + 37];
  manifest = plain.replace(
    /^( *)commit: quorum$/m,
    `$&\n$1router: { rw: ${rw}, ro: ${ro}, split: ${split} }`,
  );
  await cluster.up(manifest);
});
afterAll(async () => {
  await Promise.all(clients.map((client) => client.end().catch(() => undefined)));
  await cluster?.destroy();
});

type Endpoint = 'rw' | 'ro' | 'split';
const uris: Partial<Record<Endpoint, Promise<string>>> = {};
const uriOf = (endpoint: Endpoint): Promise<string> =>
  (uris[endpoint] ??= cluster.uri('--endpoint', endpoint));
const connect = async (endpoint: Endpoint): Promise<Client> => {
  const client = new Client({ connectionString: await uriOf(endpoint) });
  client.on('error', () => undefined);
  clients.push(client);
  await client.connect();
  return client;
};

test("the replication account cannot log in through the router's port", async () => {
  const { secrets } = await cluster.call('GET /v1/secrets', {});
  const { hostname: host, port } = new URL(await uriOf('rw'));
  await expect(
    ReplicationClient.connect({
      host,
      port: Number(port),
      ...secrets!.replication,
      applicationName: 'test',
      timeoutMs: 10_000,
    }),
  ).rejects.toThrow('pg_hba.conf rejects connection');
});

test('a switchover and a crash lose no session or acknowledged commit, and repeat nothing', async () => {
  const writers = await Promise.all(Array.from({ length: 8 }, () => connect('rw')));
  await writers[0]!.query('create table written (writer int, n int)');
  await writers[0]!.query("set application_name = 'kept'");
  const slow = await connect('rw');
  const acknowledged: string[] = [];
  const failures: string[] = [];
  let going = true;
  const write = async (client: Client, writer: number): Promise<void> => {
    for (let n = 0; going; n += 1)
      try {
        await client.query('insert into written values ($1, $2)', [writer, n]);
        acknowledged.push(`${writer} ${n}`);
      } catch (error) {
        failures.push(String((error as { code?: string }).code));
      }
  };
  const writing = Promise.all(writers.map(write));
  // A slow statement is running both when the switchover begins and when the primary stops.
  const switched = new AbortController();
  const dawdle = async (): Promise<void> => {
    while (!switched.signal.aborted) await slow.query('select pg_sleep(1.5)');
  };
  await Promise.all([dawdle(), cluster.must('switchover').finally(() => switched.abort())]);
  await cluster.waitHealthy({ members: 3 });
  expect(failures).toEqual([]);
  await cluster.kill((await cluster.primary()).name);
  await cluster.waitHealthy({ members: 3 });
  const before = acknowledged.length;
  await expect.poll(() => acknowledged.length).toBeGreaterThan(before + 100);
  going = false;
  await writing;
  // The only permitted error is 08007 (the commit's outcome is unknown), at most once per session.
  expect(new Set(failures).size).toBeLessThanOrEqual(1);
  expect(failures.filter((code) => code !== '08007')).toEqual([]);
  expect(failures.length).toBeLessThanOrEqual(writers.length);
  const { rows } = await writers[0]!.query<{ row: string; times: number }>(
    `select concat(writer, ' ', n) as row, count(*)::int as times from written group by 1`,
  );
  const found = new Map(rows.map(({ row, times }) => [row, times]));
  expect(acknowledged.filter((row) => !found.has(row))).toEqual([]);
  expect(rows.filter(({ times }) => times > 1)).toEqual([]);
  expect((await writers[0]!.query('show application_name')).rows).toEqual([
    { application_name: 'kept' },
  ]);
});

test('a superuser can change the primary by SQL, and other users cannot', async () => {
  const { members, primary } = await cluster.group();
  const next = members.find(({ name, role }) => role === 'replica' && name !== primary)!;
  const statement = `alter system dma change leader to '${next.address}:${next.port}'`;
  const root = await connect('rw');
  await root.query("create role ann login password 'ann'");
  const address = new URL(await uriOf('rw'));
  [address.username, address.password] = ['ann', 'ann'];
  const ann = new Client({ connectionString: address.href });
  clients.push(ann.on('error', () => undefined));
  await ann.connect();
  await expect(ann.query(statement)).rejects.toMatchObject({ code: '42501' });
  await root.query(statement);
  expect((await cluster.group()).primary).toBe(next.name);
  await expect(root.query("alter system dma drop follower '10.9.8.7:1'")).rejects.toMatchObject({
    code: '42704',
  });
  await cluster.waitHealthy({ members: 3 });
});

test('a session with TLS outlives its password, and statistics count it', async () => {
  const root = await connect('rw');
  await root.query("create role eve login password 'first' in role pg_monitor");
  const { hostname: host, port } = new URL(await uriOf('rw'));
  const logIn = async (database: string, password: string): Promise<Client> => {
    const ssl = { rejectUnauthorized: false };
    const client = new Client({ host, port: Number(port), user: 'eve', password, database, ssl });
    clients.push(client.on('error', () => undefined));
    return client.connect().then(() => client);
  };
  const eve = await logIn('postgres', 'first');
  await root.query("alter role eve password 'second'");
  const admin = new Client({ connectionString: await cluster.uri('--db', 'pgorbit') });
  clients.push(admin.on('error', () => undefined));
  await admin.connect();
  await admin.query('pause');
  await admin.query('resume');
  const { rows } = await eve.query(`select client_dn, repeat('x', 20000000) as long
    from pg_stat_ssl where pid = pg_backend_pid()`);
  expect([rows[0].client_dn, rows[0].long.length]).toEqual(['/CN=eve', 20_000_000]);
  const exporter = await logIn('pgorbit', 'second');
  const shown = async (what: string) => (await exporter.query(`SHOW ${what};`)).rows;
  expect(await shown('pools')).toContainEqual(
    expect.objectContaining({ user: 'eve', cl_active: '1', sv_active: '1', maxwait: '0' }),
  );
  // After a pause, the router may reconnect while the session does. The unused connection is closed
  // after some seconds, during which the session has to keep its own.
  await eve.query('begin; select 1');
  await expect
    .poll(() => shown('pools'))
    .toContainEqual(
      expect.objectContaining({
        user: 'eve',
        cl_active: '1',
        sv_active: '1',
        sv_idle: '0',
        maxwait: '0',
      }),
    );
  await eve.query('commit');
  expect(Number((await shown('stats'))[0].total_sent)).toBeGreaterThan(20_000_000);
  expect(Number((await shown('stats_totals'))[0].query_count)).toBeGreaterThan(100);
  expect(await shown('lists')).toContainEqual({ list: 'databases', items: '1' });
  expect(await shown('databases')).toMatchObject([{ name: 'postgres', paused: '0' }]);
  expect(await failure(exporter.query('pause'))).toBe('42501');
});

test('new settings replace the worker: idle sessions are closed, and an open transaction can commit', async () => {
  const [before] = (await cluster.group()).routers;
  const [open, idle] = [await connect('rw'), await connect('rw')];
  await open.query('begin; create table kept (a int)');
  const changed = manifest.replace('router: {', 'router: { workers: 2,');
  await cluster.up(changed);
  await expect.poll(() => idle.query('select 1').catch(String)).toContain('connection');
  expect((await cluster.group()).routers).toMatchObject([{ pid: before!.pid, error: null }]);
  await open.query('insert into kept values (1)');
  await open.query('commit');
  const { rows } = await (await connect('rw')).query('select a from kept');
  expect(rows).toEqual([{ a: 1 }]);
  manifest = changed;
});

test('a long statement blocks no other client during a switchover, and is aborted after `drain`', async () => {
  const [endless, other] = [await connect('rw'), await connect('rw')];
  const ended = failure(endless.query('select pg_sleep(600)'));
  const switched = cluster.must('switchover');
  const stillRuns = `select from pg_stat_activity
    where wait_event = 'PgSleep' and query_start < now() - interval '7 s'`;
  await expect.poll(async () => (await other.query(stillRuns)).rowCount).toBe(1);
  await switched;
  expect(await ended).toBe('08007');
  await cluster.waitHealthy({ members: 3 });
});

for (const consistency of ['session', 'global'])
  test(`no read on the split endpoint is stale during failovers, with ${consistency} consistency`, async () => {
    // `global` is the default, which the stored spec does not tell from `session`.
    const written = consistency === 'global' ? '' : `consistency: ${consistency},`;
    await cluster.up(manifest.replace('router: {', `router: { ${written}`));
    const admin = await cluster.uri('--db', 'pgorbit');
    const settings = async (): Promise<unknown[]> => {
      const client = new Client({ connectionString: admin });
      await client.connect();
      return (await client.query('show config').finally(() => client.end())).rows;
    };
    await expect
      .poll(settings)
      .toContainEqual(expect.objectContaining({ name: 'consistency', value: consistency }));
    const table = `${consistency}_counters`;
    await (
      await connect('rw')
    ).query(`create table ${table} as select generate_series(0, 3) as id, 0 as n`);
    const reads = { all: 0, onReplica: 0, stale: 0 };
    const over = new AbortController();
    const work = async (id: number): Promise<void> => {
      const writer = await connect('split');
      const reader = consistency === 'global' ? await connect('split') : writer;
      for (let n = 1; !over.signal.aborted; n += 1)
        try {
          await writer.query(`update ${table} set n = $1 where id = $2`, [n, id]);
          const { rows } = await reader.query(
            `select n, (select 'on' where current_setting('primary_conninfo') <> '') as standby from ${table} where id = $1`,
            [id],
          );
          reads.all += 1;
          if (rows[0].standby === 'on') reads.onReplica += 1;
          if (rows[0].n !== n) reads.stale += 1;
        } catch (error) {
          if ((error as { code?: string }).code !== '08007') throw error;
        }
    };
    const goesOn = async (): Promise<void> => {
      await cluster.waitHealthy({ members: 3 });
      await expect.poll(() => reads.onReplica).toBeGreaterThan(reads.onReplica + 100);
    };
    const disturb = async (): Promise<void> => {
      await goesOn();
      await cluster.must('switchover');
      await goesOn();
      await cluster.kill((await cluster.primary()).name);
      await goesOn();
    };
    await Promise.all([disturb().finally(() => over.abort()), ...[0, 1, 2, 3].map(work)]);
    console.log(consistency, reads);
    expect(reads.stale).toBe(0);
  });

test('`restart` and `logs` know the router', async () => {
  const [before] = (await cluster.group()).routers;
  await cluster.must('restart', 'router');
  await (await connect('rw')).query('select');
  const [{ pid } = before!] = (await cluster.group()).routers;
  expect(pid).not.toBe(before!.pid);
  expect((await cluster.cli('logs', `router@${before!.host}`)).stdout).toContain(readyLine(pid!));
});

test('the ro endpoint uses the replica; the router survives its agent, and stops when removed from the manifest', async () => {
  const reader = await connect('ro');
  const isReplica = async (client: Client): Promise<boolean> =>
    (await client.query('select pg_is_in_recovery() as replica')).rows[0].replica;
  expect(await isReplica(reader)).toBe(true);
  const [router] = (await cluster.group()).routers;
  await cluster.killAgentAndWatchdogs(router!.host);
  await cluster.must('up');
  await cluster.waitHealthy({ members: 3 });
  expect((await cluster.group()).routers).toMatchObject([{ pid: router!.pid, error: null }]);
  // The new agent learns within two seconds that the replica still streams.
  await expect.poll(() => isReplica(reader)).toBe(true);
  const process = identify(router!.pid!)!;
  await cluster.up(manifest.replace(/^ *router: .*\n/m, ''));
  await expect.poll(() => isAlive(process)).toBe(false);
  expect((await cluster.group()).routers).toEqual([]);
});
