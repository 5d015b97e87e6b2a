/** What a session with Citus sees and may do without any setting. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { failure, value } from '../../router/testing/test-router.ts';
import { command, type TestPostgres } from '../../wal/testing/postgres.ts';
import { GTM } from '../nodes.ts';
import { findCitus, NO_CITUS } from '../testing/find-citus.ts';
import { TestShards } from '../testing/test-shards.ts';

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

  it('holds a commit on two shards back for a slow read, but not for ever', async () => {
    await client.query(`create or replace function slowly() returns int language plpgsql
      as 'begin return (select count(*) from own); end'`);
    const locker = await session('begin', 'lock own');
    const reader = await session('begin', 'select now()');
    const warnings: (string | undefined)[] = [];
    reader.on('notice', ({ code }) => warnings.push(code));
    const read = reader.query(`select (${SUM}), slowly()`);
    await gtm.until(waitingFor('own'), '1');
    const writer = await session(
      'begin',
      'update t set n = 1 where id = :a',
      'update t set n = -1 where id = :a2',
    );
    const began = performance.now();
    await writer.query('commit');
    expect(performance.now() - began).toBeGreaterThan(900);
    await locker.query('rollback');
    await read;
    expect(warnings).toEqual(['01000']);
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

  it.each(
    ways([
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
    expect(await failure(one.query(way.at(-1)!))).toBe('0A000');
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
