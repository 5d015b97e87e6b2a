/** A new login is judged as PostgreSQL would judge it now, and open sessions notice nothing. */
import type { Client, ClientConfig } from 'pg';
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
  vi,
} from 'vitest';
import { UNDO_ROLE_PREFIX } from '../../model/top.ts';
import { suiteVersions, type TestPostgres } from '../../wal/testing/postgres.ts';
import { Probe } from '../servers/probe.ts';
import { failure, TestRouter, value, type TestRouterOptions } from '../testing/test-router.ts';
import { quickPassword, serverForRouter } from '../testing/test-server.ts';

const BOB = { user: 'bob', password: 'bob' };

describe.each(suiteVersions(18))('logins through a router to PostgreSQL %i', (version) => {
  let server: TestPostgres;
  let admin: Client;
  let router: TestRouter;

  const start = async (options: TestRouterOptions = {}) => {
    const primary = { member: 'n1', host: '127.0.0.1', port: server.port };
    router = await TestRouter.start({ primary, replicas: [] }, options);
  };
  const bob = (options: ClientConfig = {}) => router.connect({ ...BOB, ...options });
  /** Closes all server connections, as a switchover does. */
  const move = async () => {
    await router.servers.pause();
    router.servers.resume();
  };
  beforeAll(async () => {
    server = await serverForRouter(version);
    admin = await server.connect();
  });
  afterAll(async () => {
    await admin?.end();
    await server?.destroy();
  });
  beforeEach(async () => {
    await admin.query(`drop role if exists bob; create role bob login ${quickPassword('bob')};
      alter database postgres reset all; grant connect on database postgres to public`);
    await start();
  });
  afterEach(() => router.stop());

  it.each([
    ['alter role bob nologin', '28000'],
    ['revoke connect on database postgres from public', '42501'],
    ["alter role bob valid until '2001-01-01'", '28P01'],
    ['alter role bob connection limit 0', '53300'],
    ["alter role bob password 'other'", '28P01'],
    ['drop role bob', '28P01'],
    [
      `do $$ begin perform set_config('search_path', repeat('x', 2000000), true);
        alter role bob set search_path from current; end $$`,
      '54000',
    ],
  ])('refuses a login after %s, although a connection is free', async (change, code) => {
    await (await bob()).end();
    await admin.query(change);
    expect(await failure(bob())).toBe(code);
  });

  it('refuses a role of `undo`, whose coming replaces no connection', async () => {
    const processOfLogin = async () => {
      const client = await bob();
      return value(client, 'select pg_backend_pid()').finally(() => client.end());
    };
    const before = await processOfLogin();
    // A connection is free only after the router has reset it.
    await expect.poll(() => router.servers.table()).toMatchObject([{ free: 1 }]);
    const user = `${UNDO_ROLE_PREFIX}1`;
    await admin.query(`create role ${user} login ${quickPassword('undo')};
      grant connect on database postgres to ${user}; grant bob to ${user};
      grant set on parameter session_replication_role to ${user}`);
    onTestFinished(
      async () => void (await admin.query(`drop owned by ${user}; drop role ${user}`)),
    );
    expect(await failure(router.connect({ user, password: 'undo' }))).toBe('28000');
    expect(await processOfLogin()).toBe(before);
  });

  it('refuses a login after the role has left the group that may connect', async () => {
    await admin.query(`revoke connect on database postgres from public;
      grant pg_read_all_stats to bob;
      grant connect on database postgres to pg_read_all_stats`);
    await (await bob()).end();
    await admin.query('revoke pg_read_all_stats from bob');
    expect(await failure(bob())).toBe('42501');
  });

  it('accepts a new password at once', async () => {
    await bob();
    await admin.query("alter role bob password 'I\u00adX'");
    expect(await value(await bob({ password: 'IX' }), 'select 1')).toBe(1);
  });

  it('gives no new session a process that has begun as a superuser', async () => {
    const older = await bob();
    await admin.query('alter role bob superuser');
    await move();
    await older.query('select 1');
    await older.end();
    await admin.query('alter role bob nosuperuser');
    const newer = await bob();
    expect(await value(newer, 'show is_superuser')).toBe('off');
    expect(await failure(newer.query('set session authorization postgres'))).toBe('42501');
  });

  it('refuses a role that the user has lost', async () => {
    await admin.query('grant ann to bob');
    await (await bob({ options: '-c role=ann' })).end();
    await admin.query('revoke ann from bob');
    expect(await failure(bob({ options: '-c role=ann' }))).toBe('42501');
  });

  it('gives new sessions new defaults, and leaves those of open sessions', async () => {
    const shown = `select concat_ws('|', current_user, current_setting('search_path'),
      current_setting('work_mem'), current_setting('app.a', true), current_setting('TimeZone'))`;
    const options = '-c TimeZone=Asia/Tokyo';
    await admin.query("grant ann to bob; alter role bob set work_mem = '7MB'");
    const older = await bob({ options });
    await admin.query(`alter role bob reset work_mem; alter role bob set search_path = 'a b', c;
      alter role bob set role = ann; alter role bob set timezone = 'UTC';
      alter database postgres set app.a = 'x'`);
    expect(await value(await bob({ options }), shown)).toBe('ann|"a b", c|4MB|x|Asia/Tokyo');
    await move();
    await older.query('reset all');
    expect(await value(older, shown)).toBe('bob|"$user", public|7MB||Asia/Tokyo');
  });

  it('keeps a session without the role that it has begun with', async () => {
    await admin.query('grant ann to bob; alter role bob set role = ann');
    const client = await bob();
    await client.query('set role none');
    await move();
    expect(await value(client, 'select current_user::text')).toBe('bob');
  });

  it('does not let a session become a new role of the same name', async () => {
    const older = await bob();
    const verifier = await value(admin, "select pgorbit.password_verifier('bob')");
    await move();
    await admin.query(`drop role bob; create role bob login superuser password '${verifier}'`);
    expect(await failure(older.query('select 1'))).toBe('28000');
  });

  it('ends a session that is terminated after its password has changed', async () => {
    const older = await bob();
    await admin.query(`alter role bob ${quickPassword('new')}`);
    await admin.query(
      "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'bob'",
    );
    await expect.poll(() => router.clients[0]).toMatchObject({ member: null });
    await (await bob({ password: 'new' })).end();
    expect(await failure(older.query('select 1'))).toBe('28P01');
  });

  it('keeps the defaults of a session if they change while its connection is opened', async () => {
    const older = await bob();
    await move();
    const { facts } = Probe.prototype;
    const spy = vi.spyOn(Probe.prototype, 'facts').mockImplementationOnce(async function (
      this: Probe,
      query,
    ) {
      const found = await facts.call(this, query);
      await admin.query("alter role bob set work_mem = '7MB'");
      return found;
    });
    onTestFinished(() => spy.mockRestore());
    expect(await value(older, 'show work_mem')).toBe('4MB');
  });

  it.each([
    ['after the right was taken away', 'revoke pg_signal_backend from bob', '', ''],
    ['under another role', 'grant pg_monitor to bob', 'set role pg_monitor', ''],
    ['if the function is not run', '', '', ' limit 0'],
  ])('terminates no session %s', async (_, change, before, rest) => {
    await admin.query('grant pg_signal_backend to bob');
    const [caller, victim] = [await bob(), await router.connect()];
    await admin.query(change);
    await caller.query(before);
    await caller.query(`select pg_terminate_backend(${Reflect.get(victim, 'processID')})${rest}`);
    expect(await value(victim, 'select 1')).toBe(1);
  });

  it('names the cause for an MD5 password', async () => {
    await admin.query(`alter role bob password 'md5${'0'.repeat(32)}'`);
    await expect(bob()).rejects.toThrow('MD5 password of user "bob"');
  });

  it.each(['/^[[:alpha:]]+$', String.raw`/^b\_?ob`, '/(?i)^BOB'])(
    "matches %s in pg_hba as this version's server does",
    async (pattern) => {
      await router.stop();
      await start({ hba: ['host all /^x all reject', `host all "${pattern}" all reject`] });
      expect(await failure(bob())).toBe(version >= 16 ? '28000' : undefined);
    },
  );

  it.each([
    ['a number', (pid: number) => ({ text: `SELECT pg_catalog.pg_terminate_backend( ${pid} );` })],
    [
      'a parameter',
      (pid: number) => ({ text: 'select pg_terminate_backend($1::int)', values: [pid] }),
    ],
  ])('terminates the session whose process ID a driver reports, given as %s', async (_, kill) => {
    const [victim, other, stranger] = [await bob(), await bob(), await router.connect()];
    const asleep = failure(victim.query('select pg_sleep(60)'));
    await expect.poll(() => router.clients[0]).toMatchObject({ state: 'active' });
    const statement = kill(Reflect.get(victim, 'processID') as number);
    const notices: unknown[] = [];
    await other.on('notice', (notice) => notices.push(notice)).query('begin');
    expect((await stranger.query(statement)).rows).toEqual([{ pg_terminate_backend: false }]);
    expect((await other.query(statement)).rows).toEqual([{ pg_terminate_backend: true }]);
    expect(notices).toEqual([]);
    expect(await asleep).toBe('57P01');
    await expect
      .poll(() =>
        value(admin, "select count(*)::int from pg_stat_activity where wait_event = 'PgSleep'"),
      )
      .toBe(0);
  });
});
