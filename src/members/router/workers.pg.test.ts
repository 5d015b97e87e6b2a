/** Tests a router with two workers: behavior that spans workers, and replacing the workers. */
import { readFileSync } from 'node:fs';
import { Client } from 'pg';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { cancel, failure, value } from '../../router/testing/test-router.ts';
import { identify, isAlive } from '../../system/proc.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { prepareForRouter, RouterProcess } from './testing/router-process.ts';

const CLIENTS = 12;
let server: TestPostgres;
let router: RouterProcess;
const clients: Client[] = [];

beforeAll(async () => {
  server = await TestPostgres.create(18, { settings: { max_connections: 40 } });
  await prepareForRouter(server);
  router = await RouterProcess.start([server], { workers: 2, connections: 5, clients: CLIENTS });
});
afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.end()));
});
afterAll(async () => {
  await router?.stop();
  await server?.destroy();
});

async function connect(database = 'postgres'): Promise<Client> {
  const client = new Client({ connectionString: router.uri(database) });
  await client.on('error', () => undefined).connect();
  clients.push(client);
  return client;
}

/** Runs an admin command on a new connection, so that the commands reach different workers. */
async function administer(command: string): Promise<Record<string, string>[]> {
  return (await (await connect('pgorbit')).query(command)).rows;
}

const workers = async (): Promise<number[]> =>
  (await administer('show workers')).map(({ worker }) => Number(worker));
const running = (): Promise<string> =>
  server.value(`select count(*) from pg_stat_activity where wait_event = 'PgSleep'`);

test('the limits on clients and server connections apply to all workers together', async () => {
  const all: Client[] = [];
  // The test's user is a superuser, for whom three more are admitted.
  for (let i = 0; i < CLIENTS + 3; i += 1) all.push(await connect());
  for (let i = 0; i < 2; i += 1) expect(await failure(connect())).toBe('53300');
  const pids = all.map((client) => value(client, 'select pg_backend_pid() from pg_sleep(0.05)'));
  expect(new Set(await Promise.all(pids)).size).toBe(5);
  expect(new Set((await administer('show clients')).map(({ worker }) => worker)).size).toBe(2);
  expect(await administer('show pools')).toMatchObject([{ cl_active: String(CLIENTS + 3) }]);
  await all[0]!.end();
  await expect.poll(() => failure(connect())).toBeUndefined();
  for (const pid of await workers())
    expect(readFileSync(`/proc/${pid}/status`, 'utf8')).not.toMatch(/^Uid:\s0\s/m);
});

test('the limits of a role apply to all workers together, and change without ending a session', async () => {
  const limit = { kind: 'role', name: new URL(router.uri()).username } as const;
  const before = await connect();
  await router.change({ limits: [{ ...limit, clients: 3, idleMs: 0 }], idleMs: 100 });
  const all = [await connect(), await connect(), await connect()];
  for (let i = 0; i < 2; i += 1) await expect(connect()).rejects.toThrow('connections for role');
  await all[0]!.end();
  await expect.poll(() => failure(connect())).toBeUndefined();
  expect(await value(before, 'select 1')).toBe(1);

  await all[1]!.query('begin');
  const ended = new Promise((resolve) => all[2]!.on('error', resolve));
  await router.change({ limits: [] });
  expect(await ended).toMatchObject({ code: '57P05' });
  expect(await value(all[1]!, 'select 1')).toBe(1);
  await router.change({ idleMs: 0 });
});

test('a cancel request reaches a worker that is being replaced', async () => {
  const client = await connect();
  const asleep = failure(client.query('select pg_sleep(60)'));
  await expect.poll(running).toBe('1');
  await router.change({ version: 'second' });
  await cancel(client);
  expect(await asleep).toBe('57014');
});

test('pg_cancel_backend() accepts the process ID that the router gave a client, but not from another user', async () => {
  const [client, other] = [await connect(), await connect()];
  await other.query("create role ann login password 'ann'");
  const ann = new Client({
    host: '127.0.0.1',
    port: router.port,
    user: 'ann',
    password: 'ann',
    database: 'postgres',
  });
  clients.push(ann);
  await ann.connect();
  const asleep = failure(client.query('select pg_sleep(60)'));
  await expect.poll(running).toBe('1');
  const statement = `SELECT pg_cancel_backend(${Reflect.get(client, 'processID')});`;
  expect(await value(ann, statement)).toBe(false);
  expect(await running()).toBe('1');
  expect(await value(other, statement)).toBe(true);
  expect(await asleep).toBe('57014');
});

