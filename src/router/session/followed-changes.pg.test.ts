/** The router follows common changes of a session by itself, and arrives where the server does. */
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import type { TestPostgres } from '../../wal/testing/postgres.ts';
import { failure, TestRouter, value } from '../testing/test-router.ts';
import { serverForRouter } from '../testing/test-server.ts';
import { StateTracker } from './state-tracker.ts';

const ROOT = { user: 'root', password: 'root' };
const STATE = `select concat_ws('|', current_user, current_setting('search_path'), current_setting('work_mem'),
  current_setting('timezone'), current_setting('random_page_cost'), nullif(current_setting('app.a', true), ''),
  current_setting('default_text_search_config'))`;
let server: TestPostgres;
let router: TestRouter;
let failovers = 0;

const topology = () => ({
  primary: { member: `n${(failovers += 1)}`, host: '127.0.0.1', port: server.port },
  replicas: [],
});
const failOver = (): void => router.servers.use(topology());

beforeAll(async () => {
  server = await serverForRouter(18);
  router = await TestRouter.start(topology());
  // The first use of a name has the server asked.
  const first = await router.connect(ROOT);
  await first.query(`set search_path = a; set work_mem = 64; set timezone = utc; set app.a = 1;
    set random_page_cost = 1; set default_text_search_config = simple;
    create schema t1; create text search configuration t1.mine (copy = english)`);
  await first.query('select');
});
afterEach(() => vi.restoreAllMocks());
afterAll(async () => {
  await router.stop();
  await server.destroy();
});

type Request = string | [text: string, ...values: unknown[]];

async function send(client: Client, requests: Request[]): Promise<void> {
  for (const request of requests) {
    const [text, ...values] = [request].flat();
    await failure(client.query(text as string, values));
  }
}

/** Compares the state after a failover with that before. Returns whether the server was asked. */
async function asksFor(requests: Request[]): Promise<boolean> {
  const client = await router.connect(ROOT);
  const reads = vi.spyOn(StateTracker.prototype, 'read');
  const own = vi.spyOn(StateTracker.prototype, 'note');
  await send(client, requests);
  const before = await value(client, STATE);
  const hasAsked = reads.mock.contexts.includes(own.mock.contexts[0]);
  failOver();
  expect(await value(client, STATE)).toBe(before);
  await client.end();
  return hasAsked;
}

const SET = "set app.a = 'first'";

it.each<Request[]>([
  ['set search_path = Tenant1, "Mixed Case", time, name, \'user\', "$user", 7'],
  ["set search_path = ''"],
  ["set schema 'a,b'", 'set time zone -7', 'set random_page_cost to 1.5'],
  [String.raw`set app.a = E'it\'s \\ é'`, "SET SESSION Work_Mem TO '5MB'"],
  ['set app.a = 007'],
  [SET, 'set app.a = default'],
  [SET, 'set work_mem = 100', 'reset app.a'],
  [SET, 'set role ann', 'reset all', 'set work_mem = 100'],
  [SET, 'set role ann', 'discard all'],
  ['set role ann', 'set role none'],
  [`${SET}; select 1; set work_mem = 100`],
  ['begin', SET, "set local app.a = 'local'", 'commit'],
  [SET, 'begin', 'reset all', 'rollback'],
  [SET, 'begin', 'set app.a = 2', 'select 1/0', 'commit'],
  ['begin', SET, 'commit and chain', 'set app.a = 2', 'rollback'],
  [`${SET}; rollback`],
  [["select set_config('app.a', $1, false), 1, set_config('work_mem', $2, false)", 'é', 2048]],
  [SET, "select set_config('app.a', null, false)"],
  [SET, 'select pg_advisory_unlock_all(); close all; unlisten *; reset all; deallocate all'],
  ['select pg_advisory_lock(1)', ['select pg_advisory_unlock($1)', 1]],
  ['select pg_try_advisory_lock_shared(2), pg_advisory_lock(3)', 'discard all'],
  ['select pg_advisory_lock(null::int8)'],
])('follows %j %j %j %j without asking the server', async (...requests) => {
  expect(await asksFor(requests)).toBe(false);
});

it.each<Request[]>([
  ['begin', SET, 'savepoint a', 'set app.a = 2', 'rollback to a', 'commit'],
  [SET, 'set app.a = 2; select 1/0'],
  [SET, "set work_mem = 'much'"],
  ["select set_config('app.a', generate_series(1, 2)::text, false)"],
  [SET, "select set_config('app.a', 'never', false) where false"],
  ["set time zone interval '2 hours'"],
  ['set search_path = t1', 'set default_text_search_config = mine', 'set search_path = t2'],
  ["select (row(1, 2)).*, set_config('app.a', '7', false)"],
])('asks the server after %j %j %j %j %j', async (...requests) => {
  expect(await asksFor(requests)).toBe(true);
});

it.each<Request[]>([
  ['select pg_advisory_lock(4)'],
  ['select pg_try_advisory_lock(5)', 'select pg_advisory_unlock(6)'],
  ['select pg_advisory_lock(7), pg_advisory_lock(7)', 'select pg_advisory_unlock(7)'],
  ['begin', 'select pg_advisory_lock(8)', 'rollback'],
  ['select (row(1, 2)).*, pg_try_advisory_lock(10)', 'select'],
])('ends a session that loses the lock of %j %j', async (...requests) => {
  const client = await router.connect();
  await send(client, requests);
  failOver();
  expect(await failure(client.query('select'))).toBeDefined();
});

it('goes on after a lock that was refused, and after a SET that was lost with its transaction', async () => {
  const [holder, client] = [await router.connect(), await router.connect()];
  await holder.query('select pg_advisory_lock(9)');
  await send(client, [SET, 'select pg_try_advisory_lock(9)', 'begin', 'set app.a = 2']);
  failOver();
  expect(await failure(client.query('commit'))).toBe('40001');
  expect(await value(client, 'show app.a')).toBe('first');
});

it('keeps a custom setting defined after RESET', async () => {
  const client = await router.connect();
  await send(client, [SET, 'reset app.a']);
  failOver();
  expect(await value(client, 'show app.a')).toBe('');
});
