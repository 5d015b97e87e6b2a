/** What one role or database is called, or does to itself, harms no other one in PgBouncer. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { initialise, startLoad } from '../bench/lib/pgbench.ts';
import { tablesOf } from '../src/agent/monitoring/sources.ts';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { USERS } from '../src/members/pgbouncer/files.ts';
import { readState, writeState } from '../src/members/pgbouncer/state.ts';
import { SUPERVISOR, usersIn } from '../src/members/pgbouncer/users.ts';
import { routersDir } from '../src/members/router/runner.ts';
import { UNDO_ROLE_PREFIX } from '../src/model/top.ts';
import { companionOf } from '../src/system/companion.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { isAlive } from '../src/system/proc.ts';
import { ClientConnection } from '../src/wire/client.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { signal } from './support/host.ts';
import { OLD_BIN } from './support/old-servers.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { ask } from './support/first-value.ts';
import { Tour, WAIT } from './tours/tour.ts';

const tour = new Tour((await findPgBouncer()) === null ? 'needs pgbouncer' : null);
const { step } = tour;

let cluster: TestCluster;
/** The superuser, on the server's own port. */
let server: Target;

const manifest = (more = '') => `cluster: test
engine: { bin: ${OLD_BIN} }
hosts: { h1: { address: 127.0.88.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    pgbouncer: { port: ${cluster.firstPort + 2}, connections: 8, wait: 120500ms, mode: transaction, ${ANY_VERSION} }
    ${more}
    members: { n1: { host: h1, role: primary, port: ${cluster.firstPort + 1} } }
`;

const pooled = (user: string, more: Partial<Target> = {}): Target => ({
  ...server,
  port: cluster.firstPort + 2,
  user,
  password: 'secret',
  ...more,
});
const who = (user: string, more: Partial<Target> = {}) =>
  ask(pooled(user, more), 'select current_user');
const run = async (...statements: string[]) =>
  expect(await ask(server, ...statements)).toBe('done');

const pgbouncer = async () => (await cluster.group()).pgbouncers![0]!;
const lockedRoles = async () => ((await pgbouncer()).lockedRoles ?? []).map(({ name }) => name);
const uriOf = ({ user, password, host, port, database }: Target) =>
  `postgresql://${user}:${password}@${host}:${port}/${encodeURIComponent(database)}`;

async function show(table: string) {
  const client = await connectTo({ ...server, port: cluster.firstPort + 2, database: 'pgbouncer' });
  return (await client.query(`show ${table}`).finally(() => drop(client))).rows;
}
const pools = () => show('pools');

/** When it returns, PgBouncer has also got all earlier changes of roles. */
async function addRole(name: string): Promise<void> {
  await run(`create role "${name}" login password 'secret'`);
  await expect.poll(() => who(name), WAIT).toBe(name);
}

step('a role that PgBouncer could not read is locked, and no other one is affected', async () => {
  cluster = await tour.open();
  await cluster.up(manifest());
  server = targetsOf(await cluster.uri())[0]!;
  await addRole('tenant');
  await addRole('later');
  const [salt, key] = [1800, 32].map((bytes) => Buffer.alloc(bytes).toString('base64'));
  await run(
    `alter role tenant password 'SCRAM-SHA-256$4096:${salt}$${key}:${key}'`,
    "create database latin encoding 'LATIN1' locale 'C' template template0",
  );
  expect(
    await ask(
      { ...server, database: 'latin' },
      "do $$ begin execute format('create role %I login password ''secret''', repeat(chr(233), 45)); end $$",
    ),
  ).toBe('done');
  await addRole('last');
  expect(await who('later')).toBe('later');
  for (const user of ['tenant', 'later', 'last', 'pgbouncer'])
    expect(await who(user, { password: '' })).toMatch(/SASL authentication failed/);
  await expect.poll(lockedRoles, WAIT).toEqual(['tenant', '\ufffd'.repeat(45)]);
  expect((await cluster.cli('status')).stdout).toContain(
    'PgBouncer has locked the role "tenant": its password is not stored as',
  );
  await run(
    "alter role tenant password 'secret'",
    "update pg_authid set rolcanlogin = false where rolname > 'zzz'",
  );
  await expect.poll(lockedRoles, WAIT).toEqual([]);
  expect(await who('tenant')).toBe('tenant');
});

