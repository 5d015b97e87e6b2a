/** Tests that all nodes have a session's settings, whatever has changed them. */
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { RawSession } from '../../router/testing/raw-session.ts';
import { failure, value } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { query } from '../../wire/frontend.ts';
import { describeEngines } from '../testing/engines.ts';
import { TestShards } from '../testing/test-shards.ts';

const LIMIT = 'pg_trgm.similarity_threshold';
const SCHEMA = [
  'create extension pg_trgm',
  'create table t (id int primary key, name text) distribute by hash (id)',
  "insert into t select generate_series(1, 8), 'hello'",
  "create view lowers as select set_config('app.a', 'view', false), set_limit(0.1)",
  'create function lowered(int) returns real return set_limit(0.1)',
  'create operator ! (function = lowered, rightarg = int)',
  'create domain lowering as int check (set_limit(0.1) > 0)',
  `create function put(k text, v text) returns void language plpgsql as
    $$ begin execute concat_ws(' ', 'SET', 'app.' || k, '=', quote_literal(v)); end $$`,
  "comment on function put is 'pgorbit: uses no tables'",
];
const TRIGGERS = [
  `create function fires() returns trigger language plpgsql as
    $$ begin perform set_config('app.a', new.a, new.is_local); return null; end $$`,
  'create table now (id int, a text, is_local bool) distribute by hash (id)',
  'create table later (like now) distribute by hash (id)',
  'create trigger fires after insert on now for each row execute function fires()',
  'create constraint trigger fires after insert on later initially deferred for each row execute function fires()',
  `create function counts() returns trigger language plpgsql as $$ begin
    perform set_config('app.n', current_setting('app.n') || '+', false); return null; end $$`,
  'create table counted (id int) distribute by modulo (id)',
  'create trigger counts after insert on counted for each row execute function counts()',
  `create function needs() returns trigger language plpgsql as $$ begin
    if current_setting('app.n') <> 'yes' then raise 'no'; end if; return null; end $$`,
  'create table checked (id int) distribute by modulo (id)',
  'create constraint trigger needs after insert on checked initially deferred for each row execute function needs()',
];

