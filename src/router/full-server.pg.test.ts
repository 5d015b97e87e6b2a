import { once } from 'node:events';
import type { Socket } from 'node:net';
import type { Client, Notification } from 'pg';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { sleep } from '../system/lifecycle.ts';
import type { TestPostgres } from '../wal/testing/postgres.ts';
import { ClientConnection } from '../wire/client.ts';
import { CHECK_APPLICATION } from './admin.ts';
import { isFull } from './servers/refusals.ts';
import { failure, TestRouter, value, type TestRouterOptions } from './testing/test-router.ts';
import { quickPassword, serverForRouter } from './testing/test-server.ts';

let server: TestPostgres;
let admin: Client;
const routers: TestRouter[] = [];
const direct: ClientConnection[] = [];

beforeAll(async () => {
  server = await serverForRouter(18);
  admin = await server.connect();
  await admin.query(`create role monitor login ${quickPassword('monitor')} in role pg_monitor;
    create role bob login ${quickPassword('bob')} connection limit 1;
    grant usage on schema pgorbit to monitor; grant all on all functions in schema pgorbit to monitor;
    alter role ann set client_connection_check_interval = 100; create table t (i int); grant all on t to ann`);
});
afterEach(async () => {
  for (const one of direct.splice(0)) one.destroy();
  await Promise.all(routers.splice(0).map((router) => router.stop()));
  while ((await processes("usename <> 'postgres'")) !== 0) await sleep(50);
});
afterAll(async () => {
  await admin.end();
  await server.destroy();
});

const processes = (where: string): Promise<unknown> =>
  value(admin, `select count(*)::int from pg_stat_activity where ${where}`);
const socketOf = (client: Client): Socket => client.connection.stream as Socket;
const MONITOR = { user: 'monitor', password: 'monitor' };
const connectDirectly = (): Promise<ClientConnection> =>
  ClientConnection.connect({
    host: '127.0.0.1',
    port: server.port,
    ...MONITOR,
    applicationName: '',
    parameters: { database: 'postgres' },
    timeoutMs: 10_000,
  });

async function start(options: TestRouterOptions = {}): Promise<TestRouter> {
  const primary = { member: 'n1', host: '127.0.0.1', port: server.port };
  const router = await TestRouter.start(
    { primary, replicas: [] },
    { connections: 50, unusedMs: 3_000, probe: connectDirectly, ...options },
  );
  routers.push(router);
  return router;
}

async function fill(): Promise<void> {
  try {
    for (;;) direct.push(await connectDirectly());
  } catch (error) {
    if (!isFull(error)) throw error;
  }
}

it('makes a login wait while direct clients leave no room, not even for the router itself', async () => {
  await fill();
  const login = (await start()).connect();
  for (let freed = 0; freed < 2; freed += 1) {
    expect(await Promise.race([login, sleep(1_000).then(() => 'waits')])).toBe('waits');
    direct.pop()!.destroy();
  }
  expect(await value(await login, 'select 1')).toBe(1);
});

it.each(['idle', 'busy'])(
  'leaves room for another router while its clients are %s',
  async (how) => {
    const first = await start();
    const clients = await Promise.all(Array.from({ length: 25 }, () => first.connect()));
    const done = new AbortController();
    const load = clients.map(async (client) => {
      if (how === 'busy') while (!done.signal.aborted) await client.query('select pg_sleep(0.2)');
    });
    expect(await value(await (await start()).connect(), 'select 1')).toBe(1);
    done.abort();
    await Promise.all(load);
  },
);

it('keeps the last connection of a busy client on a full server, and lets a new kind wait', async () => {
  const router = await start();
  const busy = await router.connect();
  const pid = await value(busy, 'select pg_backend_pid()');
  const work = async (): Promise<void> => {
    for (let round = 0; round < 30; round += 1)
      expect(await value(busy, 'select pg_backend_pid() from pg_sleep(0.1)')).toBe(pid);
  };
  await fill();
  await work();
  const other = router.connect({ application_name: 'other' });
  await work();
  expect(await value(await other, 'select 1')).toBe(1);
});

