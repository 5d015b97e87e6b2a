import type { Client } from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { quickPassword } from '../../router/testing/test-server.ts';
import { CLOCK } from '../../system/clock.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { SqlClient } from './client.ts';
import { NewClients } from './new-clients.ts';

let server: TestPostgres;
let admin: Client;

beforeAll(async () => {
  server = await TestPostgres.create(18);
  await server.value(`create role prober login ${quickPassword('prober')}`);
  admin = await server.connect();
  await server.requirePasswords();
});
afterAll(async () => {
  await admin?.end();
  await server?.destroy();
});

test('a server is unchecked until a login that began after its start has passed', async () => {
  let password = 'prober';
  let logins = 0;
  const connect = (database = 'postgres'): SqlClient => {
    logins += 1;
    const target = { host: '127.0.0.1', port: server.port, user: 'prober', password, database };
    return new SqlClient({ ...target, plain: true, connectTimeoutMs: 60_000 });
  };
  const clients = new NewClients(connect, CLOCK, () => undefined);
  clients.look(false);
  clients.started();
  // The agent corrects a wrong password, so that is neither a pass nor a refusal.
  password = 'former';
  await expect.poll(() => clients.look(false) ?? logins).toBeGreaterThanOrEqual(3);
  expect(clients.isUnchecked).toBe(true);

  password = 'prober';
  await expect.poll(() => clients.look(false) ?? clients.isUnchecked).toBe(false);

  clients.promoted();
  expect(clients.isUnchecked).toBe(true);
  await expect.poll(() => clients.look(false) ?? clients.isUnchecked).toBe(false);
});

function watchLogins(connectTimeoutMs = 60_000): NewClients {
  const account = { host: '127.0.0.1', port: server.port, user: 'prober', password: 'prober' };
  const connect = (database = 'postgres'): SqlClient =>
    new SqlClient({
      ...account,
      database,
      plain: true,
      connectTimeoutMs: database === 'postgres' ? connectTimeoutMs : 60_000,
    });
  return new NewClients(connect, CLOCK, () => undefined);
}

async function changeForTest(change: string, undo: string): Promise<void> {
  await admin.query(change);
  onTestFinished(async () => void (await admin.query(undo)));
}

const closeTemplate = (): Promise<void> =>
  changeForTest(
    'alter database template1 allow_connections false',
    'alter database template1 allow_connections true',
  );

test('a closed template1 does not hide that every login is refused', async () => {
  await closeTemplate();
  await changeForTest(
    "alter role prober set session_preload_libraries = 'nosuch'",
    'alter role prober reset all',
  );
  const clients = watchLogins();
  await expect.poll(() => clients.look(false)).toMatchObject({ stops: 'logins' });
});

test('a closed template1 does not hide that logins get no answer', async () => {
  await closeTemplate();
  await changeForTest('begin; lock pg_db_role_setting', 'rollback');
  const clients = watchLogins(200);
  await expect.poll(() => clients.look(false)).toMatchObject({ unanswered: true });
});

test('the connection limit of the database postgres is not taken for a full server', async () => {
  const clients = watchLogins();
  await admin.query('alter database postgres connection limit 0');
  await expect
    .poll(() => clients.look(false))
    .toEqual({
      message: 'too many connections for database "postgres"',
      hint: expect.stringContaining('connection limit'),
    });
});
