/** Tests a coordinator with real PostgreSQL servers, without agents. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import * as raw from '../router/testing/raw-session.ts';
import { failure, value } from '../router/testing/test-router.ts';
import { command, suiteVersions, TestPostgres, VERSIONS } from '../wal/testing/postgres.ts';
import { int32 } from '../wire/buffer.ts';
import { query } from '../wire/frontend.ts';
import { asOwner } from './citus/membership.ts';
import { HOLD_COMMITS } from './citus/hold.ts';
import { CitusUpkeep } from './citus/upkeep.ts';
import { describeEngines } from './testing/engines.ts';
import { finishTransactions } from './commit/recovery.ts';
import { TestShards } from './testing/test-shards.ts';
import { gidOf } from './commit/decisions.ts';
import { GTM } from './nodes.ts';
import type { Connect } from './catalog/servers.ts';

const NODES = ['dn1', 'dn2', 'dn3'];
const ACCOUNTS = 60;
/** With Citus, this raises all transactions to REPEATABLE READ. */
const CONSISTENT = { options: '-c pgorbit.consistent_reads=on' };

const SHOP = `
create schema sales;
create type state as enum ('open', 'paid');
create table customers (email text unique, id serial primary key, data jsonb);
create table sales.orders (note text, id bigint generated always as identity primary key,
  customer int references customers on delete cascade, state state, tags text[]);
create table sales.lines (order_id bigint references sales.orders, n int,
  twice int generated always as (n * 2) stored, primary key (order_id, n));
create table events (id int, day int) partition by range (day);
create table early partition of events for values from (0) to (50);
create table late partition of events default;
create index on events (day);
create view paid as select * from sales.orders where state = 'paid';
create function orders() returns bigint language sql as 'select count(*) from sales.orders';
insert into customers (email, data) select i || '@example.org', '{"ä": 1}' from generate_series(1, 20) i;
insert into sales.orders (note, customer, state, tags)
  select E'a\\n' || i, 1 + i % 20, 'paid', '{x,NULL}' from generate_series(1, 300) i;
insert into sales.lines select id, n from sales.orders, generate_series(1, 2) n;
insert into events select i, i from generate_series(1, 99) i;
select lo_from_bytea(4711, 'large object')`;

