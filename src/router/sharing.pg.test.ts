/** Who shares server connections with whom, and how many of them each may have. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { TestPostgres } from '../wal/testing/postgres.ts';
import { forgetStoredCode } from './sql/stored-code.ts';
import { TestRouter, value } from './testing/test-router.ts';
import { quickPassword, serverForRouter } from './testing/test-server.ts';

const BOB = { user: 'bob', password: 'bob' };
const ROOT = { user: 'root', password: 'root' };
let server: TestPostgres;
let router: TestRouter;

beforeAll(async () => {
  server = await serverForRouter(18);
  const admin = await server.connect();
  await admin.query(`create role bob login ${quickPassword('bob')};
    create table t (i serial); grant all on t, t_i_seq to ann;
    create function forget() returns void language plpgsql as 'begin reset all; end'`);
  await admin.end();
});
afterEach(() => router.stop());
afterAll(() => server.destroy());

async function start(connections: number): Promise<void> {
  const primary = { member: 'n1', host: '127.0.0.1', port: server.port };
  router = await TestRouter.start({ primary, replicas: [] }, { connections });
}

const pidOf = (client: Client) => value(client, 'select pg_backend_pid()');
const nameOf = (client: Client) =>
  value(client, 'select application_name from pg_stat_activity where pid = pg_backend_pid()');

it('clients with different names take turns on one process, each under its own name', async () => {
  await start(1);
  const names = ['web-1', "it's \\ 2", 'web-3'];
  const clients: Client[] = [];
  for (const name of names) clients.push(await router.connect({ application_name: name }));
  const pids = new Set();
  for (const sql of ['select', 'insert into t default values', "set work_mem = '5MB'", 'select'])
    for (const [i, client] of clients.entries()) {
      await client.query(sql);
      expect(await nameOf(client)).toBe(names[i]);
      pids.add(await pidOf(client));
    }
  expect(pids.size).toBe(1);
  // PostgreSQL escapes this name, so the client gets a process that begins with it.
  expect(await nameOf(await router.connect({ application_name: 'wé' }))).toBe('w\\xc3\\xa9');
});

it.each(['reset all', 'discard all', 'reset application_name', 'select forget()'])(
  "`%s` brings back the client's own name on another's connection",
  async (reset) => {
    await start(1);
    const first = await router.connect({ application_name: 'first' });
    const second = await router.connect({ application_name: 'second' });
    let told = '';
    second.connection.on('parameterStatus', ({ parameterName, parameterValue }) => {
      if (parameterName === 'application_name') told = parameterValue;
    });
    await second.query('set application_name = first');
    expect([await nameOf(first), await nameOf(second), told]).toEqual(['first', 'first', 'first']);
    await second.query('set application_name = third');
    await second.query(reset);
    expect([await nameOf(second), told]).toEqual(['second', 'second']);
    await second.query(reset);
    expect([await nameOf(second), await nameOf(first), told]).toEqual([
      'second',
      'first',
      'second',
    ]);
  },
);

describe('code that is replaced before the router has seen it', () => {
  const define = (body: string): Promise<unknown> =>
    server.value(`create or replace function f() returns void language plpgsql
      as $$ begin ${body}; end $$`);
  const setting = (name: string): string => `select nullif(current_setting('${name}', true), '')`;
  /** Returns the session that has run the code, and one that has had its connection since. */
  const afterRunning = async (body: string, before: string[]): Promise<[Client, Client]> => {
    await start(1);
    const [one, two] = [await router.connect(), await router.connect()];
    await define('null');
    for (const sql of before) await two.query(sql);
    // The router looks nothing up during a transaction.
    await one.query('begin');
    await define(body);
    // A transaction hears of DDL when it takes a lock.
    await one.query('table t; select f()');
    await define('null');
    await one.query('commit');
    await two.query('select');
    return [one, two];
  };

  it.each([
    [['select f()', setting('app.tenant')]],
    [['select f()', "set local app.tenant = 'b'"]],
    [[setting('app.tenant')]],
  ])('leaves its settings to its session alone, after %j', async (before) => {
    const [one, two] = await afterRunning("set app.tenant = 'a'; set work_mem = '77MB'", before);
    for (const [client, tenant, memory] of [
      [two, null, '4MB'],
      [one, 'a', '77MB'],
    ] as const) {
      expect(await value(client, setting('app.tenant'))).toBe(tenant);
      expect(await value(client, 'show work_mem')).toBe(memory);
    }
  });

  it('leaves its settings to a transaction that has not heard of the replacement', async () => {
    await start(2);
    await define("set app.tenant = 'a'");
    const [one, two, three] = [
      await router.connect(),
      await router.connect(),
      await router.connect(),
    ];
    await three.query('begin');
    // The other process now has the function in its cache.
    await two.query('begin; select f(); rollback');
    await one.query('begin');
    await define('null');
    await three.query('select f(); commit');
    await two.query('begin; select f()');
    await one.query('select f()');
    await one.query('commit');
    await three.query('select');
    expect(await value(one, setting('app.tenant'))).toBe('a');
  });

  it('keeps a session in its process if the former code has computed a name', async () => {
    await start(1);
    await define("perform set_config('app.' || 'computed', 'a', false)");
    const one = await router.connect();
    const yields = (): Promise<boolean> =>
      router.servers.backends.find(({ user }) => user)!.user!.yieldBackend();
    await one.query('select f()');
    expect(await yields()).toBe(false);
    await one.query('discard all');
    forgetStoredCode();
    await one.query('begin; select f()');
    await define('null');
    await one.query('commit');
    expect(await yields()).toBe(false);
    expect(await value(one, "select current_setting('app.' || 'computed')")).toBe('a');
  });
});

