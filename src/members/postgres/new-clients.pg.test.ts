import type { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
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

test('the connection limit of the database postgres is not taken for a full server', async () => {
  const account = { host: '127.0.0.1', port: server.port, user: 'prober', password: 'prober' };
  const connect = (database = 'postgres'): SqlClient =>
    new SqlClient({ ...account, database, plain: true, connectTimeoutMs: 60_000 });
  const clients = new NewClients(connect, CLOCK, () => undefined);
  await admin.query('alter database postgres connection limit 0');
  await expect
    .poll(() => clients.look(false))
    .toEqual({
      message: 'too many connections for database "postgres"',
      hint: expect.stringContaining('connection limit'),
    });
});
