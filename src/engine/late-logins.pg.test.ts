/** Probers that try again and again leave one waiting process on a server whose catalog is locked. */
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { value } from '../router/testing/test-router.ts';
import { quickPassword } from '../router/testing/test-server.ts';
import { TestPostgres } from '../wal/testing/postgres.ts';
import { ClientConnection } from '../wire/client.ts';
import { LateLogins } from '../wire/late-logins.ts';
import { inSession, isAway, SqlSession } from './sql.ts';

const TIMEOUT_MS = 500;
const ACCOUNT = { host: '127.0.0.1', user: 'prober', password: 'prober' };
let server: TestPostgres;
let holder: Client;

beforeAll(async () => {
  server = await TestPostgres.create(18, { settings: { autovacuum: 'off' } });
  holder = await server.connect();
  await holder.query(`create role prober login ${quickPassword('prober')}; create table t ();
    grant select on t to prober`);
  await server.requirePasswords();
});
afterAll(async () => {
  await holder?.end();
  await server?.destroy();
});

const waiting = (): Promise<unknown> =>
  value(holder, 'select count(*)::int from pg_locks where not granted');

type Prober = (lateLogins: LateLogins, database: string) => Promise<unknown>;

const bySql: Prober = (lateLogins, database) => {
  const target = { ...ACCOUNT, port: server.port, database, lateLogins, plain: true };
  return inSession(new SqlSession({ ...target, connectTimeoutMs: TIMEOUT_MS }), (sql) =>
    sql.query(database === 'postgres' ? 'table t' : 'select', [], { timeoutMs: TIMEOUT_MS }),
  );
};

const byWire: Prober = async (lateLogins, database) => {
  const target = { ...ACCOUNT, port: server.port, applicationName: '', parameters: { database } };
  (await ClientConnection.connect({ ...target, lateLogins, timeoutMs: TIMEOUT_MS })).end();
};

test.each([
  ["an agent's login", 'pg_class', bySql],
  ["an agent's statement", 't', bySql],
  ["a router's login", 'pg_class', byWire],
])('%s waits only once for a lock on %s', async (_, table, probe) => {
  const lateLogins = new LateLogins();
  const outcome = (database = 'postgres'): Promise<string> =>
    probe(lateLogins, database).then(
      () => 'passed',
      (error: Error) =>
        isAway(error) || /did not complete/.test(error.message) ? 'late' : error.message,
    );
  await holder.query(`begin; lock ${table}`);
  // Logins that begin side by side count as one.
  if (table === 'pg_class') await Promise.all([outcome(), outcome()]);
  await expect.poll(() => outcome().then(waiting)).toBe(1);
  for (let attempt = 0; attempt < 3; attempt += 1) expect(await outcome()).toBe('late');
  expect(await waiting()).toBe(1);
  await expect.poll(() => outcome('template1')).toBe('passed');
  await holder.query('commit');
  await expect.poll(() => outcome()).toBe('passed');
});

test('the server ends a statement that an agent has given up', async () => {
  const target = { ...ACCOUNT, port: server.port, lateLogins: new LateLogins() };
  await holder.query('begin; lock t');
  await inSession(new SqlSession({ ...target, connectTimeoutMs: 60_000 }), (sql) =>
    expect(sql.query('table public.t', [], { timeoutMs: TIMEOUT_MS })).rejects.toThrow(
      'did not answer',
    ),
  );
  await expect.poll(waiting).toBe(0);
  await holder.query('commit');
});
