/** What a session with Citus sees and may do without any setting. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { cancel, failure, value } from '../../router/testing/test-router.ts';
import { command, type TestPostgres } from '../../wal/testing/postgres.ts';
import { GTM } from '../nodes.ts';
import { findCitus, NO_CITUS } from '../testing/find-citus.ts';
import { TestShards } from '../testing/test-shards.ts';
import { CitusUpkeep } from './upkeep.ts';

const citus = await findCitus();

const SUM = 'select sum(n)::int from t';
const waitingFor = (table: string): string =>
  `select count(*) from pg_locks where relation = '${table}'::regclass and not granted`;
const WAITING = waitingFor('pg_dist_transaction');

const ways = (all: string[][]): [string, string[]][] => all.map((way) => [way.join('; '), way]);

const SCHEMA = `
create table t (id int primary key, n int) distribute by hash (id);
create table r (id int primary key, n int) distribute by replication;
create table own (n int);
create table relay (id int);
create sequence numbers;
create view total as ${SUM};
create function total() returns int language plpgsql as $$ begin return (${SUM}); end $$;
create function bump(k int) returns void language plpgsql as $$ begin update t set n = n + 1 where id = k; end $$;
create function relay() returns trigger language plpgsql as $$ begin perform bump(new.id); return new; end $$;
create constraint trigger relay after insert on relay initially deferred for each row execute function relay();
create function slowly() returns int language plpgsql as 'begin return (select count(*) from own); end';
create role clerk login;
grant all on t, r, own, numbers to clerk`;

describe.skipIf(!citus)(`with Citus${citus ? '' : ` (${NO_CITUS})`}`, () => {
  let shards: TestShards;
  let gtm: TestPostgres;
  let client: Client;
  /** Two keys in different shards of one datanode, and one on the other. */
  const keys = { a: 0, a2: 0, b: 0 };
  const withKeys = (sql: string): string =>
    sql.replaceAll(/:(a2|a|b)\b/g, (_, name: keyof typeof keys) => String(keys[name]));

  beforeAll(async () => {
    shards = await TestShards.start(citus!.major, {
      engine: 'citus',
      datanodes: ['dn1', 'dn2'],
      settings: { 'citus.shard_count': 4 },
    });
    gtm = shards.servers.get(GTM)!;
    client = await shards.connect();
    for (const sql of SCHEMA.split(';\n')) await client.query(sql);
    const { rows } = await client.query<{ id: number }>(`
      select min(id) as id from generate_series(1, 20) id
      join citus_shards on shardid = get_shard_id_for_distribution_column('t', id)
      group by nodeport, shardid order by nodeport`);
    [keys.a, keys.a2, keys.b] = rows.map(({ id }) => id) as [number, number, number];
  });
  afterAll(() => shards?.stop());
  beforeEach(async () => {
    await client.query(`delete from t; delete from r; delete from own;
      insert into t select i, 0 from generate_series(1, 20) i; insert into r values (1, 0)`);
  });

  async function session(...statements: string[]): Promise<Client> {
    const one = await shards.connect();
    onTestFinished(() => one.end());
    for (const sql of statements) await one.query(withKeys(sql));
    return one;
  }
  const add = (key: string, by: number): Promise<unknown> =>
    client.query(withKeys(`update t set n = n + ${by} where id = :${key}`));

  /** Does what a commit in two phases does, and stops after the first datanode. */
  async function commitHalf(): Promise<() => Promise<void>> {
    const committer = await gtm.connect();
    onTestFinished(() => committer.end());
    await committer.query('begin; lock pg_dist_transaction in row exclusive mode');
    await add('a', 5);
    return async () => {
      await add('b', -5);
      await committer.query('commit');
    };
  }

  it.each(
    ways([
      [SUM],
      ['table total'],
      ['select total()'],
      ['select sum(n)::int from t where id in (:a, :b)'],
      [`prepare p as ${SUM}`, 'execute p'],
      ['begin', SUM],
      ['begin read only', `${SUM} where now() is not null`],
      ['begin', 'insert into own values (1)', SUM],
      ['begin', 'savepoint s', 'set local role clerk', SUM],
      ['begin', `declare c cursor for ${SUM}`, 'fetch c'],
      ['begin isolation level repeatable read', SUM],
      ['begin', 'set local role clerk', 'set transaction isolation level repeatable read', SUM],
      ['listen news', 'select n + 5 from t where id = :b'],
    ]),
  )('shows no half of a commit: %s', async (_, way) => {
    const reader = await session(...way.slice(0, -1));
    const finish = await commitHalf();
    const sum = value(reader, withKeys(way.at(-1)!));
    await gtm.until(WAITING, '1');
    await finish();
    expect(await sum).toBe(0);
  });

  it('dumps no half of a commit', async () => {
    const finish = await commitHalf();
    const dump = command(join(citus!.bin, 'pg_dump'), ['--data-only', '--table=t', shards.uri]);
    await gtm.until(WAITING, '1');
    await finish();
    expect(await dump).toContain(`\n${keys.b}\t-5\n`);
  });

  it('does not wait if the setting is off', async () => {
    const reader = await session('set pgorbit.consistent_reads = off');
    await commitHalf();
    expect(await value(reader, SUM)).toBe(5);
  });

  it('keeps the snapshot of REPEATABLE READ on datanodes that it has not used yet', async () => {
    const reader = await session('begin isolation level repeatable read', 'select 1');
    await add('b', 1);
    expect(await value(reader, SUM)).toBe(0);
  });

  it('lets READ COMMITTED see and change the latest rows', async () => {
    const writer = await session('begin');
    for (const sum of [0, 1, 3]) {
      expect(await value(writer, SUM)).toBe(sum);
      await add('a', 1);
      if (sum === 1) await writer.query(withKeys('update t set n = n + 1 where id = :a2'));
    }
    await writer.query(withKeys('update t set n = n + 1 where id = :a'));
    expect(await value(writer, 'show transaction_isolation')).toBe('read committed');
    await writer.query('commit');
    expect(await value(client, SUM)).toBe(5);
  });

  it.each(ways([[SUM], ['begin', SUM], ['begin isolation level repeatable read', 'lock t', SUM]]))(
    'sees what the holder of a lock has committed: %s',
    async (_, way) => {
      const holder = await session('begin', 'truncate t', 'insert into t values (1, 7)');
      const sum = session(...way.slice(0, -1)).then((reader) => value(reader, SUM));
      await gtm.until(`${waitingFor('t')} and waitstart < now() - interval '50 ms'`, '1');
      await holder.query('commit');
      expect(await sum).toBe(7);
    },
  );

  it.each(
    ways([
      ['begin isolation level repeatable read', 'lock r', 'lock t'],
      ['begin isolation level serializable', "set local app.a = 'b'", 'lock own', 'lock total'],
      ['set pgorbit.consistent_reads = on', 'begin', 'lock r', 'lock t in share mode'],
      ['set pgorbit.consistent_reads = on', 'begin', 'set local lock_timeout = 0', 'lock t'],
    ]),
  )('takes the snapshots after all locks: %s', async (_, way) => {
    const reader = await session(...way.slice(0, -1));
    const holder = await session('begin', 'update t set n = 7 where id = :a');
    const locking = reader.query(way.at(-1)!);
    await gtm.until(waitingFor('t'), '1');
    await holder.query('commit');
    await locking;
    expect(await value(reader, SUM)).toBe(7);
  });

  it('locks the datanodes against statements that bypass the gtm, before their snapshots', async () => {
    const datanode = shards.servers.get('dn1')!;
    const direct = await datanode.connect();
    onTestFinished(() => direct.end());
    const reader = await session('begin isolation level repeatable read', 'lock t in share mode');
    const [[own]] = (
      await direct.query<[number]>({
        rowMode: 'array',
        text: `select min(id) from generate_series(1, 20) id join pg_dist_placement
          on shardid = get_shard_id_for_distribution_column('t', id) join pg_dist_local_group using (groupid)`,
      })
    ).rows as [[number]];
    await direct.query(`begin; update t set n = 7 where id = ${own}`);
    const sum = value(reader, SUM);
    await datanode.until(waitingFor('t'), '1');
    await direct.query('commit');
    expect(await sum).toBe(7);
    const later = direct.query(`update t set n = 8 where id = ${own}`);
    await datanode.until(waitingFor('t'), '1');
    await reader.query('update r set n = 1; commit');
    await later;

    await reader.query('begin isolation level repeatable read; lock t');
    await direct.query(`begin; update t set n = 9 where id = ${own}`);
    expect(await failure(reader.query(SUM))).toBe('40001');
    await reader.query('rollback; begin isolation level repeatable read');
    const locking = failure(reader.query('lock t'));
    await gtm.until("select count(*) from pg_locks where relation = 't'::regclass", '1');
    await cancel(reader);
    expect(await locking).toBe('57014');
  });

  it.each(
    ways([
      ['begin', "set local transaction_isolation = 'serializable'"],
      ['begin read only', 'set transaction_read_only = off'],
      ['begin isolation level repeatable read', "set transaction snapshot '00000003-1-1'"],
      ['begin isolation level repeatable read', 'savepoint s', 'lock t'],
    ]),
  )('refuses what would escape the snapshots: %s', async (_, way) => {
    const one = await session(...way.slice(0, -1));
    expect(await failure(one.query(way.at(-1)!))).toBe('0A000');
  });

  /** Begins a long answer in a READ COMMITTED block, and returns a function that lets it end. */
  async function readSlowly(): Promise<() => Promise<unknown>> {
    const locker = await session('begin', 'lock own');
    const reader = await session('begin', 'select now()');
    const read = failure(reader.query(`select repeat('x', 100000), (select slowly()) from t`));
    await gtm.until(waitingFor('own'), '1');
    return () => locker.query('rollback').then(() => read);
  }
  const tidyUp = (): Promise<void> => new CitusUpkeep().tidyUp(shards.primaries);

  it.each([
    'begin; update t set n = 1 where id = :a; update t set n = -1 where id = :a2; commit',
    'with one as (update t set n = 1 where id = :a) update t set n = -1 where id = :a2',
  ])('holds a commit back for a slow read, and then fails the read: %s', async (sql) => {
    await tidyUp();
    const finish = await readSlowly();
    const began = performance.now();
    await session(sql);
    expect(performance.now() - began).toBeGreaterThan(900);
    await tidyUp();
    expect(await gtm.value('select count(*) from pg_dist_transaction')).toBe('0');
    expect(await finish()).toBe('72000');
  });

  it('lets a slow read succeed if no commit has gone on', async () => {
    const finish = await readSlowly();
    await tidyUp();
    await gtm.value('vacuum pg_dist_transaction');
    expect(await finish()).toBeUndefined();
  });

  it('waits for a long commit in a READ COMMITTED block, unless it is canceled', async () => {
    const begin = ['begin', 'select now()'];
    const [reader, impatient] = [await session(...begin), await session(...begin)];
    const finish = await commitHalf();
    const [sum, canceled] = [value(reader, SUM), failure(impatient.query(SUM))];
    await gtm.until(WAITING, '1');
    const now = await gtm.value('select now()::text');
    await gtm.until(`${WAITING} and waitstart > '${now}'`, '1');
    await cancel(impatient);
    expect(await canceled).toBe('57014');
    await finish();
    expect(await sum).toBe(0);
  });

  const READ_A = 'select from t where id = :a';
  const WRITE_A = 'update t set n = 1 where id = :a';
  const WRITE_B = 'update t set n = 1 where id = :b';
  const commit = async (way: string[]): Promise<unknown> =>
    failure((await session('begin isolation level serializable', ...way)).query('commit'));

  it.each(
    ways([
      [READ_A, WRITE_B],
      [SUM, WRITE_A],
      [READ_A, 'select bump(:b)'],
      ['savepoint s', READ_A, 'rollback to s', WRITE_B],
      ['table own', WRITE_A],
      ['lock own', 'table own', WRITE_A],
      [READ_A, 'insert into own values (1)'],
      ['insert into relay values (:a)'],
      ['update r set n = 1'],
      ['truncate t'],
      [READ_A, 'set local role clerk', 'update t set n = 1 where id = :a2'],
    ]),
  )('refuses a serializable transaction on two nodes: %s', async (_, way) => {
    expect(await commit(way)).toBe('0A000');
    expect(await value(client, SUM)).toBe(0);
  });

  it.each(
    ways([
      [READ_A, 'update t set n = 1 where id = :a2'],
      ['table r', 'select from t, r where t.id = :a', WRITE_A],
      ["select nextval('numbers') from pg_class limit 1", WRITE_A],
      ['create temp table x as select 1', 'table x', WRITE_A],
      ['lock t', WRITE_A],
      ['table own', 'insert into own values (1)', 'table r'],
      ['create index on t (n)', 'alter table t add check (n < 100)'],
    ]),
  )('commits a serializable transaction on one node: %s', async (_, way) => {
    expect(await commit(way)).toBeUndefined();
  });

  it('applies the default level to single statements, and forgets earlier transactions', async () => {
    const one = await session(
      'set pgorbit.consistent_reads = off',
      'set default_transaction_isolation = serializable',
    );
    // This keeps the predicate locks of the others.
    await session('begin isolation level serializable', READ_A);
    const codes = [];
    for (const sql of [READ_A, WRITE_B, READ_A, SUM, 'update t set n = 9'])
      codes.push(await failure(one.query(withKeys(sql))));
    expect(codes).toEqual([undefined, undefined, undefined, '0A000', '0A000']);
    expect(await value(client, SUM)).toBe(1);
  });

  it('finds a write skew within a datanode', async () => {
    const reads = ['begin isolation level serializable', READ_A, 'select from t where id = :a2'];
    const [first, second] = [await session(...reads), await session(...reads)];
    await first.query(withKeys(WRITE_A));
    await second.query(withKeys('update t set n = 1 where id = :a2'));
    await first.query('commit');
    expect(await failure(second.query('commit'))).toBe('40001');
  });

  it('commits DO on all datanodes or on none, or refuses it', async () => {
    await client.query(
      'create table once (n int unique deferrable initially deferred) distribute by hash (n)',
    );
    const block = (end: string): string =>
      withKeys(
        `do $$ begin perform from t; ${WRITE_A}; ${WRITE_B}; insert into once values (:b), (:b); ${end} end $$`,
      );
    expect(await failure(client.query(block('')))).toBe('23505');
    expect(await failure(client.query(block('commit;')))).toBe('0A000');
    expect(await value(client, SUM)).toBe(0);
    await client.query('do $$ begin insert into own values (1); commit; end $$');
    expect(await value(client, 'table own')).toBe(1);
  });

  it.each([
    ['datestyle', 'iso, dmy', "('01/02/2000' || left(id::text, 0))::date::text", '2000-02-01'],
    ['intervalstyle', 'iso_8601', 'make_interval(days => n + 1)::text', 'P1D'],
    ['bytea_output', 'escape', 'chr(65 + n)::bytea::text', 'A'],
    [
      'default_text_search_config',
      'simple',
      "to_tsvector('cats' || left(id::text, 0))::text",
      "'cats':1",
    ],
    [
      'search_path',
      '"$user", public, "A b"',
      "current_setting('search_path' || left(id::text, 0))",
      '"$user", public, "A b"',
    ],
  ])('gives the datanodes the setting %s', async (name, setting, expression, expected) => {
    const read = (one: Client): Promise<unknown> => value(one, `select max(${expression}) from t`);
    const byLogin = await shards.connect({
      options: `-c ${name}=${setting.replaceAll(' ', '\\ ')}`,
    });
    onTestFinished(() => byLogin.end());
    expect(await read(byLogin)).toBe(expected);
    const usual = await read(client);
    const one = await session(
      `select set_config('${name}', '${setting}', false)`,
      'begin',
      'select now()',
    );
    expect(await read(one)).toBe(expected);
    await one.query(`reset ${name}`);
    expect(await read(one)).toBe(usual);
  });

  it("computes a new column with the session's settings", async () => {
    await session('set datestyle = dmy', "alter table r add day date default '01/02/2000'");
    const day = withKeys('select day::text from t, r where t.id = :a');
    expect(await value(client, day)).toBe('2000-02-01');
    await client.query('alter table r drop day');
  });

  const stored = (code: string): string =>
    `create or replace function f(k int default 1) returns void language plpgsql as $$ declare x int; begin ${code}; end $$`;
  const calling = (code: string): string[] => [stored(code), 'select f()'];
  const NULL_GROUPS = 'count(*) into x from t a left join t b on b.id = a.id and b.n = 1';

  it.each(
    ways([
      calling('perform tableoid from t'),
      calling("perform set_config('app.n', n::text, false) from t"),
      calling("perform set_config('app.n', max(n)::text, false) from t where id = k"),
      calling("perform max(set_config('app.n', n::text, false)) from t"),
      calling('with gone as (delete from t returning id) select count(*) into x from t'),
      calling(`select ${NULL_GROUPS} group by b.id`),
      calling(`select ${NULL_GROUPS} where b.n is null and a.n = 0 group by b.id`),
      calling('with gone as (delete from t returning id) select sum into x from total'),
      calling('alter table r drop n; alter table r add if not exists n float8 default random()'),
      calling('delete from t where ctid = (select min(ctid) from t)'),
      calling("execute 'alter table r add drawn float8 default random()'"),
      [stored("perform set_config('app.n', k::text, false)"), 'select f(n) from t'],
      [
        `create or replace function oids() returns setof oid begin atomic select tableoid from t; end`,
        'prepare p as select oids()',
      ],
      ['do $$ begin perform tableoid from r; end $$'],
      ['select total(), tableoid from t'],
      ['create table copied as select tableoid as a from t'],
      ['create view oids as select id, tableoid as a from t', 'select a from oids where id = 1'],
      ['create view places as select ctid as a from t', 'select from places group by a'],
      ["create view sets as select set_config('app.n', n::text, false) from t", 'table sets'],
      ['select tableoid from t'],
      ['select x.tableoid from t x where id = 1'],
      ["select set_config('app.n', n::text, false) from t where id = 1"],
      [
        'create view nulls as select b.id, count(*) from t a left join t b on b.id = a.id and b.n = 1 group by 1',
        'table nulls',
      ],
      ['do $$ begin alter table r add drawn float8 default random(); end $$'],
    ]),
  )('refuses what Citus would get wrong: %s', async (_, way) => {
    const one = await session(...way.slice(0, -1));
    await expect(one.query(way.at(-1)!)).rejects.toMatchObject({ code: '0A000', file: undefined });
  });

  it.each([
    'with gone as (delete from t where id = k returning id) select count(*) into x from t where id = k',
    'with gone as (delete from own returning n) select count(*) into x from own',
    `select ${NULL_GROUPS} where a.id = k + 1 group by b.id`,
    "select n into x from t where id = k; perform set_config('app.n', x::text, false)",
    'perform tableoid from own',
    `select ${NULL_GROUPS} where b.n > 0 group by b.id`,
    'with gone as (delete from r returning id) select sum into x from total',
    'alter table r add if not exists n int default random()',
  ])('runs a function that Citus gets right: %s', async (code) => {
    const one = await session(stored(code));
    expect(await failure(one.query('select f()'))).toBeUndefined();
  });

  describe('a column with other values in each copy', () => {
    const FILL = 'insert into empty values (1)';
    const ADD = 'alter table empty add drawn float8 default random()';
    const TIME = 'alter table empty add at timestamptz default now()';
    const block = (...code: string[]): string => `do $$ begin ${code.join('; ')}; end $$`;
    const FORCE =
      'alter table empty owner to clerk, enable row level security, force row level security';
    const TWO_PHASES = 'perform pgxc_use_two_phases()';
    const columns = (): Promise<unknown> =>
      gtm.value("select relnatts from pg_class where relname = 'empty'");
    beforeEach(async () => {
      await client.query('drop table if exists empty');
      await client.query('create table empty (id int) distribute by replication');
    });

    it.each(
      ways([
        [block(FILL, ADD)],
        [block(FILL, TIME)],
        [FILL, FORCE, 'set role clerk', ADD],
        [FILL, FORCE, 'set role clerk', block(TIME)],
        [
          FILL,
          'create domain drawn as uuid default gen_random_uuid()',
          'alter table empty add c drawn',
        ],
        [FILL, "alter table empty add c timestamptz default 'now'::text::timestamptz"],
        [
          FILL,
          "alter table empty alter id type timestamptz using left('now', id + 2)::timestamptz",
        ],
        [
          FILL,
          "set work_mem = '9MB'",
          "alter table empty add c text default current_setting('work_mem')",
        ],
        [
          FILL,
          block("execute format('alter table %I add c uuid default gen_random_uuid()', 'empty')"),
        ],
        [
          FILL,
          block(
            "execute format('alter table %I add c float8 default random()', 'empty')",
            'commit',
          ),
        ],
        [FILL, block(TIME, 'alter table empty alter at drop default')],
        [block("execute format('insert into %I values (1)', 'empty')", ADD)],
        [block(FILL, ADD, 'delete from empty where drawn < 0')],
        [block(FILL, ADD, 'alter table empty rename to filled')],
        [block(FILL, ADD, TWO_PHASES, 'commit')],
        calling(`${FILL}; ${ADD}`),
        ['begin', block(FILL, ADD)],
        [stored(`${FILL}; ${ADD}`), 'prepare p as select f()'],
        [stored(`${FILL}; ${ADD}`), 'begin', 'declare c cursor for select f()'],
        [
          block(
            'create table fresh (id int)',
            "perform create_reference_table('fresh')",
            ...[FILL, ADD].map((sql) => sql.replace('empty', 'fresh')),
          ),
        ],
      ]),
    )('is refused: %s', async (_, way) => {
      const one = await session(...way.slice(0, -1));
      expect(await failure(one.query(way.at(-1)!))).toBe('0A000');
      await one.query('rollback');
      expect(await columns()).toBe('1');
    });

    it('is refused if the rows are committed while the statement waits', async () => {
      const writer = await session('begin', FILL);
      const added = failure((await session()).query(ADD));
      await gtm.until('select count(*) from pg_locks where not granted', '1');
      await writer.query('commit');
      expect(await added).toBe('0A000');
      expect(await columns()).toBe('1');
    });

    it('is refused if the snapshot lacks the rows', async () => {
      const one = await session('begin isolation level repeatable read', 'select 1');
      await client.query(FILL);
      expect(await failure(one.query(block(TIME)))).toBe('0A000');
    });

    it.each(
      ways([
        [FILL, 'delete from empty', TIME],
        [block(ADD, 'insert into own values (1)')],
        ['alter table empty add n int default total()'],
        calling(ADD),
        ['set search_path = pg_catalog', block(ADD.replace('empty', 'public.empty'))],
        ['begin isolation level repeatable read', ADD, FILL, 'commit'],
        [block(FILL, 'alter table empty add n int default 7')],
        [FILL, 'alter table empty add n int default floor(random())'],
        [FILL, 'alter table empty alter id type text', 'alter table empty add n int'],
        [FILL, "set app.n = '4'", "alter table empty add n text default current_setting('app.n')"],
        [
          FILL,
          'begin isolation level serializable',
          'alter table empty add n int default floor(random())',
          'commit',
        ],
        [FILL, block("execute format('alter table %I add n int default 7', 'empty')")],
      ]),
    )('is added where no row gets such a value: %s', async (_, way) => {
      await session(...way);
      expect(await columns()).toBe('2');
    });

    it('keeps the rows and the policies of a table whose copies it has compared', async () => {
      const one = await session(
        FILL,
        FORCE,
        'set role clerk',
        'alter table empty alter id type int8',
      );
      const count = 'select count(*)::int from empty';
      expect([await value(one, count), await value(client, count)]).toEqual([0, 1]);
    });

    it.each(['replication', 'hash (id)'])('gives all rows one time, by %s', async (method) => {
      await client.query(`drop table empty; create table empty (id int, n int) distribute by ${method};
        insert into empty select generate_series(1, 20)`);
      expect(await failure(client.query(block(TIME)))).toBe('0A000');
      const one = await session(
        'begin',
        `${TIME} not null, add day timestamp default current_timestamp(3) + interval '1 day'`,
        'alter table empty alter n type timestamptz using now()',
      );
      const now = await value(one, 'select now()::text');
      await one.query('commit');
      const timely = `select count(*) from %s where at = ''${now}'' and n = at and day > at`;
      const counts = `select sum(result::int)::int from run_command_on_placements('empty', '${timely}')`;
      expect(await value(client, counts)).toBe(method === 'replication' ? 60 : 20);
      await client.query('insert into empty values (21)');
      const later = `select at > '${now}' and day > at from empty where id = 21`;
      expect(await value(client, later)).toBe(true);
      await client.query("alter table empty add literal timestamptz default 'now'");
      const literals = `select count(distinct result)::int
        from run_command_on_placements('empty', 'select max(literal) from %s')`;
      expect(await value(client, literals)).toBe(1);
      expect(await failure(client.query(ADD))).toBe(method === 'replication' ? '0A000' : undefined);
    });
  });

  it('looks only into the triggers of the tables that a statement changes', async () => {
    const one = await session(
      'create table tags (id int)',
      `create function tagged() returns trigger language plpgsql as 'begin perform tableoid from t; return new; end'`,
      'create trigger tagged before insert on tags for each row execute function tagged()',
      "select from tags /*action='update'*/",
      'insert into own select id from tags',
    );
    for (const sql of ['insert into tags values (1)', 'copy tags from stdin'])
      expect(await failure(one.query(sql))).toBe('0A000');
  });

  it('logs a sequence that a function creates', async () => {
    await session(...calling("execute format('create unlogged table %I (a serial)', 'made')"));
    const sql = "select relpersistence from pg_class where relname = 'made_a_seq'";
    expect(await gtm.value(sql)).toBe('p');
  });

  it('accepts tableoid of a table on the gtm, and a setting from a replicated table', async () => {
    const sql = 'select own.tableoid::regclass::text from own, r';
    await client.query('insert into own values (1)');
    expect(await value(client, sql)).toBe('own');
    const one = await session("select set_config('app.n', n::text, false) from r");
    expect(await value(one, 'show app.n')).toBe('0');
  });

  it('does not take a shard for empty that has moved since the snapshot', async () => {
    await client.query(`create table moving (id int) distribute by roundrobin;
      insert into moving values (1)`);
    const count = 'select count(*)::int from moving';
    const reader = await session('begin isolation level repeatable read', 'select 1');
    const move = `select citus_move_shard_placement(shardid, s.nodename, s.nodeport, n.nodename, n.nodeport, 'block_writes')
      from citus_shards s, pg_dist_node n where table_name = 'moving'::regclass and groupid <> 0 and n.nodeport <> s.nodeport`;
    await session('begin', 'drop table moving', 'rollback');
    expect(await value(reader, count)).toBe(1);
    await gtm.value(move);
    expect(await failure(reader.query(count))).toBe('40001');
    expect(await value(client, count)).toBe(1);
  });
});