test('a login that waits for a server counts among the waiting clients', async () => {
  await administer('pause');
  const client = connect();
  await expect
    .poll(() => administer('show pools'))
    .toMatchObject([{ cl_waiting: '1', maxwait: expect.stringMatching(/^[1-9]/) }]);
  await administer('resume');
  await client;
  expect(await administer('show pools')).toMatchObject([{ cl_waiting: '0', maxwait: '0' }]);
});

test('PAUSE applies to all workers, including those that start later', async () => {
  const [one, two] = [await connect(), await connect()];
  await administer('pause');
  const answers = [one, two].map((client) => value(client, 'select 1'));
  await expect.poll(() => administer('show pools')).toMatchObject([{ cl_waiting: '2' }]);
  await router.change({ version: 'third', waitMs: 0 });
  await expect
    .poll(() => connect().catch((error: unknown) => error))
    .toMatchObject({ code: '57P03', detail: expect.stringContaining('paused') });
  await router.change({ waitMs: 20_000 });
  await administer('resume');
  expect(await Promise.all(answers)).toEqual([1, 1]);
});

test.each([1, 2])(
  'clients can connect and run statements throughout an upgrade to %i workers',
  async (count) => {
    const upgraded = new AbortController();
    const visit = async (): Promise<void> => {
      while (!upgraded.signal.aborted) {
        const client = await connect();
        await client.query('select 1');
        await client.end();
      }
    };
    const visits = Promise.all(Array.from({ length: 3 }, () => failure(visit())));
    for (const version of ['fourth', 'fifth']) await router.change({ version, workers: count });
    upgraded.abort();
    expect(await visits).toEqual([undefined, undefined, undefined]);
    expect(await administer('show version')).toEqual([{ version: 'pgorbit fifth' }]);
  },
);

test.each([2, 1])('new clients wait while %i killed workers are restarted', async (count) => {
  await router.change({ workers: count });
  const admin = await connect('pgorbit');
  await expect.poll(async () => (await admin.query('show workers')).rows).toHaveLength(count);
  for (const pid of await workers()) process.kill(pid, 'SIGKILL');
  expect(await value(await connect(), 'select 1')).toBe(1);
  await expect.poll(workers).toHaveLength(count);
});

test('a single worker accepts clients without its supervisor', async () => {
  process.kill(router.pid, 'SIGSTOP');
  try {
    expect(await administer('show version')).toHaveLength(1);
  } finally {
    process.kill(router.pid, 'SIGCONT');
  }
});

test('a single worker that hangs is replaced, and new clients wait for that', async () => {
  const [pid] = await workers();
  process.kill(pid!, 'SIGSTOP');
  const waiting = connect();
  await router.change({ version: 'sixth' }).finally(() => process.kill(pid!, 'SIGKILL'));
  expect(await value(await waiting, 'select 1')).toBe(1);
});

test('a reload fails if a new port is in use, and the old endpoint keeps working', async () => {
  const endpoints = [
    { endpoint: 'write' as const, host: '127.0.0.2', port: router.port },
    { endpoint: 'read' as const, host: '127.0.0.1', port: server.port },
  ];
  expect(await failure(router.change({ endpoints }))).toBe('port-in-use');
  expect(await value(await connect(), 'select 1')).toBe(1);
});

test('an endpoint can move to an overlapping address on the same port', async () => {
  // This address overlaps with 127.0.0.1. So does 0.0.0.0, but other machines could reach that.
  const host = '::ffff:127.0.0.1';
  await router.change({ endpoints: [{ endpoint: 'write', host, port: router.port }] });
  expect(await value(await connect(), 'select 1')).toBe(1);
});

test('the workers exit with their supervisor', async () => {
  const ids = (await workers()).map((pid) => identify(pid)!);
  process.kill(router.pid, 'SIGKILL');
  await expect.poll(() => ids.filter(isAlive)).toEqual([]);
});