step('whatever takes CONNECT away also ends the use of pooled connections', async () => {
  await addRole('alice');
  await run(
    'create database payroll',
    'create role staff; revoke connect on database payroll from public',
    'grant connect on database payroll to staff, pg_database_owner',
  );
  const inPayroll = () => who('alice', { database: 'payroll' });
  for (const [give, take] of [
    ['grant staff to alice', 'revoke staff from alice'],
    ['grant staff to alice', 'alter role alice noinherit'],
    ['alter role alice inherit', 'alter database payroll connection limit 0'],
    ['alter database payroll connection limit -1', 'alter database payroll allow_connections off'],
    [
      'alter database payroll allow_connections on',
      'revoke connect on database payroll from staff',
    ],
    ['alter database payroll owner to alice', 'alter database payroll owner to current_user'],
  ] as const) {
    await run(give);
    await addRole(`before ${take}`);
    await expect.poll(inPayroll, WAIT).toBe('alice');
    await run(take);
    // The end of the connection's life must not be the reason.
    await expect.poll(inPayroll, { ...WAIT, timeout: 15_000, message: take }).toMatch(/^refused/);
  }
});

step('the roles of an undo are refused, and replace no connection', async () => {
  await addRole('steady');
  const process = () => ask(pooled('steady'), 'select pg_backend_pid()');
  const before = await process();
  const user = `${UNDO_ROLE_PREFIX}1`;
  await run(
    `create role ${user} login password 'secret' in role alice`,
    `grant connect on database postgres to ${user}; alter role ${user} set work_mem = 5000`,
  );
  // Nothing shows that the supervisor has looked, so it gets the documented time twice.
  await sleep(4_000);
  expect(await who(user)).toMatch(/SASL authentication failed/);
  expect(await process()).toBe(before);
});

step('a pool that is always logging in does not put the loss of CONNECT off', async () => {
  await addRole('slow');
  await run('grant connect on database payroll to alice', 'create database late');
  await expect.poll(() => who('alice', { database: 'payroll' }), WAIT).toBe('alice');
  // A login waits for this lock on its database.
  const holder = await connectTo(server);
  await holder.query('begin; alter database late rename to later');
  const login = who('slow', { database: 'late' });
  const logins = async () => (await pools()).find(({ database }) => database === 'late')?.sv_login;
  await expect.poll(async () => Number(await logins()), WAIT).toBe(1);
  await run('revoke connect on database payroll from alice');
  // PgBouncer gives that login up after 15 s.
  await expect
    .poll(() => who('alice', { database: 'payroll' }), { ...WAIT, timeout: 10_000 })
    .toMatch(/^refused/);
  await holder.query('rollback').finally(() => drop(holder));
  expect(await login).toBe('slow');
});

step('a client of a dropped role does not become the next role of that name', async () => {
  await addRole('reused');
  await run('grant pg_monitor to reused');
  await addRole('after the exporter');
  const exporter = await connectTo(pooled('reused', { database: 'pgbouncer' }));
  const former = await connectTo(pooled('reused'));
  await former.query('select');
  await run("drop role reused; create role reused login superuser password 'new'");
  await expect.poll(lockedRoles, WAIT).toEqual(['reused']);
  expect(await who('reused', { password: 'new' })).toMatch(/SASL authentication failed/);
  await expect(former.query('select')).rejects.toThrow(/query_wait_timeout|login|authentication/);
  drop(former);
  await expect.poll(() => who('reused', { password: 'new' }), WAIT).toBe('reused');
  drop(exporter);
  // The wait has a fraction of a second, which PgBouncer's commands take only in quotes.
  expect(JSON.stringify(await cluster.must('logs', 'pgbouncer@h1'))).not.toContain(
    'invalid command',
  );
});

step("a role's huge setting keeps no change of roles from PgBouncer", async () => {
  await run(`create role hoarder; set role hoarder; do $$ begin
    perform set_config('search_path', repeat('\\', 140000000), true); alter role hoarder set search_path from current; end $$`);
  await addRole('after the hoarder');
  await run('drop role hoarder');
});

step('exactly the members of pg_monitor may use SHOW, whatever their names', async () => {
  const members = ['mön x', ' a,b '];
  const others = ['mön', 'x', 'a,b', 'mön x, a'];
  for (const name of [...members, ...others])
    await run(`create role "${name}" login password 'secret'`);
  for (const name of members) await run(`grant pg_monitor to "${name}"`);
  await addRole('after the monitors');
  const version = (name: string) => ask(pooled(name, { database: 'pgbouncer' }), 'show version');
  for (const name of members) expect(await version(name)).toMatch(/^PgBouncer/);
  for (const name of others)
    expect([await who(name), await version(name)]).toEqual([
      name,
      expect.stringMatching(/^refused/),
    ]);
});

