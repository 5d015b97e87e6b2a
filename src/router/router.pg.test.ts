import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectSocket } from 'node:net';
import type { Client, ClientConfig } from 'pg';
import { afterAll, beforeAll, beforeEach, afterEach, describe, expect, it } from 'vitest';
import { PgorbitError } from '../system/errors.ts';
import { ClientConnection } from '../wire/client.ts';
import { query } from '../wire/frontend.ts';
import { command, suiteVersions, type TestPostgres, VERSIONS } from '../wal/testing/postgres.ts';
import { bind, execute, parse, RawSession, SYNC } from './testing/raw-session.ts';
import { Backend } from './servers/backend.ts';
import { readStamps } from './session/stamps.ts';
import { traitsOf } from './sql/statement.ts';
import { StoredCode, type Run } from './sql/stored-code.ts';
import {
  cancel,
  failure,
  TestRouter,
  value,
  type TestRouterOptions,
} from './testing/test-router.ts';
import { connectAsPostgres, serverForRouter } from './testing/test-server.ts';

describe.each(suiteVersions(18))('the router in front of PostgreSQL %i', (version) => {
  let server: TestPostgres;
  let router: TestRouter;

  beforeAll(async () => {
    server = await serverForRouter(version);
  });
  afterAll(() => server.destroy());

  const start = async (options: Partial<TestRouterOptions> = {}): Promise<void> => {
    const primary = { member: 'n1', host: '127.0.0.1', port: server.port };
    router = await TestRouter.start({ primary, replicas: [] }, options);
  };
  const restart = async (options: Partial<TestRouterOptions>): Promise<void> => {
    await router.stop();
    await start(options);
  };
  const connect = (options?: ClientConfig): Promise<Client> => router.connect(options);
  beforeEach(() => start());
  afterEach(() => router.stop());

  it('checks passwords, and reports failed logins as PostgreSQL does', async () => {
    expect(await value(await connect(), 'select current_user::text')).toBe('ann');
    expect(await failure(connect({ password: 'wrong' }))).toBe('28P01');
    expect(await failure(connect({ user: 'nobody' }))).toBe('28P01');
    expect(await failure(connect({ database: 'missing' }))).toBe('3D000');
  });

  it('shares the existing connections if the server accepts no more', async () => {
    const admin = await server.connect();
    await admin.query('alter role ann connection limit 2');
    await admin.end();
    const clients = await Promise.all(Array.from({ length: 6 }, () => connect()));
    const sums = clients.map((client) => value(client, 'select 1 from pg_sleep(0.1)'));
    expect(await Promise.all(sums)).toEqual([1, 1, 1, 1, 1, 1]);
    const direct = await server.connect();
    await direct.query('alter role ann connection limit 0');
    await restart({});
    expect(await failure(connect())).toBe('53300');
    await direct.query('alter role ann connection limit -1');
    await direct.end();
  });

  it('makes clients wait for a server, and reports an error after the timeout', async () => {
    const client = await connect();
    router.servers.use({ primary: null, replicas: [] });
    await router.impatiently(async () => {
      expect(await failure(client.query('select 1'))).toBe('57P03');
      expect(await failure(connect())).toBe('57P03');
    });
    const waits = connect({ user: 'root', password: 'root' });
    router.servers.use({
      primary: { member: 'n1', host: '127.0.0.1', port: server.port },
      replicas: [],
    });
    expect(await value(await waits, 'select 1')).toBe(1);
    expect(await value(client, 'select 1')).toBe(1);
  });

  it('isolates the state of sessions that share a connection', async () => {
    await restart({ connections: 1 });
    const [one, two] = [await connect(), await connect()];
    const pid = await value(one, 'select pg_backend_pid()');
    await one.query("set work_mem = '1234kB'; set app.tenant = 'one'");
    await one.query({ name: 'same', text: 'select 1 as a' });
    expect(await value(two, 'select pg_backend_pid()')).toBe(pid);
    expect(await value(two, "select current_setting('work_mem')")).not.toBe('1234kB');
    expect(await value(two, "select current_setting('app.tenant', true)")).toBeFalsy();
    expect((await two.query({ name: 'same', text: 'select 2 as a' })).rows).toEqual([{ a: 2 }]);
    expect((await one.query({ name: 'same', text: 'select 1 as a' })).rows).toEqual([{ a: 1 }]);
    expect(await value(one, "select current_setting('work_mem')")).toBe('1234kB');
    expect(await value(one, "select current_setting('app.tenant')")).toBe('one');
    await two.query('create sequence if not exists numbers');
    await one.query("select nextval('numbers')");
    expect(await failure(two.query('select lastval()'))).toBe('55000');
  });

  it.each([
    ['SET ROLE', 'set role ann', 'current_user::text', 'ann'],
    ['a DO block', "do $$ begin set app.a = 'x'; end $$", "current_setting('app.a', true)", 'x'],
    ['a procedure', 'call sets()', "current_setting('app.b', true)", 'x'],
  ])('keeps a setting made by %s private to its session', async (_, set, shown, found) => {
    await restart({ connections: 1 });
    const root = { user: 'root', password: 'root' };
    const [one, two] = [await connect(root), await connect(root)];
    await two.query(
      `create or replace procedure sets() language sql as $$ select set_config('app.b', 'x', false) $$`,
    );
    await one.query(set);
    expect(await value(two, `select ${shown}`)).not.toBe(found);
    expect(await value(one, `select ${shown}`)).toBe(found);
  });

  const SETS = "set_config('app.d', 'x', false)";
  const INSERT = 'insert into t default values';
  const SHOWN = "select current_setting('app.d', true)";
  const trigger = (body: string, table = 't'): string => `
    create function fires() returns trigger language plpgsql as $$ begin ${body}; return null; end $$;
    create trigger fires after insert or delete on ${table} for each row execute function fires()`;
  /** Connects two sessions to a new schema with the table t. */
  const twoSessions = async (connections: number): Promise<[Client, Client]> => {
    await restart({ connections });
    const root = { user: 'root', password: 'root', options: '-c search_path=code' };
    const one = await connect(root);
    await one.query(`drop schema if exists code cascade; create schema code;
      create table t (a text unique); insert into t values ('a')`);
    return [one, await connect(root)];
  };

  it.each([
    ['a trigger', trigger("set app.d = 'x'"), INSERT],
    ['a default', `alter table t alter a set default ${SETS}`, INSERT],
    ['a constraint', `alter table t add check (${SETS} = 'x') not valid`, INSERT],
    ['a rule', `create rule r as on insert to t do also select ${SETS}`, INSERT],
    [
      'a view of a view',
      `create view "V 1" as select ${SETS}; create view v as table "V 1"`,
      'table v',
    ],
    [
      'a policy',
      `create policy p on t using (${SETS} = 'x'); alter table t enable row level security;
      grant select on t to ann; create view v as table t; alter view v owner to ann`,
      'table v',
    ],
    [
      'a foreign key',
      `create table u (a text references t (a) on delete cascade); insert into u table t;
      ${trigger(`perform ${SETS}`, 'u')}`,
      'delete from t',
    ],
    [
      'a partition',
      `create table p (a text) partition by list (a); alter table p attach partition t default;
      ${trigger(`perform ${SETS}`)}`,
      'insert into p default values',
    ],
    [
      'a function that writes',
      `${trigger(`perform ${SETS}`)}; create function f() returns void language sql as '${INSERT}'`,
      'select f()',
    ],
    [
      'a function with a built-in name',
      `create function lower(int) returns text return ${SETS}`,
      'select lower(1)',
    ],
    ['a domain', `create domain d as int check (${SETS} = 'x')`, 'select 1::d'],
    [
      'a column of a domain',
      `create domain d as int check (${SETS} = 'x'); create table u (a d[])`,
      "insert into u values ('{1}')",
    ],
    [
      't.f',
      `create function f(anyelement) returns text language sql as $$ select ${SETS} $$`,
      'select t.f from t',
    ],
    ['constant dynamic SQL', trigger("execute 'se' || 't app.d = ' || quote_literal('x')"), INSERT],
    ['a trigger that DO fires', trigger("set app.d = 'x'"), `do $$ begin ${INSERT}; end $$`],
    [
      'a trigger with a comment',
      `${trigger("execute lower('select 1'); set app.d = 'x'")}; comment on function fires is 'pgorbit: sets nothing'`,
      INSERT,
    ],
    [
      'an operator',
      `create function f(int) returns text return ${SETS}; create operator ! (function = f, rightarg = int)`,
      'select ! 1',
    ],
  ])('keeps a setting made by %s private to its session', async (_, define, use) => {
    const [one, two] = await twoSessions(1);
    await two.query(define);
    const other = await connect({ user: 'root', password: 'root', options: '-c search_path=code' });
    await one.query(use);
    expect(await value(other, SHOWN)).toBeFalsy();
    expect(await value(one, SHOWN)).toBe('x');
  });

  const LEFT = [
    ['perform pg_advisory_lock(8)', 'select pg_advisory_unlock(8)'],
    ['create temp table mine ()', "select to_regclass('mine') is not null"],
    ['listen mine', 'select exists (select from pg_listening_channels())'],
  ];

  it.each(LEFT)('preserves session state after a trigger ran %s', async (body, has) => {
    const [one, two] = await twoSessions(2);
    await two.query(trigger(body));
    await two.end();
    await Promise.all([connect(), connect()]);
    await one.query(INSERT);
    const others = await Promise.all([connect(), connect(), connect()]);
    await Promise.all(others.map((other) => other.query('select 1')));
    expect(await value(one, has)).toBe(true);
  });

  const calling = (body: string): string =>
    `create or replace function f() returns bool language plpgsql as $$ begin ${body}; return true; end $$`;
  const viewing = (body: string): string =>
    `${calling(body)}; create or replace view v as select f() as a`;
  const replacing = (body: string): string =>
    `${calling(body)}; drop table t; create view t as select f()`;
  const SETTINGS = [
    ["set app.d = 'x'", `select current_setting('app.d', true) is not distinct from 'x'`],
    ["set work_mem = '77MB'", "select current_setting('work_mem') = '77MB'"],
  ];
  const directly = async (sql: string): Promise<void> => {
    const direct = await server.connect();
    await direct.query(`set search_path = code; ${sql}`).finally(() => direct.end());
  };
  /** Runs a statement that the router knows as harmless, after DDL of which it has not heard. */
  const afterDdlElsewhere = async (use: string, ddl: string): Promise<[Client, Client]> => {
    const [one, two] = await twoSessions(1);
    await one.query(`${calling('null')}; create view v as select true as a`);
    for (const client of [one, two, one]) await client.query(use);
    await two.query('select');
    await directly(ddl);
    await one.query(use);
    return [one, two];
  };

  describe.each([
    [INSERT, trigger],
    ['select f()', calling],
    ['table v', viewing],
    ['table t', replacing],
  ])('right after DDL outside the router has changed what `%s` runs', (use, ddl) => {
    it.each(SETTINGS)('keeps the effect of `%s` with its session', async (body, has) => {
      const [one, two] = await afterDdlElsewhere(use, ddl(body));
      expect([await value(two, has), await value(one, has)]).toEqual([false, true]);
    });

    it('passes on no process with what a reset would leave', async () => {
      const [one, two] = await afterDdlElsewhere(use, ddl('perform setseed(0.5)'));
      const pid = await value(one, 'select pg_backend_pid()');
      await one.end();
      expect(await value(two, 'select pg_backend_pid()')).not.toBe(pid);
    });
  });

  const HAS_SET = SETTINGS[0]![1]!;
  const SETTER = calling("set app.d = 'x'");
  const WITH_DOMAIN = 'create domain d as text; alter table t alter a type d';

  it.each([
    ['a default', '', `alter table t alter a set default ${SETS}`, INSERT],
    ['a constraint', '', 'alter table t add check (f()) not valid', INSERT],
    ['a rule', '', 'create rule r as on insert to t do also select f()', INSERT],
    [
      'a view',
      'create view v as select true as a',
      'create or replace view v as select f() as a',
      'table v',
    ],
    [
      'a policy',
      `create policy p on t using (true); alter table t enable row level security;
      grant select on t to ann; create view v as table t; alter view v owner to ann`,
      'alter policy p on t using (f())',
      'table v',
    ],
    [
      'a trigger',
      `${trigger('null')}; create function g() returns trigger language plpgsql as 'begin perform f(); return null; end'`,
      'create or replace trigger fires after insert on t for each row execute function g()',
      INSERT,
    ],
    [
      'the function of a trigger',
      trigger('null'),
      trigger('perform f()').replaceAll('create', 'create or replace'),
      INSERT,
    ],
    [
      'a partition',
      `${trigger('perform f()')}; create table p (a text) partition by list (a); create table q partition of p for values in (null)`,
      'drop table q; alter table p attach partition t default',
      'insert into p default values',
    ],
    ['a domain', WITH_DOMAIN, 'alter domain d add check (f()) not valid', INSERT],
    [
      'the type of a column',
      'create domain d as text check (f()); create table u (a text)',
      'alter table u alter a type d',
      'insert into u values (null)',
    ],
    [
      'an operator',
      'create function g(int) returns bool return f(); create operator ! (function = int4um, rightarg = int)',
      'drop operator ! (none, int); create operator ! (function = g, rightarg = int)',
      'select ! 1',
    ],
    [
      'the names of two views',
      'create view v as select true; create view w as select f()',
      'alter view v rename to old; alter view w rename to v',
      'table v',
    ],
    [
      'what dynamic SQL finds',
      `create view v as select true; create function g(name) returns void language plpgsql as $$ begin execute format('table %I', $1); end $$`,
      `drop view v; create view v as select ${SETS.replace('app.d', 'app.e')}`,
      "select g('v')",
    ],
  ])(
    'keeps a setting right after DDL outside the router has changed %s',
    async (_, before, ddl, use) => {
      const [one, two] = await twoSessions(1);
      await one.query(`${SETTER}; ${before}`);
      for (const client of [one, two, one, two]) await client.query(use);
      await one.query('select');
      await directly(ddl);
      await one.query(use);
      const has = ddl.includes('app.e') ? HAS_SET.replace('app.d', 'app.e') : HAS_SET;
      expect([await value(two, has), await value(one, has)]).toEqual([false, true]);
    },
  );

  it('passes on no process whose code has changed again before the hand-over', async () => {
    const [one, two] = await afterDdlElsewhere('select f()', calling('perform setseed(0.5)'));
    await directly(calling('null'));
    const pid = await value(one, 'select pg_backend_pid()');
    expect(await value(two, 'select pg_backend_pid()')).not.toBe(pid);
  });

  it.each(['a session', 'a login', 'the successor of its session'])(
    'leaves nothing to %s from code that was dropped before the router saw it',
    async (next) => {
      const [one, two] = await twoSessions(1);
      await directly(`${calling('perform setseed(0.5); prepare mine as select')};
        create function g(int) returns bool return f(); create operator ! (function = g, rightarg = int)`);
      const seeded = Number(await server.value('select random() from setseed(0.5)'));
      // The router looks nothing up during a transaction.
      await one.query('begin; select ! 1');
      await directly('drop function f cascade');
      await one.query('commit');
      if (next.includes('successor')) await one.end();
      const login = { user: 'root', password: 'root', options: '-c search_path=code' };
      const other = next === 'a login' ? await connect(login) : two;
      expect(await failure(other.query('execute mine'))).toBe('26000');
      expect(await value(other, 'select random()')).not.toBe(seeded);
    },
  );

  it('goes on while a catalog is locked, and shares the connection again afterwards', async () => {
    const [one, two] = await twoSessions(1);
    const waits = (): boolean => router.clients.some(({ state }) => state === 'waiting');
    await one.query(calling("set app.d = 'x'"));
    await one.query('begin; select f()');
    const direct = await server.connect();
    try {
      await direct.query('begin; reindex table pg_depend');
      await one.query('commit');
      const canceled = failure(two.query('select 1'));
      await expect.poll(waits).toBe(true);
      await one.query("set datestyle = 'German'");
      expect(await value(one, 'select count(*)::int from t')).toBe(1);
      await cancel(two);
      expect(await canceled).toBe('57014');
    } finally {
      await direct.end();
    }
    expect([await value(two, HAS_SET), await value(one, HAS_SET)]).toEqual([false, true]);
  });

  it.each([
    ['table u', 'alter table u set unlogged'],
    ['select f()', 'comment on function f is null'],
  ])('notices that the verdict on `%s` is outdated after `%s`', async (sql, ddl) => {
    const [one] = await twoSessions(1);
    await one.query(`${calling("execute lower('select')")};
      comment on function f is 'pgorbit: sets nothing'; create table u (a int)`);
    const backend = new Backend(
      await connectAsPostgres(
        { member: 'n1', host: '127.0.0.1', port: server.port },
        AbortSignal.timeout(10_000),
      ),
    );
    const needsPrimary = async (): Promise<boolean> => {
      const [effects] = await backend.code.lookUp([traitsOf(sql)], (text) => backend.run(text), {
        asOf: performance.now(),
        readStamps: (names) => readStamps(backend, names),
      });
      return effects!.needsPrimary;
    };
    const before = await needsPrimary();
    await directly(ddl);
    expect([before, await needsPrimary().finally(() => backend.terminate())]).toEqual([
      false,
      true,
    ]);
  });

  it('keeps the state of changed code while busy sessions take turns', async () => {
    const [one, two] = await twoSessions(2);
    const more = [0, 1, 2].map(() =>
      connect({ user: 'root', password: 'root', options: '-c search_path=code' }),
    );
    await one.query(calling('null'));
    let isOver = false;
    const load = [two, ...(await Promise.all(more))].map(async (client) => {
      for (let isLast = false; !isLast; isLast = isOver) await client.query(INSERT);
      return value(client, 'select count(*)::int from pg_prepared_statements');
    });
    const found: unknown[] = [];
    for (let i = 0; i < 10; i += 1) {
      await one.query('select f()');
      await directly(calling(`set app.n${i} = ${i}`));
      await one.query('select f()');
      found.push(Number(await value(one, `show app.n${i}`)));
    }
    isOver = true;
    expect(found).toEqual([...found.keys()]);
    expect(await Promise.all(load)).toEqual([0, 0, 0, 0]);
  });

  it('resets a connection after plain reads unless nothing at all was committed', async () => {
    const [one, two] = await twoSessions(1);
    const isReset = async (ddl: string): Promise<boolean> => {
      for (const client of [one, two, one, two, one]) await client.query('table t');
      await directly(ddl);
      await one.query('table t');
      const [backend] = router.servers.backends;
      await backend!.user!.yieldBackend();
      return backend!.traces !== null;
    };
    // Autovacuum may commit, too.
    await expect.poll(() => isReset('select')).toBe(false);
    expect(await isReset('create view passing as select; drop view passing')).toBe(true);
  });

  it('gives nobody the process in which a function has used the variables of its language', async () => {
    const [one, two] = await twoSessions(1);
    await one.query(`create language other handler plpgsql_call_handler;
      create function f() returns int language other as 'declare GD int = 1; begin return GD; end'`);
    const pid = await value(one, 'select pg_backend_pid(), f()');
    await one.end();
    expect(await value(two, 'select pg_backend_pid()')).not.toBe(pid);
    await two.query('drop language other cascade');
  });

  it('keeps a setting made by a type that only a Parse message names', async () => {
    await restart({ connections: 1 });
    const other = await connect();
    await other.query(`create domain setting as text check (${SETS} = 'x')`);
    const oid = Number(await value(other, "select 'setting'::regtype::oid"));
    const session = await RawSession.open(router.port);
    await session.ask(parse('', 'select $1 is null', [oid]), bind('', ['a']), execute(), SYNC);
    expect(await value(other, SHOWN)).toBeFalsy();
    expect(await session.ask(query(SHOWN))).toContain('(x)');
    session.end();
  });

  it.skipIf(version < 17)(
    'runs a login trigger for each client, and keeps what it sets (needs PostgreSQL 17)',
    async () => {
      await restart({ connections: 1 });
      await server.value('create database greeting');
      const login = { user: 'root', password: 'root', database: 'greeting' };
      const admin = await connect(login);
      await admin.query(`create sequence logins;
        create function greet() returns event_trigger language plpgsql
          as $$ begin perform set_config('app.d', nextval('logins')::text, false); end $$;
        create event trigger greet on login execute function greet()`);
      await admin.end();
      const clients = [await connect(login), await connect(login), await connect(login)];
      const shown = async (): Promise<unknown[]> => {
        const values: unknown[] = [];
        for (const client of clients) values.push(await value(client, SHOWN));
        return values;
      };
      const first = await shown();
      expect(new Set(first.filter(Boolean)).size).toBe(3);
      router.servers.use({
        primary: { member: 'n2', host: '127.0.0.1', port: server.port },
        replicas: [],
      });
      expect(await shown()).toEqual(first);
    },
  );

  it('finds a setting while the table of its trigger is locked', async () => {
    const [one, two] = await twoSessions(1);
    await one.query(trigger("set app.d = 'x'"));
    await one.query(INSERT);
    const direct = await server.connect();
    await direct.query('alter table code.t add check (a is null or true)');
    await direct.query('begin; lock code.t');
    await two.query('select 1').finally(() => direct.end());
    expect(await value(one, SHOWN)).toBe('x');
  });

  it.each([
    'select set_limit(0.125)',
    "select show_limit(); update pg_settings set setting = '0.125' where name = 'pg_trgm.similarity_threshold'",
  ])('keeps what %s has set, also in processes without the library', async (sql) => {
    const [one, two] = await twoSessions(1);
    await two.query('create extension pg_trgm');
    await one.query(sql);
    for (const memory of ['5MB', '6MB']) {
      await two.query('create temp table ends_the_process () on commit drop');
      await one.query(`set work_mem = '${memory}'`);
    }
    await one.query('begin; reset all');
    expect(await value(one, 'select show_limit()')).toBe(0.3);
    await one.query('rollback');
    expect(await value(one, 'select show_limit()')).toBe(0.125);
  });

  const TEMPORARY = 'create temp table w (x int) on commit drop; insert into w values (1)';
  const BUFFERS = "begin; set temp_buffers = '64MB'; commit";

  it.each([
    [`begin; ${TEMPORARY}; commit`, BUFFERS],
    [`begin; ${TEMPORARY}; rollback`, BUFFERS],
    [INSERT, BUFFERS],
    ["do 'begin end'", 'set plpgsql.mine = 1'],
    ["do 'begin end'", "select set_config('plpgsql.mine', $1, false)"],
  ])('after another session has run %s, accepts and restores %s', async (before, sql) => {
    const [one, two] = await twoSessions(1);
    await two.query(trigger(TEMPORARY));
    await two.query(before);
    expect(await failure(one.query(sql, sql.includes('$1') ? [1] : []))).toBeUndefined();
    await two.query(before);
    await two.end();
    const [name, expected] = sql === BUFFERS ? ['temp_buffers', '64MB'] : ['plpgsql.mine', '1'];
    expect(await value(one, `show ${name}`)).toBe(expected);
  });

  it('gives nobody the process of a session whose trigger has used LOAD', async () => {
    const [one, two] = await twoSessions(1);
    await one.query(trigger("load 'auto_explain'"));
    await one.query(INSERT);
    await one.end();
    expect(await failure(two.query('begin; set auto_explain.mine = 1'))).toBeUndefined();
  });

  it('recognizes that a trigger with a plain UPDATE leaves no session state', async () => {
    const [one] = await twoSessions(1);
    await one.query(trigger('update t\nset a = a'));
    const run: Run = async (text) =>
      [
        await one.query<string[]>({
          text,
          rowMode: 'array',
          types: { getTypeParser: () => String },
        }),
      ]
        .flat()
        .at(-1)!.rows;
    expect(await new StoredCode().lookUp([INSERT, 'table t'].map(traitsOf), run)).toMatchObject([
      { runsCode: true, leavesState: false },
      { runsCode: false, leavesState: false },
    ]);
  });

  it('hides the prepared statements and sequence values of other sessions', async () => {
    await restart({ connections: 1 });
    const [one, two] = [await connect(), await connect()];
    const secret = { name: 'secret', text: 'select 1' };
    await one.query(secret);
    expect(await value(two, 'select count(*)::int from pg_prepared_statements')).toBe(0);
    await one.query(secret);
    expect(await failure(two.query('execute secret'))).toBe('26000');
    // psycopg and PHP's PDO close their prepared statements like this.
    await one.query('deallocate secret');
    await one.query('create table numbered (a serial)');
    await one.query('insert into numbered default values');
    await two.query('delete from numbered');
    expect(await failure(two.query('select lastval()'))).toBe('55000');
  });

  it('can cancel a statement that waits for a connection, and keeps one waiting during PAUSE', async () => {
    await restart({ connections: 1 });
    const [open, other] = [await connect(), await connect()];
    const waits = (): boolean => router.clients.some(({ state }) => state === 'waiting');
    await open.query('begin');
    const canceled = failure(other.query('select 1'));
    await expect.poll(waits).toBe(true);
    await cancel(other);
    expect(await canceled).toBe('57014');
    const held = value(other, 'select 2');
    await expect.poll(waits).toBe(true);
    await Promise.all([router.servers.pause(), open.query('commit')]);
    expect(waits()).toBe(true);
    router.servers.resume();
    expect(await held).toBe(2);
  });

  it('fails a statement that is running on the old primary as soon as there is a new primary', async () => {
    const client = await connect();
    const silent = failure(client.query('select pg_sleep(59)'));
    await server.until(`select count(*) from pg_stat_activity where wait_event = 'PgSleep'`, '1');
    await expect.poll(() => router.clients).toMatchObject([{ state: 'active' }]);
    router.servers.use({
      primary: { member: 'n2', host: '127.0.0.1', port: server.port },
      replicas: [],
    });
    expect(await silent).toBe('08007');
    expect(await value(client, 'select 1')).toBe(1);
    await server.value(
      `select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'`,
    );
  });

  it.skipIf(VERSIONS[15] === undefined)(
    'serves pgbench with prepared statements and fewer connections than clients (needs PostgreSQL 15)',
    async () => {
      await restart({ connections: 2 });
      const uri = `postgresql://root:root@127.0.0.1:${router.port}/postgres`;
      const script = join(server.dir, 'script.sql');
      writeFileSync(script, 'begin;\nselect 1;\nend;\n');
      const args = ['-n', '-c8', '-t5', '-Mprepared', `-f${script}`, uri];
      expect(await command(join(VERSIONS[15]!, 'pgbench'), args)).toContain('processed: 40/40');
    },
  );

  it('allows DROP DATABASE after the clients have disconnected', async () => {
    await restart({ unusedMs: 0 });
    const root = await connect({ user: 'root', password: 'root' });
    await root.query('create database scratch');
    await (await connect({ database: 'scratch' })).end();
    expect(await failure(root.query('drop database scratch'))).toBeUndefined();
  });

  it('does not leak a setting from a session that disconnects right after SET', async () => {
    await restart({ connections: 1 });
    const before = await value(await connect(), "select current_setting('work_mem')");
    for (let i = 0; i < 10; i += 1) {
      const one = await connect();
      await one.query("set work_mem = '1234kB'");
      await one.end();
      const two = await connect();
      expect(await value(two, "select current_setting('work_mem')")).toBe(before);
      await two.end();
    }
  });

  it.each([
    ['a temporary table', 'create temp table t as select 1 as a', 'select a::text from t', '1'],
    [
      'an advisory lock',
      'select pg_advisory_lock(7)',
      'select pg_advisory_unlock(7)::text',
      'true',
    ],
    [
      'a temporary function',
      "create function pg_temp.f() returns text return 'f'",
      'select pg_temp.f()',
      'f',
    ],
    [
      'a setting with a computed name',
      "select set_config('app' || '.c', 'c', false)",
      'show app.c',
      'c',
    ],
    ['a cursor', 'declare c cursor with hold for select 1::text', 'fetch c', '1'],
    ['a prepared statement', "prepare p as select 'p'", 'execute p', 'p'],
  ])('preserves %s while other sessions use the pool', async (_, make, use, found) => {
    await restart({ connections: 2 });
    const one = await connect();
    await one.query(make);
    const others = await Promise.all([connect(), connect(), connect()]);
    await Promise.all(others.map((other) => other.query('select 1')));
    expect(await value(one, use)).toBe(found);
  });

  it.each([
    ['a list of UUIDs', `select set_config('app.e', 'é${'-0'.repeat(3_000)}', false)`],
    ['a very long text', `set app.e = 'é${'x'.repeat(70_000)}'`],
    ['a DO block in quotes', "do 'begin set app.e = ''é''; end'"],
  ])('restores a setting from %s, in any client encoding', async (_, text) => {
    await restart({ connections: 1 });
    const [one, two] = [await connect(), await connect()];
    const shown = "select md5(current_setting('app.e'))";
    await one.query(text);
    await one.query("set client_encoding = 'LATIN1'");
    const before = await value(one, shown);
    await two.query('select 1');
    expect(await value(one, shown)).toBe(before);
  });

  it('shares the connection of a tied session again after DISCARD ALL', async () => {
    await restart({ connections: 1 });
    const one = await connect();
    await one.query("select set_config('app' || '.f', '', false)");
    await one.query('discard all');
    expect(await value(await connect(), 'select 1')).toBe(1);
  });

  it('never goes on with an older value of what a function has set', async () => {
    const [one, two] = await twoSessions(2);
    await two.query(
      "create function become(text) returns text return set_config('app.d', $1, false)",
    );
    await one.query("set app.d = 'former'");
    await one.query("select become('x')");
    router.servers.use({
      primary: { member: 'n2', host: '127.0.0.1', port: server.port },
      replicas: [],
    });
    expect(await value(one, SHOWN).catch(() => 'ended')).toMatch(/^(?:x|ended)$/);
  });

  it('forwards a cancel request to the server that runs the statement', async () => {
    const client = await connect();
    const asleep = failure(client.query('select pg_sleep(60)'));
    await expect
      .poll(() =>
        server.value(`select count(*) from pg_stat_activity where query = 'select pg_sleep(60)'`),
      )
      .toBe('1');
    await cancel(client);
    expect(await asleep).toBe('57014');
  });

  it('cancels with the longer keys of protocol 3.2, too', async () => {
    const client = await ClientConnection.connect({
      host: '127.0.0.1',
      port: router.port,
      user: 'ann',
      password: "ann's",
      applicationName: 'newer',
      parameters: { database: 'postgres' },
      timeoutMs: 10_000,
    });
    const { socket } = client.detach();
    socket.write(query('select pg_sleep(61)'));
    await expect
      .poll(() =>
        server.value(`select count(*) from pg_stat_activity where query = 'select pg_sleep(61)'`),
      )
      .toBe('1');
    await client.cancel();
    const [answer] = (await once(socket.resume(), 'data')) as [Buffer];
    expect(answer.toString('latin1')).toContain('57014');
    socket.destroy();
  });

  it('keeps sessions across a server crash, and reports lost statements, transactions and state', async () => {
    const [idle, open, busy, tied] = [
      await connect(),
      await connect(),
      await connect(),
      await connect(),
    ];
    await idle.query("set search_path = 'elsewhere'");
    await idle.query({ name: 'kept', text: 'select $1::int as a', values: [1] });
    await open.query('begin; create table if not exists gone (a int)');
    await tied.query('create temp table t (a int)');
    const running = failure(busy.query('select pg_sleep(60)'));
    await expect
      .poll(() =>
        server.value(`select count(*) from pg_stat_activity where query = 'select pg_sleep(60)'`),
      )
      .toBe('1');
    await server.kill();
    expect(await running).toBe('08007');
    await expect.poll(() => router.clients.every(({ member }) => member === null)).toBe(true);
    const waits = value(idle, "select current_setting('search_path')");
    const fails = failure(open.query('insert into gone values (1)'));
    await server.start();
    expect(await waits).toBe('elsewhere');
    const { rows } = await idle.query({ name: 'kept', text: 'select $1::int as a', values: [2] });
    expect(rows).toEqual([{ a: 2 }]);
    expect(await fails).toBe('40001');
    expect(await failure(open.query('select 1'))).toBe('25P02');
    await open.query('rollback');
    expect(await value(open, "select to_regclass('gone')::text")).toBeNull();
    expect(await value(busy, 'select 1')).toBe(1);
    expect(await failure(tied.query('select 1'))).toBeDefined();
  });

  it('keeps the session usable after COPY FROM STDIN fails half-way', async () => {
    const client = await connect();
    await client.query('create table if not exists copied (a int)');
    const frames = (client as unknown as { connection: { stream: NodeJS.WritableStream } })
      .connection.stream;
    const failed = failure(client.query('copy copied from stdin'));
    const data = Buffer.from('1\nnot a number\n');
    const head = Buffer.from([0x64, 0, 0, 0, 4 + data.length]);
    frames.write(Buffer.concat([head, data, Buffer.from([0x63, 0, 0, 0, 4])]));
    expect(await failed).toBe('22P02');
    expect(await value(client, 'select count(*)::int from copied')).toBe(0);
  });

  it('holds requests back between PAUSE and RESUME, and shows clients and servers', async () => {
    const admin = await connect({ user: 'root', password: 'root', database: 'pgorbit' });
    const client = await connect();
    await client.query("set work_mem = '1234kB'");
    await admin.query('pause');
    expect(router.servers.backends).toEqual([]);
    await expect
      .poll(() => server.value(`select count(*) from pg_stat_activity where usename = 'ann'`))
      .toBe('0');
    const waiting = value(client, "select current_setting('work_mem')");
    await expect
      .poll(async () => (await admin.query('show clients')).rows)
      .toMatchObject([{ user: 'ann', state: 'waiting', member: null }]);
    await admin.query('RESUME;');
    expect(await waiting).toBe('1234kB');
    expect((await admin.query('show servers')).rows).toMatchObject([
      { member: 'n1', role: 'primary' },
    ]);
    expect(await failure(admin.query('select 1'))).toBe('42601');
    expect(await failure(connect({ database: 'pgorbit' }))).toBe('3D000');
  });

  it('forwards notifications that arrive while it reads the session state', async () => {
    const [listener, other] = [await connect(), await connect()];
    const heard: string[] = [];
    listener.on('notification', ({ payload = '' }) => heard.push(payload));
    const sent = Array.from({ length: 50 }, (_, i) => String(i));
    for (const text of sent) {
      await listener.query('listen news');
      await other.query(`notify news, '${text}'`);
    }
    await expect.poll(() => heard).toEqual(sent);
  });

  it('executes ALTER SYSTEM DMA in the simple and the extended protocol', async () => {
    const orders: string[] = [];
    await restart({
      carryOut: async (statement, user) => {
        if (user !== 'root') throw new PgorbitError('permission', 'must be superuser');
        orders.push(statement);
      },
    });
    const root = await connect({ user: 'root', password: 'root' });
    const statement = "alter system dma change leader to 'n2'";
    expect((await root.query(statement)).command).toBe('ALTER');
    const prepared = { name: 'again', text: `${statement};`, values: [] };
    for (let i = 0; i < 2; i += 1) await root.query(prepared);
    expect(orders).toEqual([statement, `${statement};`, `${statement};`]);
    expect(await failure((await connect()).query(statement))).toBe('42501');
    await root.query('begin');
    expect(await failure(root.query(statement))).toBe('42601');
    expect(await failure(root.query('select 1'))).toBe('25P02');
    await root.query('rollback');
    expect(await value(root, 'select 1')).toBe(1);
  });

  it('routes a replication connection to the primary', async () => {
    const client = await connect({
      user: 'root',
      password: 'root',
      replication: 'database',
    } as ClientConfig);
    expect((await client.query('IDENTIFY_SYSTEM')).rows).toMatchObject([{ dbname: 'postgres' }]);
  });

  it('closes a replication connection when another member has become the primary', async () => {
    const options = { user: 'root', password: 'root', replication: 'database' } as ClientConfig;
    const client = await connect(options);
    const ended = new Promise<void>((resolve) => client.on('end', resolve));
    router.servers.use({ primary: null, replicas: [] });
    await client.query('IDENTIFY_SYSTEM');
    router.servers.use({
      primary: { member: 'n2', host: '127.0.0.1', port: server.port },
      replicas: [],
    });
    await ended;
    expect((await (await connect(options)).query('IDENTIFY_SYSTEM')).rows).toHaveLength(1);
  });

  it('survives clients that violate the protocol', async () => {
    const send = (bytes: Buffer): Promise<void> =>
      new Promise((resolve) => {
        const socket = connectSocket(router.port, '127.0.0.1');
        socket.on('error', () => undefined).on('close', () => resolve());
        socket.resume().end(bytes);
      });
    const startup = Buffer.concat([
      Buffer.from([0, 0, 0, 23, 0, 3, 0, 0]),
      Buffer.from('user\0postgres\0\0'),
    ]);
    await send(Buffer.from('GET / HTTP/1.1\r\n\r\n'));
    await send(Buffer.from([0x7f, 0xff, 0xff, 0xff, 0, 3, 0, 0]));
    await send(startup.subarray(0, 12));
    await send(Buffer.concat([startup, Buffer.from([0x51, 0x7f, 0xff, 0xff, 0xff])]));
    expect(await value(await connect(), 'select 1')).toBe(1);
  });
});