describeEngines(suiteVersions(18), (engine, version) => {
  let shards: TestShards;
  let client: Client;
  const run = async (statements: readonly string[]): Promise<void> => {
    for (const sql of statements) await client.query(sql);
  };

  beforeAll(async () => {
    shards = await TestShards.start(version, {
      engine,
      datanodes: ['dn1', 'dn2'],
      connections: 1,
      settings: { 'citus.shard_count': 2 },
    });
    client = await shards.connect();
    await run(engine === 'citus' ? SCHEMA : [...SCHEMA, ...TRIGGERS]);
    await client.end();
  });
  beforeEach(async () => void (client = await shards.connect()));
  afterEach(() => client.end());
  afterAll(() => shards?.stop());

  const similar = (): Promise<unknown> =>
    value(client, "select count(*)::int from t where name % 'helicopter'");
  /** The values on the gtm and on the datanodes, without duplicates. */
  async function everywhere(name: string): Promise<unknown[]> {
    const { rows } = await client.query(
      `select current_setting('${name}' || left(name, 0), true) as a from t`,
    );
    const own = await value(client, `select current_setting('${name}', true)`);
    return [...new Set([own, ...rows.map(({ a }) => a)].map((one) => one ?? ''))];
  }
  async function shareConnection(sql = 'select 1'): Promise<void> {
    const other = await shards.connect();
    await other.query(sql);
    await other.end();
  }

  it('follows set_limit()', async () => {
    await client.query('select set_limit(0.1)');
    expect(await similar()).toBe(8);
    await client.query('select set_limit(0.9)');
    expect(await value(client, "select count(*)::int from t where name % 'hallo'")).toBe(0);
  });

  it.each([
    ['table lowers'],
    ['select (1).lowered'],
    ['select ! 1'],
    ['select 1::lowering'],
    ['select id from t where id = 1 and set_limit(0.1) > 0'],
    ['select show_limit()', `update pg_settings set setting = '0.1' where name = '${LIMIT}'`],
    ['prepare p as select set_limit(0.1)', 'execute p', 'deallocate p'],
    ['begin', 'declare c cursor for select set_limit(0.1)', 'select 1', 'fetch c', 'commit'],
  ])('follows %s, also to another process', async (...statements) => {
    expect(await similar()).toBe(0);
    await run(statements);
    expect(await similar()).toBe(8);
    await shareConnection('create temp table ends_the_process ()');
    await client.query("set work_mem = '5MB'");
    expect(await similar()).toBe(8);
  });

  it('follows a rollback, and a function of the open transaction', async () => {
    await run([
      'begin',
      'create function fresh() returns real return set_limit(0.1)',
      'savepoint a',
      'select fresh()',
    ]);
    expect(await similar()).toBe(8);
    await client.query('rollback to a');
    expect(await similar()).toBe(0);
    await run(['select set_limit(0.1)', 'rollback']);
    expect(await similar()).toBe(0);
  });

  it.each(['select 1', 'select 1 / 0'])(
    'tells the driver what ROLLBACK TO restores after %s',
    async (sql) => {
      const raw = await RawSession.open(shards.port, { password: 'secret' });
      onTestFinished(() => raw.end());
      await raw.ask(query("set datestyle = 'sql, mdy'"));
      await raw.ask(query("begin; savepoint a; set datestyle = 'sql, dmy'"));
      await raw.ask(query(sql));
      await raw.ask(query('rollback to a'));
      expect(raw.parameters.get('DateStyle')).toBe('SQL, MDY');
    },
  );

  it('shows no session what another one has set on the datanodes', async () => {
    await shareConnection(`select ${engine === 'citus' ? 'lowered(1)' : 'set_limit(0.1)'} from t`);
    expect(await similar()).toBe(0);
  });

  it('follows dynamic SQL', async () => {
    await client.query("select put('b', 'x')");
    expect(await everywhere('app.b')).toEqual(['x']);
  });

  it.each([
    ['begin; create temp table w on commit drop as select 1; commit', "set temp_buffers = '64MB'"],
    ["select show_limit(), count(*) from t where name % 'a'", 'set pg_trgm.mine = 1'],
  ])('lets no session fail because another one has run %s', async (before, sql) => {
    await shareConnection(before);
    expect(await failure(client.query(sql))).toBeUndefined();
    await shareConnection(before);
    expect(await value(client, 'select name from t where id = 1')).toBe('hello');
  });

  // Citus refuses triggers on distributed tables.
  if (engine === 'citus') return;

  it.each(['now', 'later'])('follows a trigger on a datanode that fires %s', async (table) => {
    await client.query(`insert into ${table} values (1, 'alone', false)`);
    expect(await everywhere('app.a')).toEqual(['alone']);
    await run(['begin', `insert into ${table} values (1, 'block', false)`, 'select 1', 'commit']);
    await shareConnection();
    expect(await everywhere('app.a')).toEqual(['block']);
  });

  it('follows a trigger that is replaced while its statement waits', async () => {
    const define = (body: string): string => `create or replace function changes() returns trigger
      language plpgsql as $$ begin ${body}; return null; end $$`;
    await run([
      define('null'),
      'create table waits (id int) distribute by modulo (id)',
      'create trigger changes after insert on waits for each row execute function changes()',
    ]);
    const other = await shards.connect({ port: await shards.addCoordinator({}) });
    onTestFinished(() => other.end());
    /** Returns the SQLSTATE of the statement, if it fails. */
    const during = async (body: string): Promise<string | undefined> => {
      for (const sql of ['begin', 'lock waits', define(body)]) await other.query(sql);
      const inserting = failure(client.query('insert into waits values (0)'));
      const waiting = (): Promise<unknown[]> =>
        Promise.all(
          [...shards.servers.values()].map((server) =>
            server.value('select count(*) from pg_locks where not granted'),
          ),
        );
      await expect.poll(waiting).toContain('1');
      await other.query('commit');
      return inserting;
    };
    await run(['begin', 'table t']);
    expect(await during('perform 1')).toBeUndefined();
    await client.query('rollback');
    expect(await during("set app.x = 'a'")).toBeUndefined();
    expect(await everywhere('app.x')).toEqual(['a']);
    expect(await value(client, 'select count(*)::int from waits')).toBe(1);
    await client.end();
    client = await shards.connect();
    expect(await everywhere('app.x')).toEqual(['']);
  });

  it.each([
    ['alone', [], []],
    ['in a block', ['begin'], ['commit']],
  ])('lets no value of a setting win over that of another datanode (%s)', async (_, begin, end) => {
    const attempt = async (sql: string): Promise<string | undefined> => {
      const code = await failure(run([...begin, sql, ...end]));
      await client.query('rollback');
      return code;
    };
    for (const table of ['now', 'later']) {
      const fill = (a: string): string =>
        `insert into ${table} select i, ${a}, false from generate_series(101, 108) i`;
      expect(await attempt(fill('i::text'))).toBe('0A000');
      expect(await value(client, `select count(*)::int from ${table} where id > 100`)).toBe(0);
      expect(await attempt(fill(`'${table}'`))).toBeUndefined();
      expect(await everywhere('app.a')).toEqual([table]);
      await client.query(`delete from ${table} where id > 100`);
    }
    await client.query("set app.n = ''");
    expect(await attempt('insert into counted values (0), (1)')).toBe('0A000');
    expect(await attempt('insert into counted values (0), (2)')).toBeUndefined();
    expect(await everywhere('app.n')).toEqual(['++']);
  });

  it.each([
    ['no', 'yes', undefined],
    ['yes', 'no', 'P0001'],
  ])('gives a deferred trigger a setting that goes from %s to %s', async (first, last, code) => {
    await run([`set app.n = '${first}'`, 'begin', 'insert into checked values (0), (1)']);
    expect(await failure(run([`set local app.n = '${last}'`, 'commit']))).toBe(code);
  });

  it('refuses to read a setting whose name is only in rows', async () => {
    const read = "select current_setting('app.' || name, true) from t where id = 1";
    const set = (isLocal: boolean): string =>
      `select set_config('app.' || name, 'x', ${isLocal}) from t where id = 2`;
    await run(['begin', set(true)]);
    expect(await failure(client.query(read))).toBe('0A000');
    await run(['rollback', read, set(false)]);
    expect(await failure(client.query(read))).toBe('0A000');
    expect(await value(client, "select current_setting('app.hello') from t where id = 1")).toBe(
      'x',
    );
    await run(['discard all', read]);
  });

  it.each([
    [`select set_config('app.' || key, value, false) from json_each_text('{"hello": "x"}')`],
    ["select set_config('app.' || reverse('olleh'), 'x', false)"],
    ["do $$ begin perform set_config('app.' || reverse('olleh'), 'x', false); end $$"],
    ["select store(reverse('olleh'))"],
    ["select set_config(format('app.%1$s', 'hello'), 'x', false)"],
  ])('reads a setting after %s only by a name that is spelled out', async (set) => {
    await run([
      `create or replace function store(k text) returns text language sql
        as $$ select set_config('app.' || k, 'x', false) $$`,
      `create or replace function look(k text, may_lack bool default true) returns text language sql
        as $$ select current_setting('app.' || k, may_lack) $$`,
      `create or replace function copies() returns trigger language plpgsql as $$ declare k text := new.name;
        begin new.name := current_setting('app.' || k, true); return new; end $$`,
      'create or replace trigger copies before update on t for each row execute function copies()',
      'create or replace view looks as select id, look(name) from t',
      set,
    ]);
    onTestFinished(() => shareConnection('drop function store, look, copies cascade'));
    const read = (what: string): string => `select ${what} from t where id = 1`;
    for (const sql of [
      read("current_setting('app.' || name, true)"),
      read('look(name)'),
      read("look(name, 'true')"),
      'update t set name = name where id = 1',
      'table looks',
    ])
      expect(await failure(client.query(sql))).toBe('0A000');
    for (const what of [
      "current_setting('app.' || 'hello')",
      "look('hello')",
      "look('hello', true)",
    ])
      expect(await value(client, read(what))).toBe('x');
  });

  it('reads a setting by any name if constants and parameters have spelled it', async () => {
    await client.query("select set_config('ap' || $1 || 'llo', 'x', false)", ['p.he']);
    const read = "select current_setting('app.' || name, true) from t where id = 1";
    expect(await value(client, read)).toBe('x');
  });

  it.each(['', 'local '])('refuses SET %stransaction_isolation', async (scope) => {
    await client.query('begin');
    const set = client.query(`set ${scope}transaction_isolation = 'serializable'`);
    expect(await failure(set)).toBe('0A000');
  });

  it('refuses a trigger that computes the name of a setting', async () => {
    await run([
      'begin',
      `create or replace function fires() returns trigger language plpgsql as
        $$ begin perform set_config('app.' || new.a, 'x', false); return null; end $$`,
    ]);
    expect(await failure(client.query("insert into now values (1, 'a')"))).toBe('0A000');
  });

  it.each([
    [false, ['commit'], 'new'],
    [true, ['commit'], 'old'],
    [false, ['rollback'], 'old'],
    [false, ['rollback to a', 'commit'], 'old'],
    [false, ["set app.a = 'last'", 'commit'], 'last'],
    [true, ["set work_mem = '5MB'", 'table t', 'commit'], 'old'],
    [false, ["set work_mem = '5MB'", 'table t', 'commit'], 'new'],
  ])(
    'keeps what a trigger has set (local: %s) after %j as long as PostgreSQL does',
    async (isLocal, end, left) => {
      await run([
        "set app.a = 'old'",
        'begin',
        'savepoint a',
        `insert into now values (1, 'new', ${isLocal})`,
      ]);
      expect(await everywhere('app.a')).toEqual(['new']);
      await run(end);
      expect(await everywhere('app.a')).toEqual([left]);
    },
  );
});