it('ends no session after a migration', async () => {
  const ctx = (more: string): string => `create or replace function ctx(k text) returns text
    language sql stable as $$ select current_setting('app.' || k, true) ${more} $$`;
  const admin = await server.connect();
  onTestFinished(() => admin.end());
  await admin.query(`${ctx('')};
    create table docs (id serial, tenant text); insert into docs (tenant) values ('a'), ('b');
    alter table docs enable row level security; create policy p on docs using (tenant = ctx('tenant'));
    grant select on docs to ann`);
  await start(1);
  const clients = { a: await router.connect(), b: await router.connect() };
  for (const ddl of [
    'select',
    'create index on docs (tenant)',
    'alter table docs add n int default 0',
    'create schema other; create table other.docs (id serial)',
    ctx("|| ''"),
  ]) {
    await admin.query(ddl);
    for (const tenant of ['a', 'b', 'a'] as const) {
      const client = clients[tenant];
      await client.query('begin');
      await client.query("select set_config('app.tenant', $1, true)", [tenant]);
      expect(await value(client, 'select tenant from docs')).toBe(tenant);
      await client.query('commit');
    }
  }
  const { rows } = await clients.a.query(
    "select current_setting($1) as memory, current_setting('app.is_admin', true) as admin",
    ['work_mem'],
  );
  expect(rows).toEqual([{ memory: '4MB', admin: null }]);
});

it('superusers get connections while listeners keep all others', async () => {
  await start(2);
  const bob = await router.connect(BOB);
  const listeners = [await router.connect(), await router.connect()];
  for (const one of listeners) await one.query('listen news');
  let isServed = false;
  const waiting = pidOf(bob).then(() => (isServed = true));
  const admins = [
    await router.connect(ROOT),
    await router.connect(ROOT),
    await router.connect(ROOT),
  ];
  const pids = await Promise.all(
    admins.map((one) => value(one, 'select pg_backend_pid() from pg_sleep(0.1)')),
  );
  expect([new Set(pids).size <= 2, isServed]).toEqual([true, false]);
  await listeners[0]!.end();
  await waiting;
});

it.each([
  ['role', 'ann', BOB],
  ['database', 'postgres', ROOT],
] as const)('the limit of a %s leaves connections to others', async (kind, name, other) => {
  await start(3);
  router.servers.useLimits([{ kind, name, connections: 2 }], 1);
  const clients: Client[] = [];
  // Other startup parameters make another kind of connection, which counts too.
  for (let i = 0; i < 5; i += 1)
    clients.push(await router.connect({ options: `-c work_mem=${4 + (i % 2)}MB` }));
  for (const one of clients.slice(0, 2)) await one.query('begin');
  let served = 0;
  const waiting = clients.slice(2).map((one) => pidOf(one).then(() => (served += 1)));
  await expect.poll(() => router.servers.table()[0]!['waiting']).toBe(3);
  expect([await value(await router.connect(other), 'select 1'), served]).toEqual([1, 0]);
  await clients[0]!.query('commit');
  await Promise.all(waiting);
  expect(router.servers.backends.filter(({ login }) => login === 'ann')).toHaveLength(2);
});

it('a Terminate message in place of the startup packet gets no answer', async () => {
  await start(1);
  const socket = connect(router.port, '127.0.0.1');
  const received: Buffer[] = [];
  socket.on('data', (bytes: Buffer) => received.push(bytes)).write('X\0\0\0\x04');
  await once(socket, 'close');
  expect(received).toEqual([]);
});
