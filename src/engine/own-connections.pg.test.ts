/** pgorbit's own connections to a server whose users have hostile settings and event triggers. */
import { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { installViews } from '../members/postgres/views/install.ts';
import type { SecretsDocument } from '../model/spec.ts';
import { openProbe } from '../router/router.ts';
import { Backend } from '../router/servers/backend.ts';
import { sleep } from '../system/lifecycle.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { AGENT_ROLE } from '../wire/own-settings.ts';
import { ReplicationClient } from '../wire/replication-client.ts';
import { accountsAreSet, setUpAccounts } from './accounts.ts';
import { withoutTriggers } from './event-triggers.ts';
import { foreignTarget } from './foreign/server.ts';
import { SqlSession, type SqlTarget } from './sql.ts';
import { makeInstance, PASSWORD, testEngines, type Instance } from './testing/scratch.ts';

const secrets: SecretsDocument = {
  agent: { user: AGENT_ROLE, password: 'agent-password' },
  superuser: { user: 'admin', password: PASSWORD },
  replication: { user: 'repl', password: 'replication-password' },
  monitor: { user: 'pgorbit_monitor', password: 'monitor-password' },
};

const LIMIT_MS = 100;
const HOSTILE = {
  statement_timeout: LIMIT_MS,
  lock_timeout: 1,
  idle_in_transaction_session_timeout: LIMIT_MS,
  default_transaction_read_only: 'on',
  default_transaction_isolation: 'serializable',
  search_path: 'public',
  role: 'pg_monitor',
  datestyle: 'German',
  intervalstyle: 'iso_8601',
  timezone: 'XYZ-9',
  bytea_output: 'escape',
  client_encoding: 'LATIN1',
  extra_float_digits: -10,
  array_nulls: 'off',
  transform_null_equals: 'on',
  quote_all_identifiers: 'on',
  row_security: 'off',
  exit_on_error: 'on',
  local_preload_libraries: 'missing',
};

const VALUES = String.raw`select concat_ws('|', current_user, timestamptz '2026-01-02 03:04Z', interval '1 day',
  bytea '\x00ff', 0.123456789::float8, ('{NULL}'::text[])[1], (1 = null), quote_ident('a'), length('é'),
  current_setting('transaction_isolation'), current_setting('transaction_read_only')) as all
  from pg_sleep(${(2 * LIMIT_MS) / 1000})`;
const valuesOf = (user: string): string =>
  String.raw`${user}|2026-01-02 03:04:00+00|1 day|\x00ff|0.123456789|a|1|read committed|off`;

const home = temporaryFolder(afterAll);

describe.each(await testEngines(home))('PostgreSQL $version', (engine) => {
  let instance: Instance;
  let at: { host: string; port: number };

  function open(target: Omit<SqlTarget, 'host' | 'port'>): SqlSession {
    const sql = new SqlSession({ ...at, connectTimeoutMs: 30_000, ...target });
    onTestFinished(() => sql.close());
    return sql;
  }
  const agent = (database = 'postgres'): SqlSession => open({ ...secrets.agent, database });
  const traces = (): Promise<unknown> => agent().query('table public.audit');

  beforeAll(async () => {
    instance = await makeInstance(home, `pg${engine.major}`, engine, { cgroup: false });
    await instance.start({ idle_session_timeout: '1s' });
    await instance.ready();
    at = { host: '127.0.0.1', port: instance.port };
    const sql = instance.connect();
    await setUpAccounts(sql, secrets);
    const since17 = engine.major >= 17;
    const settings = { ...HOSTILE, ...(since17 && { transaction_timeout: LIMIT_MS }) };
    await sql.query(`create table public.audit (what text);
      create function public.note() returns event_trigger security definer language plpgsql
        as $$begin insert into public.audit values (session_user || ' ' || tg_tag); end$$;
      create event trigger usual on ddl_command_end execute function public.note();
      create event trigger always on ddl_command_start execute function public.note();
      alter event trigger always enable always;
      create event trigger unused on sql_drop execute function public.note();
      alter event trigger unused disable;
      ${since17 ? 'create event trigger greet on login execute function public.note();' : ''}
      ${Object.entries(settings)
        .map(([name, value]) => `alter database postgres set ${name} = '${value}'`)
        .join(';')};
      alter database postgres set standard_conforming_strings = ${engine.major < 19 ? 'off' : 'on'}`);
  });
  afterAll(() => instance.destroy());

  test('sessions get the same values, survive errors and pauses, and leave no trace', async () => {
    for (const name of ['PGOPTIONS', 'PGREPLICATION', 'PGSSLNEGOTIATION', 'PGCLIENT_ENCODING'])
      vi.stubEnv(name, 'nonsense');
    onTestFinished(() => void vi.unstubAllEnvs());
    const foreign = foreignTarget({ ...at, ...secrets.superuser, database: 'postgres', tls: null });
    const config = { account: secrets.monitor, remoteTls: null };
    const server = { ...at, address: at.host, member: 'n1' };
    const probe = new Backend(await openProbe(config)(server, new AbortController().signal));
    onTestFinished(() => probe.close());
    const login = { ...at, ...secrets.replication, applicationName: 'test', timeoutMs: 30_000 };
    const stream = await ReplicationClient.connect(login);
    onTestFinished(() => stream.destroy());
    const sessions = [secrets.agent, secrets.monitor, foreign].map((one) => ({
      user: one.user,
      sql: open(one),
    }));
    const pids: unknown[] = [];
    for (const { sql } of sessions) {
      pids.push(await sql.query('select pg_backend_pid()'));
      await expect(sql.query('select 1 / 0')).rejects.toThrow('division by zero');
      await sql.query('begin');
    }
    await sleep(1_200);
    for (const [i, { user, sql }] of sessions.entries()) {
      expect(await sql.query(VALUES)).toEqual([{ all: valuesOf(user) }]);
      expect(await sql.query('select pg_backend_pid()')).toEqual(pids[i]);
    }
    expect(await probe.run(VALUES)).toEqual([[valuesOf(secrets.monitor.user)]]);
    expect(await stream.command('IDENTIFY_SYSTEM')).toMatchObject({ rows: [expect.anything()] });
    expect(await traces()).toEqual([]);
  });

  test("pgorbit's objects are installed without firing a trigger", async () => {
    await setUpAccounts(agent(), secrets);
    expect(await installViews(agent)).toEqual([]);
    await expect(agent().query(withoutTriggers('create table public.audit ()'))).rejects.toThrow(
      'exists',
    );
    expect(await traces()).toEqual([]);
    expect(
      await agent().query(
        "select string_agg(evtenabled::text, '' order by evtname) as modes from pg_event_trigger where evtname in ('always', 'unused', 'usual')",
      ),
    ).toEqual([{ modes: 'ADO' }]);
  });

  test("the settings of pgorbit's roles are put back", async () => {
    await agent().query('alter role pgorbit_monitor reset all');
    expect(await accountsAreSet(agent(), secrets)).toBe(engine.major < 17);
    await setUpAccounts(agent(), secrets);
    expect(await accountsAreSet(agent(), secrets)).toBe(true);
  });

  test("users' sessions keep their settings and triggers", async () => {
    await agent().query(
      "alter database postgres reset all; alter database postgres set datestyle = 'German'",
    );
    const client = new Client({
      ...at,
      ...secrets.superuser,
      database: 'postgres',
      options: '-c idle_session_timeout=0',
    });
    await client.connect();
    onTestFinished(() => client.end());
    expect((await client.query('show datestyle')).rows).toEqual([{ DateStyle: 'German, DMY' }]);
    await client.query('create schema mine');
    expect(await traces()).toEqual(
      [...(engine.major < 17 ? [] : ['LOGIN']), 'CREATE SCHEMA', 'CREATE SCHEMA'].map((tag) => ({
        what: `admin ${tag}`,
      })),
    );
  });

  test("a datanode's objects are installed without firing a trigger", async () => {
    const before = await traces();
    expect(await installViews(agent, new Set(), { isDatanode: true })).toEqual([]);
    expect(await traces()).toEqual(before);
  });
});