describeEngines(suiteVersions(15), (engine, version) => {
  const isCitus = engine === 'citus';
  let shards: TestShards;
  let client: Client;
  beforeAll(async () => {
    shards = await TestShards.start(version, {
      engine,
      isShared: true,
      settings: { 'citus.shard_count': 6 },
    });
    client = await shards.connect();
  });
  afterAll(() => shards?.stop());
  beforeEach(async () => {
    await client.query('drop table if exists t, r');
    await client.query('create table t (id int primary key, name text) distribute by hash(id)');
    await client.query('create table r (id int primary key, label text) distribute by replication');
    await client.query("insert into t select i, 'n' || i from generate_series(1, 90) i");
    await client.query("insert into r values (1, 'one'), (2, 'two')");
  });

  /** Returns the number of rows on each datanode. With Citus, they are in the table's shards. */
  const countsOn = async (table: string, where = 'true'): Promise<number[]> =>
    Promise.all(
      NODES.map(async (node) => {
        const server = shards.servers.get(node)!;
        return Number(
          await server.value(
            `select count(*) from ${await storedOn(server, table)} where ${where}`,
          ),
        );
      }),
    );
  const storedOn = async (server: TestPostgres, table: string): Promise<string> =>
    isCitus
      ? server.value(`select '(' || string_agg('table ' || shard_name, ' union all ') || ') as stored'
          from citus_shards where table_name = '${table}'::regclass and nodeport = ${server.port}`)
      : table;
  const total = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

  it('picks a random row of a replicated table once for all datanodes, or refuses', async () => {
    const pick = 'select random() as picked from r where id = 1';
    await client.query(`create view pick as ${pick}`);
    const count = (source: string, before = ''): Promise<unknown> =>
      value(client, `${before} select count(*)::int from t, ${source} group by picked`).catch(
        ({ code }) => code,
      );
    const counts = [
      await count('pick'),
      await count(`(${pick}) s`),
      await count('s', 'with s as materialized (table pick)'),
      await count(`(${pick} limit 1) s`),
    ];
    await client.query('drop view pick');
    expect(counts).toEqual(isCitus ? ['0A000', '0A000', 90, 90] : [90, 90, 90, 90]);
  });

  it('distributes rows as Postgres-XC does, and moves them when the distribution changes', async () => {
    const counts = await countsOn('t');
    expect(total(counts)).toBe(90);
    expect(Math.min(...counts)).toBeGreaterThan(10);
    expect(await countsOn('r')).toEqual([2, 2, 2]);
    await client.query('alter table t distribute by modulo(id)');
    expect(await countsOn('t')).toEqual(isCitus ? counts : [30, 30, 30]);
    const without = await failure(client.query('alter table t delete node (dn3)'));
    expect([without, await countsOn('t')]).toEqual(
      isCitus ? ['0A000', counts] : [undefined, [45, 45, 0]],
    );
    await client.query(
      `alter table t distribute by replication${isCitus ? '' : ', add node (dn3)'}`,
    );
    expect(await countsOn('t')).toEqual([90, 90, 90]);
    expect(await value(client, 'select count(*)::int from t')).toBe(90);
    expect(
      await value(client, "select pclocatortype from pgxc_class where pcrelid = 't'::regclass"),
    ).toBe('R');
    const direct = await client.query("execute direct on (dn1, dn2) 'select count(*) from t'");
    expect(direct.rows).toEqual([{ count: '90' }, { count: '90' }]);
    await client.query('create node dn1 with (type = datanode, port = 1)');
    expect(await value(client, 'select pgxc_pool_reload()')).toBe(true);
  });

  it.each([
    ['a column that is not there', 'create table x (a int) distribute by hash(b)', '42703'],
    [
      'a type without hashes',
      'create table x (a point) distribute by hash(a)',
      isCitus ? '42704' : '0A000',
    ],
    [
      'an unknown datanode',
      'create table x (a int) distribute by hash(a) to node (dn9)',
      isCitus ? '0A000' : '42704',
    ],
    ['an unknown group', 'create table x (a int) to group g', isCitus ? '0A000' : '42704'],
    ['EXECUTE DIRECT on the gtm', "execute direct on (gtm) 'select 1'", '0A000'],
    ['EXECUTE DIRECT on an unknown node', "execute direct on (dn9) 'select 1'", '42704'],
    ['an option of EXPLAIN', 'explain (num_nodes) select 1', isCitus ? '42601' : '0A000'],
    ['a new node', 'create node dn9 with (type = datanode)', '0A000'],
    [
      'a unique key without the distribution column',
      'create table x (a int unique, b int) distribute by hash(b)',
      '0A000',
    ],
    [
      'a foreign key to other datanodes',
      'create table x (a int references t) distribute by roundrobin',
      '0A000',
    ],
    ['a new value of the distribution column', 'update t set id = 5 where id = 6', '0A000'],
    ['no datanode', 'alter table t delete node (dn1, dn2, dn3)', isCitus ? '0A000' : '22023'],
    ['a duplicate', 'insert into t values (5)', '23505'],
    ['a syntax error', 'selec 1', '42601'],
    [
      'a distributed temporary table',
      'create temp table x (a int) distribute by replication',
      '0A000',
    ],
    ['an error on one datanode', 'update t set name = chr(65 + 1 / (id - 5))', '22012'],
  ])('refuses %s, and changes no node', async (_, sql, code) => {
    expect(await failure(client.query(sql))).toBe(code);
    expect(await value(client, "select count(*)::int from pg_class where relname = 'x'")).toBe(0);
    for (const node of NODES)
      expect(await shards.servers.get(node)!.value("select to_regclass('x') is null")).toBe('true');
    expect(await value(client, "select count(*)::int from t where name like 'n%'")).toBe(90);
  });

  it('never lets a function read only a part of the rows', async () => {
    await client.query(
      "create or replace function readers() returns bigint language sql as 'select count(*) from t'",
    );
    const found = value(client, 'select readers()');
    expect(await (isCitus ? found : failure(found))).toBe(isCitus ? '90' : '0A000');
    await client.query('drop function readers');
  });

  it('supports sequences, savepoints, cursors, views and prepared statements', async () => {
    await client.query(
      'create table s (id serial primary key, name text not null) distribute by hash (id)',
    );
    const { rows } = await client.query("insert into s (name) values ('a'), ('b') returning id");
    expect(rows.map(({ id }: { id: number }) => id).sort()).toEqual([1, 2]);
    expect(await value(client, 'insert into s (name) values ($1) returning id', ['c'])).toBe(3);
    await client.query('begin');
    await client.query('savepoint one');
    expect(await failure(client.query('insert into s values (1, null)'))).toBe('23502');
    await client.query('rollback to one');
    await client.query('declare all_rows cursor for select id from t order by id');
    expect((await client.query('fetch 2 from all_rows')).rows).toEqual([{ id: 1 }, { id: 2 }]);
    const inParts = { text: 'select id from t order by id', rows: 40 };
    expect((await client.query(inParts)).rows).toHaveLength(90);
    await client.query('commit');
    await client.query('create view both_names as select name, label from t join r using (id)');
    expect((await client.query('select label from both_names order by 1')).rows).toEqual([
      { label: 'one' },
      { label: 'two' },
    ]);
    await client.query('prepare by_id(int) as select name from t where id = $1');
    expect(await value(client, 'execute by_id(7)')).toBe('n7');
    await client.query('deallocate by_id');
    await client.query('drop view both_names; drop table s');
  });

  const rawSession = async (): Promise<raw.RawSession> => {
    const session = await raw.RawSession.open(shards.port, { password: 'secret' });
    onTestFinished(() => session.end());
    return session;
  };

  it.each(['int', 'amount'])(
    'keeps the types of the parameters of a prepared statement when a column of type %s changes',
    async (type) => {
      await client.query('drop domain if exists amount; create domain amount as int');
      await client.query(`alter table t add n ${type}; alter table r add n ${type}`);
      const session = await rawSession();
      const texts = [
        'insert into t (n, id) values ($1, $2)',
        'insert into r (n, id) values ($1, $2)',
        'update t set n = $1 where id between $2 - 100 and $2 - 100',
      ];
      const amount = int32(250);
      for (const [i, text] of texts.entries()) {
        await session.ask(raw.parse(`alone${i}`, text), raw.SYNC);
        await session.ask(
          raw.parse(`used${i}`, text),
          raw.call(`used${i}`, [amount, '101']),
          raw.SYNC,
        );
      }
      await client.query('alter table t alter n type float4; alter table r alter n type float4');
      for (const i of texts.keys())
        for (const id of [102, 103, 104, 105, 106, 107]) {
          const call = raw.call(`${id < 105 ? 'alone' : 'used'}${i}`, [amount, String(id)]);
          expect(await session.ask(call, raw.SYNC)).toMatch(/^2 \w+_1 \[I]$/);
        }
      const stored =
        'select n, count(*)::int from (table t union all table r) s group by 1 order by 1';
      expect((await client.query(stored)).rows[0]).toEqual({ n: 250, count: 21 });
      expect(await session.ask(raw.describeStatement('used2'), raw.SYNC)).toMatch(
        type === 'int' ? /^t:23,23 / : /^t:\d{5,},23 /,
      );
    },
  );

  it('never lets a prepared statement return other columns than it has described', async () => {
    const session = await rawSession();
    const texts = [
      'select name from t where id = $1',
      'select name from t where id between $1 and $1',
      'update t set name = name where id = $1 and now() is not null returning name',
      'update r set label = label where id = least($1, 1) returning label',
    ];
    const answers = async (ids: number[]): Promise<string[]> => {
      const found = new Set<string>();
      for (const i of texts.keys())
        for (const id of ids)
          for (const begin of ['', 'begin']) {
            await session.ask(query(begin));
            const answer = await session.ask(raw.call(`s${i}`, [String(id)]), raw.SYNC);
            found.add(/0A000|_1\b/.exec(answer)?.[0] ?? answer);
            await session.ask(query('rollback'));
          }
      return [...found];
    };
    for (const [i, text] of texts.entries()) await session.ask(raw.parse(`s${i}`, text), raw.SYNC);
    expect(await answers([1])).toEqual(['_1']);
    await client.query('alter table t alter name type name; alter table r alter label type name');
    expect(await answers([1, 2, 3, 4])).toEqual(['0A000']);
    expect(await session.ask(raw.describeStatement('s0'), raw.SYNC)).toBe('0A000 [I]');
  });

  it('executes nothing of a request that has a syntax error', async () => {
    const session = await rawSession();
    const rows = Array.from({ length: 3000 }, (_, i) => `(${i + 100}, 'new')`);
    for (const wrong of [
      'selec 1',
      "select 'open",
      'create table x (a int,) distribute by hash (a)',
      `insert into t values ${rows.join()}, (1 1), ${rows.join()}`,
    ])
      for (const before of ['begin; delete from t; commit', 'begin; delete from t'])
        expect(await session.ask(query(`${before}; ${wrong}`))).toBe('42601 [I]');
    expect(await value(client, 'select count(*)::int from t')).toBe(90);
    const text = 'create table x (a int) distribute by hash (a); selec 1';
    await expect(client.query(text)).rejects.toMatchObject({
      position: String(text.indexOf('selec') + 1),
    });
    await session.ask(query('begin; set standard_conforming_strings = off'));
    // With this setting, only the coordinator's parser finds an error.
    expect(await session.ask(query("select 1; select 'a\\'b'"))).toMatch(/^T:\S+ \(1\) SELECT_1 /);
    expect(await session.ask(query('commit; selec 1'))).toBe('42601 [E]');
  });

  it('is outside a transaction after a BEGIN or PREPARE TRANSACTION that has failed', async () => {
    const session = await rawSession();
    const ask = (sql: string): Promise<string> => session.ask(query(sql));
    const late = 'delete from t; begin isolation level serializable';
    expect(await ask(late)).toBe('DELETE_90 25001 [I]');
    expect(await ask(`begin; ${late}`)).toBe('BEGIN DELETE_90 25001 [E]');
    expect(await ask("prepare transaction 'x'")).toBe('ROLLBACK [I]');
    const nested = 'begin; savepoint s; set transaction isolation level repeatable read';
    expect(await ask(nested)).toBe('BEGIN SAVEPOINT 25001 [E]');
    expect(await ask('rollback')).toBe('ROLLBACK [I]');
    expect(await ask("begin; delete from t; savepoint s; prepare transaction 'x'")).toMatch(
      / 0A000 \[I]$/,
    );
    expect(await ask('select count(*) from t')).toContain('(90)');
  });

  it.runIf(!isCitus)(
    "gives datanodes each client's application_name (only with the default engine)",
    async () => {
      const sql = "select distinct current_setting('application_name') || left(name, 0) from t";
      const names = ['billing', 'mail', 'Büro'];
      const sessions = await Promise.all(
        names.map((application_name) => shards.connect({ application_name })),
      );
      for (const session of [...sessions, ...sessions])
        expect(await value(session, sql)).toBe(await value(session, 'show application_name'));
      expect(await value(sessions[1]!, sql)).toBe('mail');
      await sessions[0]!.query("set application_name = 'audit'");
      expect(await value(sessions[0]!, `${sql} where id = 5`)).toBe('audit');
      await sessions[0]!.query('reset application_name');
      expect(await value(sessions[0]!, `${sql} where id = 5`)).toBe('billing');
      await Promise.all(sessions.map((session) => session.end()));
    },
  );

  it('leaves a slow datanode unchanged when the statement has failed on another', async () => {
    const session = await shards.connect({ application_name: 'without connections' });
    // Connect the session to one datanode only, so that the UPDATE reaches the others later.
    await session.query('select from t where id = 5');
    expect(await failure(session.query('update t set name = chr(65 + 1 / (id - 5))'))).toBe(
      '22012',
    );
    expect(await value(session, "select count(*)::int from t where name like 'n%'")).toBe(90);
    await session.end();
  });

  it("supports Citus's create_reference_table() and create_distributed_table()", async () => {
    const undistribute = isCitus ? "select undistribute_table('t')" : '';
    await client.query(undistribute);
    await client.query("select create_reference_table('t')");
    expect(await countsOn('t')).toEqual([90, 90, 90]);
    await client.query(undistribute);
    await client.query("select create_distributed_table($1, distribution_column => 'id')", ['t']);
    expect(total(await countsOn('t'))).toBe(90);
    await client.query(undistribute);
    expect(await failure(client.query("select create_distributed_table('t', 'x')"))).toBe('42703');
  });

  it.runIf(!isCitus)('explains where statements run (only with the default engine)', async () => {
    const plan = (sql: string): Promise<unknown> => value(client, `explain ${sql}`);
    expect(await plan('select * from t where id = 1')).toMatch(/^On dn\d:/);
    expect(await plan('select * from t')).toBe('Append on the coordinator');
    expect(await plan('(analyze) select count(*) from t')).toBe('Merge on the gtm');
    expect(await plan('select count(distinct name) from t')).toMatch(/^Run on the gtm/);
    expect(await plan('delete from t')).toMatch(/^On each of dn1, dn2, dn3/);
    expect(total(await countsOn('t'))).toBe(90);
  });

  it('keeps the copies of a replicated table equal under concurrent changes', async () => {
    await Promise.all(
      [1, 2, 3].map(async (n) => {
        const writer = await shards.connect();
        for (let i = 0; i < 10; i += 1) {
          await writer.query(`insert into r values (${n * 100 + i}, random())`);
          // As on one server, updates that meet the rows in different orders can deadlock.
          let code: unknown;
          do
            code = await writer.query('update r set label = md5(label || now()::text)').then(
              () => 'done',
              (error) => error.code,
            );
          while (code === '40P01');
          expect(code).toBe('done');
        }
        await writer.end();
      }),
    );
    const digest = "select md5(string_agg(label, '' order by id)) from";
    const copies = await Promise.all(
      NODES.map((node) => shards.servers.get(node)!).map(async (server) =>
        server.value(`${digest} ${await storedOn(server, 'r')}`),
      ),
    );
    expect(new Set(copies).size).toBe(1);
  });

  it('delivers notifications to an idle session', async () => {
    const listener = await shards.connect();
    const heard = new Promise((resolve) => listener.once('notification', resolve));
    await listener.query('listen news');
    await client.query("notify news, 'hello'");
    expect(await heard).toMatchObject({ payload: 'hello' });
    await listener.end();
  });

  // pg_dump cannot dump a newer server, and the embedded PostgreSQL has no client programs.
  it.runIf(version === 15)(
    'restores a dump of a single server, and produces an equivalent dump (only with PostgreSQL 15)',
    async () => {
      const tool = (name: string, ...args: string[]): Promise<string> =>
        command(join(VERSIONS[15]!, name), args);
      const single = await TestPostgres.create(15, { settings: { fsync: 'off' } });
      const plain = (name: string): string =>
        `postgresql://postgres@127.0.0.1:${single.port}/${name}`;
      const sharded = shards.uri.replace(/postgres$/, 'shop');
      const move = async (from: string, to: string): Promise<void> => {
        await tool(
          'pg_dump',
          '--extension=plpgsql',
          '--blobs',
          '-Fc',
          '-f',
          join(single.dir, 'dump'),
          from,
        );
        await tool(
          'pg_restore',
          '--no-owner',
          '--exit-on-error',
          '-d',
          to,
          join(single.dir, 'dump'),
        );
      };
      const linesOf = async (uri: string): Promise<string[]> =>
        (await tool('pg_dump', '--no-owner', uri))
          .split('\n')
          .filter((line) => !line.includes('restrict '))
          .sort();
      try {
        await tool('psql', '-c', SHOP, '-c', 'create database again', plain('postgres'));
        await shards.createDatabase('shop');
        await move(plain('postgres'), sharded);
        const counts = isCitus
          ? `begin; alter table events distribute by hash (id); commit;
            select sum(result::int) > 10 from run_command_on_placements('events', 'select count(*) from %s') group by nodeport`
          : "execute direct on (dn1, dn2, dn3) 'select count(*) > 50 and count(*) < 150 from sales.orders'";
        expect(await tool('psql', '-Atqc', counts, sharded)).toBe('t\nt\nt\n');
        await move(sharded, plain('again'));
        expect(await linesOf(plain('again'))).toEqual(await linesOf(plain('postgres')));
        // A background worker of Citus that is connecting to another node may not end in time.
        const drop = `drop database if exists shop${isCitus ? ' (force)' : ''}`;
        await expect.poll(() => failure(client.query(drop))).not.toBe('55006');
        expect(
          (await client.query("select from pg_database where datname = 'shop'")).rowCount,
        ).toBe(0);
      } finally {
        await single.destroy();
      }
    },
  );

  it('applies the access rules of the manifest to its clients', async () => {
    expect(await failure(shards.connect({ user: 'stranger' }))).toBe('28000');
  });

  it.runIf(!isCitus)(
    'finishes the transactions of a coordinator that stopped during their commit (only with the default engine)',
    async () => {
      const gid = (name: string): string => (name === 'decided' ? gidOf(name) : `pgorbit_${name}`);
      for (const [node, name] of [
        ['dn1', 'decided'],
        ['dn2', 'decided'],
        // Any user can prepare a transaction with pgorbit's prefix and a quote in its name.
        ['dn3', "it''s forgotten"],
      ] as const) {
        const session = await shards.servers.get(node)!.connect();
        await session.query(`begin; insert into t values (${1000 + NODES.indexOf(node)}, 'left')`);
        await session.query(`prepare transaction '${gid(name)}'`);
        await session.end();
      }
      const gtm = await shards.servers.get(GTM)!.connect();
      // Every role can see the GID, so passing it instead of the secret must not force a rollback.
      await gtm.query(`select pgxc_settle('${gid('decided')}')`);
      await gtm.query("select pgxc_commit('decided')");
      await gtm.end();
      const connect =
        (node: string): Connect =>
        () =>
          shards.sqlOf(node);
      let finished = 0;
      await expect
        .poll(async () => (finished += await finishTransactions(connect(GTM), NODES.map(connect))))
        .toBe(3);
      expect(total(await countsOn('t', "name = 'left'"))).toBe(2);
      const { rows } = await client.query('select commits from pgxc_recovered_xacts order by 1');
      expect(rows).toEqual([{ commits: false }, { commits: true }]);
    },
  );

  const portOf = (id: number): Promise<unknown> =>
    value(client, `select current_setting('port') from t where id = ${id}`);
  const keyOnOtherNodeThan = async (id: number, other = id + 1): Promise<number> =>
    (await portOf(id)) === (await portOf(other)) ? keyOnOtherNodeThan(id, other + 1) : other;

  it.runIf(isCitus)(
    'sends a statement for one key directly to the datanode that has the key (only with Citus)',
    async () => {
      for (const [type, key] of [
        ['int8', 'i * 987654321987'],
        ['text', "'ä' || i"],
        ['uuid', 'md5(i::text)'],
      ]) {
        await client.query(
          `create table k as select (${key})::${type} as id from generate_series(-10, 10) i distribute by hash (id)`,
        );
        // If the gtm had forwarded the statement, application_name would be that of Citus.
        const sql = "select current_setting('application_name') from k where id = $1";
        for (const { id } of (await client.query<{ id: string }>('table k')).rows)
          expect(await value(client, sql, [id])).not.toMatch(/^citus/);
        await client.query('drop table k');
      }
    },
  );

  it
    .runIf(isCitus)
    .each(['listen news', 'begin; listen news; commit', "do 'begin listen news; end'"])(
    'lets a consistent read of one key wait for commits under way after "%s" (only with Citus)',
    async (listen) => {
      const gtm = shards.servers.get(GTM)!;
      const [listener, committer] = [await shards.connect(CONSISTENT), await gtm.connect()];
      try {
        await listener.query(listen);
        // A two-phase commit holds this lock until the last datanode has committed.
        await committer.query('begin; lock pg_dist_transaction in row exclusive mode');
        const name = value(listener, 'select name from t where id = 7');
        const waiting = `select count(*) from pg_locks
          where relation = 'pg_dist_transaction'::regclass and mode = 'ShareLock' and not granted`;
        await expect.poll(() => gtm.value(waiting)).toBe('1');
        await client.query("update t set name = 'announced' where id = 7");
        await committer.query('commit');
        expect(await name).toBe('announced');
        await listener.query('unlisten *');
        const sender = "select current_setting('application_name') from t where id = 7";
        expect(await value(listener, sender)).not.toMatch(/^citus/);
      } finally {
        await Promise.all([committer.end(), listener.end()]);
      }
    },
  );

  it.runIf(isCitus)(
    'finds no deadlock when commits queue between the snapshots of two coordinators (only with Citus)',
    async () => {
      const gtm = shards.servers.get(GTM)!;
      const sessions = await Promise.all([
        gtm.connect(),
        gtm.connect(),
        shards.connect(),
        shards.connect(),
      ]);
      const [first, second, a, b] = sessions;
      const hold = HOLD_COMMITS.replaceAll("'2s'", '0');
      const write = async (id: number): Promise<string> =>
        `update t set name = 'x' where id = ${id}; update t set name = 'x' where id = ${await keyOnOtherNodeThan(id)}`;
      const queue = [
        [a, await write(1)],
        [second, `${hold}; rollback`],
        [b, await write(50)],
      ] as const;
      const waiting = `select count(*) from pg_locks join pg_stat_activity using (pid)
        where relation = 'pg_dist_transaction'::regclass and not granted and backend_type = 'client backend'`;
      try {
        await first.query(hold);
        const outcomes: Promise<unknown>[] = [];
        for (const [session, sql] of queue) {
          outcomes.push(failure(session.query(sql)));
          await expect.poll(() => gtm.value(waiting)).toBe(String(outcomes.length));
        }
        await gtm.value('select check_distributed_deadlocks()');
        await first.query('rollback');
        expect(await Promise.all(outcomes)).toEqual([undefined, undefined, undefined]);
      } finally {
        await Promise.all(sessions.map((session) => session.end()));
      }
    },
  );

  it.runIf(isCitus)(
    'finds rows that have moved without the knowledge of the coordinator (only with Citus)',
    async () => {
      await shards.servers.get(GTM)!.value("select undistribute_table('t')");
      expect(await value(client, 'select name from t where id = $1', [7])).toBe('n7');
    },
  );

  it('rolls back on all datanodes if the commit fails on one, even one that was first only read', async () => {
    const sql = 'select from t where id = 2; insert into t values (1000)';
    const columns = '(id int unique deferrable initially deferred)';
    await client.query(`create table d ${columns} distribute by hash (id)`);
    const consistent = await shards.connect(CONSISTENT);
    for (const session of [client, consistent])
      for (let id = 1; id < 7; id += 1)
        expect(
          await failure(
            session.query(
              `begin; ${sql}; insert into d values (${id}); insert into d values (${id}); commit`,
            ),
          ),
        ).toBe('23505');
    expect(await value(client, 'select count(*) from t')).toBe('90');
    await client.query('drop table d');
  });

  it('reports a deferred constraint that fails at the commit', async () => {
    await client.query(
      `create table d (id int references t deferrable initially deferred, other int references r) distribute by hash (id)`,
    );
    expect(await failure(client.query('begin; insert into d values (1000); commit'))).toBe('23503');
    await client.query('drop table d');
  });

  it.runIf(isCitus)(
    'resolves in-doubt transactions, and makes consistent reads wait until then (only with Citus)',
    async () => {
      const gtm = shards.servers.get(GTM)!;
      for (const [i, node] of NODES.entries()) {
        const server = shards.servers.get(node)!;
        const id = await server.value(`select min(id) from ${await storedOn(server, 't')}`);
        const gid = `citus_0_1_99999${i}_1`;
        const session = await server.connect();
        const shard = await server.value(`select get_shard_id_for_distribution_column('t', ${id})`);
        await session.query(`set citus.enable_manual_changes_to_shards = on;
        begin; delete from t_${shard} where id = ${id}; prepare transaction '${gid}'`);
        await session.end();
        if (node !== 'dn3')
          await gtm.value(
            `insert into pg_dist_transaction select groupid, '${gid}', '0' from pg_dist_node where noderack = '${node}' returning 1`,
          );
      }
      const reader = await shards.connect(CONSISTENT);
      const count = value(reader, 'select count(*)::int from t');
      await expect
        .poll(async () => {
          await new CitusUpkeep().followPrimaries(shards.primaries);
          return (await client.query("execute direct on (dn1, dn2, dn3) 'table pg_prepared_xacts'"))
            .rows;
        })
        .toEqual([]);
      expect(await count).toBe(88);
      const records = (): Promise<string> => gtm.value('select exists (table pg_dist_transaction)');
      expect(await records()).toBe('true');
      await new CitusUpkeep().tidyUp(shards.primaries);
      expect(await records()).toBe('false');
      expect(await failure(client.query('set pgorbit.consistent_reads = on; table t'))).toBe(
        '25001',
      );
    },
  );

  it.runIf(isCitus)(
    "does not apply a database's search_path to Citus's internal sessions (only with Citus)",
    async () => {
      await client.query('alter database postgres set search_path = public, pg_catalog');
      const paths = await asOwner(shards.sqlOf(GTM), (sql) =>
        sql.query("select distinct result from run_command_on_all_nodes('show search_path')"),
      );
      await client.query('alter database postgres reset search_path');
      expect(paths).toEqual([{ result: 'pg_catalog, pg_temp' }]);
    },
  );

  it('resolves a deadlock between datanodes', async () => {
    const [a, b] = await Promise.all([shards.connect(), shards.connect()]);
    const other = await keyOnOtherNodeThan(1);
    const update = (session: Client, id: number): Promise<unknown> =>
      session.query(`update t set name = 'x' where id = ${id}`);
    try {
      await Promise.all([a.query('begin'), b.query('begin')]);
      await Promise.all([update(a, 1), update(b, other)]);
      const results = await Promise.all([failure(update(a, other)), failure(update(b, 1))]);
      expect(results.filter((code) => code !== undefined)).toEqual(['40P01']);
    } finally {
      await Promise.all([a.end(), b.end()]);
    }
  });

  it('resolves a deadlock between the gtm and a datanode', async () => {
    const [a, b] = await Promise.all([shards.connect(), shards.connect()]);
    await a.query('begin; select pg_advisory_xact_lock(1)');
    await b.query("begin; update t set name = 'b'");
    const results = await Promise.all([
      failure(a.query("update t set name = 'a'")),
      failure(b.query('select pg_advisory_xact_lock(1)')),
    ]);
    await Promise.all([a.end(), b.end()]);
    expect(results.filter((code) => code !== undefined)).toEqual(['40P01']);
  });

  /**
   * Moves money between accounts on different datanodes while another session sums all accounts.
   * Returns the number of wrong sums.
   */
  const wrongSums = async (ports: readonly number[], isolation = ''): Promise<number> => {
    await client.query('drop table if exists accounts');
    await client.query(
      'create table accounts (id int primary key, balance int) distribute by hash(id)',
    );
    await client.query(`insert into accounts select i, 100 from generate_series(1, ${ACCOUNTS}) i`);
    const writers = await Promise.all(
      [1, 2, 3, 4].map((i) => shards.connect({ port: ports[i % ports.length]! })),
    );
    const reader = await shards.connect({ port: ports[0]! });
    let open = true;
    const writing = writers.map(async (writer, seed) => {
      for (let i = 0; open; i += 1) {
        const [from, to] = [1 + ((i * 7 + seed) % ACCOUNTS), 1 + ((i * 13 + seed * 5) % ACCOUNTS)];
        await writer.query('begin');
        for (const [id, by] of [
          [from, -1],
          [to, 1],
        ].sort(([a], [b]) => a! - b!))
          await writer.query(`update accounts set balance = balance + (${by}) where id = ${id}`);
        await writer.query('commit');
      }
    });
    let wrong = 0;
    for (let i = 0; i < SUMS; i += 1) {
      if (isolation !== '') await reader.query(`begin isolation level ${isolation}`);
      const sum = await value(reader, 'select sum(balance)::int from accounts');
      if (sum !== ACCOUNTS * 100) wrong += 1;
      if (isolation !== '') await reader.query('commit');
    }
    open = false;
    await Promise.all(writing);
    await Promise.all([reader, ...writers].map((one) => one.end()));
    return wrong;
  };
  const SUMS = 40;

  it('never shows a partly committed transaction, although reads without the barrier do', async () => {
    const ports = [shards.port, await shards.addCoordinator({ isShared: true })];
    expect(await wrongSums(ports)).toBe(0);
    expect(await wrongSums(ports, 'read committed')).toBe(0);
    expect(await wrongSums(ports, 'repeatable read')).toBe(0);
    const withoutBarrier = isCitus
      ? shards.servers.get(GTM)!.port
      : await shards.addCoordinator({ isEventual: true });
    await expect.poll(() => wrongSums([withoutBarrier])).toBeGreaterThan(0);
  });
});