it("takes no client's connection for the agent's check", async () => {
  const router = await start({ connections: 1 });
  const client = await router.connect();
  const pid = await value(client, 'select pg_backend_pid()');
  for (const before of [() => undefined, fill, () => sleep(3_000)]) {
    await before();
    await router.connect({ ...MONITOR, application_name: CHECK_APPLICATION });
    expect(await value(client, 'select pg_backend_pid()')).toBe(pid);
  }
});

it('serves other roles while one waits for its own limit', async () => {
  const router = await start();
  const bob = await router.connect({ user: 'bob', password: 'bob' });
  await bob.query('begin');
  const second = router.connect({ user: 'bob', password: 'bob', application_name: 'other' });
  await expect.poll(() => router.servers.table()[0]!['waiting']).toBe(1);
  expect(await value(await router.connect(), 'select 1')).toBe(1);
  await bob.query('commit');
  expect(await value(await second, 'select 1')).toBe(1);
});

it('counts a statement whose client has left, lets it finish, and drops one that is queued', async () => {
  const router = await start({ connections: 1 });
  const [running, queued] = [await router.connect(), await router.connect()];
  await admin.query('select pg_advisory_lock(1)');
  void failure(running.query('insert into t select 1 from pg_advisory_xact_lock(1)'));
  await expect.poll(() => processes("wait_event = 'advisory'")).toBe(1);
  void failure(queued.query('insert into t values (2)'));
  await expect.poll(() => router.servers.table()[0]!['waiting']).toBe(1);
  for (const client of [running, queued]) socketOf(client).destroy();
  await expect.poll(() => router.clients).toEqual([]);
  await router.impatiently(async () => expect(await failure(router.connect())).toBe('53300'));
  await admin.query('select pg_advisory_unlock(1)');
  expect(await value(await router.connect(), 'select array_agg(i) from t')).toEqual([1]);
});

it.each(['', 'X\0\0\0\x04'])('answers a client that sends %j and closes its half', async (last) => {
  const router = await start({ connections: 1 });
  const clients = [await router.connect(), await router.connect()];
  const answers = clients.map(async (client) => {
    const answer = value(client, 'select 7 from pg_sleep(0.2)');
    await once(socketOf(client).end(last), 'close');
    return answer;
  });
  expect(await Promise.all(answers)).toEqual([7, 7]);
});

it('names the sender of a notification by the process ID that it knows', async () => {
  const router = await start();
  const [listener, sender] = [await router.connect(), await router.connect()];
  await listener.query('listen who');
  const named = async (client: Client, sql: string): Promise<number> => {
    const [[heard]] = await Promise.all([once(listener, 'notification'), client.query(sql)]);
    return (heard as Notification).processId;
  };
  expect(await named(sender, "select pg_notify('who', '')")).toBe(Reflect.get(sender, 'processID'));
  expect(await named(listener, 'notify who')).toBe(Reflect.get(listener, 'processID'));
  const real = await value(sender, 'select pg_backend_pid()');
  expect(await named(sender, 'notify who')).toBe(real);
});

it('shows no commit that waits for its quorum, even when the client and the router are gone', async () => {
  await admin.query("alter system set synchronous_standby_names = 'nobody'");
  await admin.query('select pg_reload_conf()');
  await expect.poll(() => value(admin, 'show synchronous_standby_names')).toBe('nobody');
  // It is the checkpointer that puts this setting in force.
  await admin.query('checkpoint');
  const router = await start();
  const client = await router.connect();
  try {
    void failure(client.query('insert into t values (3)'));
    await expect.poll(() => processes("wait_event = 'SyncRep'")).toBe(1);
    socketOf(client).destroy();
    await expect.poll(() => router.clients).toEqual([]);
    await routers.pop()!.stop();
    await sleep(500);
    expect(await processes("wait_event = 'SyncRep'")).toBe(1);
    expect(await value(admin, 'select count(*)::int from t where i = 3')).toBe(0);
  } finally {
    await admin.query('alter system reset synchronous_standby_names');
    await admin.query('select pg_reload_conf()');
  }
});