step('a busy pool shrinks, although no command can name its database', async () => {
  const databases = ['数'.repeat(21), 'postgres'];
  await run(`create database "${databases[0]}"`);
  const uris = databases.map((database) =>
    uriOf({ ...server, port: cluster.firstPort + 2, database }),
  );
  for (const uri of uris) await initialise(uri, 1);
  const busyPools = async () =>
    (await pools()).filter((row) => Number(row.cl_waiting) > 0).map((row) => Number(row.sv_active));
  const { pid } = await pgbouncer();
  const loads = [startLoad(uris[0]!, { clients: 24, forSeconds: 600 })];
  await expect.poll(async () => (await busyPools())[0], WAIT).toBeGreaterThan(4);
  loads.push(startLoad(uris[1]!, { clients: 12, forSeconds: 600 }));
  await expect
    .poll(async () => (await busyPools()).map((active) => active <= 4), WAIT)
    .toEqual([true, true]);
  // Busy clients notice nothing of these either.
  for (const name of ['one', 'two', 'three']) await addRole(name);
  for (const load of loads) expect((await load.stop()).errors).toEqual([]);
  expect(JSON.stringify(await cluster.must('logs', 'pgbouncer@h1'))).not.toContain('bad arguments');
  expect(await pgbouncer()).toMatchObject({ pid, error: null });
});

step('300 pools that are used in turn share a server with 100 connections', async () => {
  const names = (count: number) => Array.from({ length: count }, (_, i) => `tenant${i}`);
  await run(
    ...names(6).map((name) => `create database ${name}`),
    ...names(50).map((name) => `create role ${name} login password 'secret'`),
  );
  await addRole('after the tenants');
  const waiting = names(50).flatMap((user) => names(6).map((database) => ({ user, database })));
  const client = async () => {
    for (let next; (next = waiting.pop());) expect(await who(next.user, next)).toBe(next.user);
  };
  await Promise.all([client(), client(), client(), client()]);
  const timeouts = async () =>
    (await show('config')).flatMap(({ key, value }) =>
      /^server_(idle_timeout|lifetime)$/.test(key) ? Number(value) : [],
    );
  await expect.poll(timeouts, WAIT).toEqual([20, 25]);
  // The metrics leave out the pools that PgBouncer only remembers.
  const connect = () =>
    ClientConnection.connect({
      ...server,
      port: cluster.firstPort + 2,
      applicationName: 'test',
      minor: 0,
      parameters: { database: 'pgbouncer' },
      timeoutMs: 60_000,
    });
  const measured = async () => (await tablesOf({ connect }))?.pools.length ?? Infinity;
  await expect.poll(measured, WAIT).toBeLessThan(100);
  expect((await pools()).length).toBeGreaterThan(300);
});

step('without its supervisor, what the server refuses takes effect within a minute', async () => {
  await addRole('unwatched');
  await cluster.killAgent('h1');
  signal(
    [companionOf(join(routersDir(cluster.home, 'test', 'h1'), 'main.pgbouncer'))!.pid],
    'SIGKILL',
  );
  expect(await who('unwatched')).toBe('unwatched');
  await run('alter role unwatched nologin');
  const connections = "select count(*) from pg_stat_activity where usename = 'unwatched'";
  const client = await connectTo(pooled('unwatched'));
  // The connection stays in use. The statement that finds none waits.
  const remaining = async () => {
    await Promise.race([client.query('select').catch(String), sleep(1_000)]);
    return ask(server, connections);
  };
  await expect.poll(remaining, { ...WAIT, timeout: 60_000 }).toBe('0');
  drop(client);
});

step('a new supervisor ends every pause that it finds', async () => {
  const folder = join(routersDir(cluster.home, 'test', 'h1'), 'main.pgbouncer');
  const password = usersIn(await readFile(join(folder, USERS), 'utf8')).get(SUPERVISOR)!;
  const asSupervisor = pooled(SUPERVISOR, { password, database: 'pgbouncer' });
  expect(await ask(asSupervisor, 'kill late', 'pause')).toBe('done');
  const { process } = await readState(folder);
  await cluster.up(manifest());
  expect(await who('alice', { database: 'late' })).toBe('alice');
  expect((await pgbouncer()).pid).toBe(process!.pid);
});

step('a PgBouncer of which no supervisor has a note is replaced', async () => {
  const folder = join(routersDir(cluster.home, 'test', 'h1'), 'main.pgbouncer');
  const { process } = await readState(folder);
  const supervisor = companionOf(folder)!.pid;
  signal([supervisor], 'SIGSTOP');
  await writeState(folder, { process: null, error: null });
  signal([supervisor], 'SIGKILL');
  await expect.poll(() => isAlive(process!), WAIT).toBe(false);
  await addRole('after the stray');
});
