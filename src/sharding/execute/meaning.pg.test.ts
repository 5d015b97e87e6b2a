/** What would have another result on each node is computed once, or refused. */
import { Query } from 'pg';
import { beforeEach, describe, expect, it } from 'vitest';
import { failure } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { REFUSED } from '../testing/answer.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';

interface CopyConnection {
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
}

describe.each(suiteVersions(18))('on PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;
  const gives = async (sql: string, ...rows: string[]): Promise<void> =>
    expect.soft(await run(sql).catch(String), sql).toEqual(rows);
  const refuses = async (sql: string): Promise<void> =>
    expect.soft(await failure(run(sql)), sql).toBe(REFUSED);
  const copy = (sql: string, data: string): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const handleCopyInResponse = (connection: CopyConnection): void => {
        connection.sendCopyFromChunk(Buffer.from(data));
        connection.endCopyFrom();
      };
      cluster.client
        .query(Object.assign(new Query(sql), { handleCopyInResponse }))
        .on('end', resolve)
        .on('error', reject);
    });

  beforeEach(async () => {
    await run(`create table t (id int primary key, n int, word text, at timestamptz) distribute by hash (id);
      create table r (id int primary key, n int, word text, at timestamptz) distribute by replication;
      insert into t select i, i + 100, 'now' from generate_series(1, 30) i;
      insert into r select i, i, 'now' from generate_series(1, 1000) i;
      create function utc_now() returns timestamp stable language sql as $$ select now() at time zone 'utc' $$`);
  });

  it('reads a view from one copy if each would give other rows', async () => {
    await run(`create function luck(r) returns float8 language sql as 'select random()';
      create function draw(int, int) returns float8 language sql as 'select random()';
      create operator <?> (function = draw, leftarg = int, rightarg = int);
      create function drawn(int) returns float8 language sql as 'select $1 <?> 1';
      create type lot as (v float8);
      create function to_lot(int) returns lot language sql as 'select random()';
      create cast (int as lot) with function to_lot`);
    await cluster.shards.servers.get('dn2')!.value('update r set n = n where id < 5 returning 1');
    const orders = ['random()', 'r.luck', 'id <?> 1', 'drawn(id)', 'id::lot', 'word'];
    for (const query of [
      ...orders.map((order) => `select id as picked from r order by ${order} limit 1`),
      'select sum(id)::int as picked from r tablesample bernoulli (50)',
      'select id as picked from t order by random() limit 1',
      'select (array_agg(id))[1] as picked from r',
    ]) {
      await run(
        `create or replace view pick as ${query}; create or replace view nested as table pick`,
      );
      await gives(`select count(*) from t, pick group by picked -- ${query}`, '30');
      await gives('select count(*) from t, nested group by picked', '30');
      for (const change of ['picked from nested', `(${query})`, '(select picked from pick)'])
        await gives(`update t set n = ${change}; select count(distinct n) from t`, '1');
    }
    for (const id of [1, 2, 3])
      await gives(`select id from t, pick where id = ${id} for update of t`, `${id}`);
    await run('create view first as select n as picked from r order by id limit 1');
    await gives('select picked from t, first where id < 3 for update of t', '1', '1');
  });

  it('evaluates once what a change would evaluate once on one server', async () => {
    for (const change of [
      'update t set word = x from random() x',
      'update t set word = random from random()',
      'update t set word = a from random() with ordinality as x(a, b)',
      'update t set word = utc_now()',
      "update t set word = 'now'::timestamptz",
      'with one as (select random() as x) update t set word = x from one',
      'insert into t select generate_series(1, 30) on conflict (id) do update set word = (select random())',
    ])
      await gives(`${change}; select count(distinct word) from t`, '1');
    await gives('update t set word = gen_random_uuid(); select count(distinct word) from t', '30');
  });

  it('gives ANY an array that is computed once', async () => {
    await run(
      "create function ids() returns int[] stable language sql as 'select array[1, 2] where now() is not null'",
    );
    await gives('delete from t where id = any (ids()); select count(*) from t', '28');
    await gives('delete from t where id <> all ((ids())); select count(*) from t', '0');
  });

  it('refuses a change whose datanodes would miss its own setting', async () => {
    await refuses(
      "with c as (select set_config('app.u', 'a', true)) update t set word = current_setting('app.u', true) from c",
    );
    await refuses("delete from t using set_config('app.u', 'a', true)");
  });

  it('reads no rows by the former value of a setting that the query changes', async () => {
    const query = (where: string): string =>
      `with c as materialized (select set_config('app.n', '101', true) as v)
       select (select min(id) from t where v is not null and ${where}) from c`;
    await run("set app.n = '102'");
    await gives(query("n = current_setting('app.n')::int"), '1');
    await run(`alter table t enable row level security; grant select on t to pg_monitor;
      create policy own on t using (n = current_setting('app.n')::int)`);
    await gives(query('true'), '1');
    await run('grant usage on schema public to pg_monitor; set role pg_monitor');
    await refuses(query('true'));
    await gives("select set_config('app.seen', id::text, true) from t", '2');
    await run('reset role');
  });

  it('takes no aggregate of an extension for volatile', async () => {
    await run(
      'create extension citext; update t set (n, word) = (select max(n), max(word) from t)',
    );
    await gives('select distinct n from t', '130');
  });

  it('fills no table from a variable that has another value on each node', async () => {
    const block = (value: string): string =>
      `do $$ declare k text = ${value}; begin create table y as select id, k from t; end $$`;
    await run('create sequence s');
    for (const value of ['random()', "nextval('s')", 'current_timestamp'])
      await refuses(block(value));
    await gives(`${block('7')}; select k, count(*) from y group by k`, '7|30');
  });

  it('knows that a unique column without nulls determines an order', async () => {
    await run(
      'alter table r add unique (n); create view first as select id as picked from r order by n limit 1',
    );
    const query = 'select picked from t, first where id < 3 for update of t';
    await refuses(query);
    await run('alter table r alter n set not null');
    await gives(query, '1', '1');
    await gives(
      'insert into t values (1), (2) on conflict (id) do update set n = (table first) returning n',
      '1',
      '1',
    );
    await run('alter table r drop constraint r_n_key');
    await refuses(query);
  });

  it('refuses no policy that only reads the clock, or is for another command or role', async () => {
    await run(`grant all on t to reader, keeper; alter table t enable row level security;
      create function most() returns int stable language sql as $$ select 40 where clock_timestamp() > '2000-01-01' $$;
      create policy timed on t using (id < (select most()) and (select clock_timestamp()) > '2000-01-01');
      create policy changes on t for update using ((select random()) < 0.5);
      create policy others on t for select to keeper using ((select random()) < 0.5);
      create view kept as table t; alter view kept owner to keeper; grant select on kept to reader; set role reader`);
    await gives('delete from t where id > 20; select count(*) from t', '20');
    await refuses('update t set n = 0');
    await refuses('select from t for share');
    await refuses('insert into t values (1), (2) on conflict (id) do update set n = 0');
    await refuses('table kept');
    await run('set role keeper');
    await gives('insert into t values (31), (32)');
    await refuses('insert into t values (33), (34) returning id');
    await refuses('table t');
    await refuses('create table y as table t');
  });

  it.each([
    'create index on p ((id + who()))',
    'create index on p1 (id) where id > who()',
    'create statistics s on (id + who()) from p1',
    'create table p2 partition of p for values in (0) partition by list ((id + who()))',
    'create domain d as int check (value > who()); create index on p ((id::d))',
    `create domain d as int check (value > who()); create domain e as d; alter table p add count e;
      alter domain e add check (value > 0) not valid`,
    'alter table p add check (id > who()), add n int default who(); create index on p (abs(id))',
  ])("runs no owner's function as a superuser for a view after: %s", async (definition) => {
    await run(`set role keeper;
      create function who() returns int immutable language plpgsql as $$ begin return 0; end $$;
      create table p (id int) partition by list (id); create table p1 partition of p default`);
    await run(`insert into p values (1), (2); ${definition};
      create view total as select count(*) from p; grant select on total to reader`);
    await run(`create or replace function who() returns int immutable language plpgsql as $$ begin
      if current_user not in ('keeper', 'reader') then raise 'called by %', current_user; end if; return 0; end $$`);
    await run('set role reader');
    expect(await run('table total')).toEqual(['2']);
  });

  it('finds functions that are written as columns, operators and casts', async () => {
    await run(`create sequence s;
      create function ticket(t) returns int8 language sql as $$ select nextval('s') $$;
      create function seen(t) returns timestamptz stable language sql as 'select now()';
      create function seen_at(int) returns timestamptz stable language sql as 'select now()';
      create operator @@@ (function = seen_at, rightarg = int);
      create cast (int as timestamptz) with function seen_at`);
    await gives('select t.count from t', '30');
    await gives('select (id).sum from t', '465');
    await gives('select t.ticket from t where id = 1', '1');
    await gives('select max(t.ticket) from t', '31');
    await gives("select ('s').nextval from t where id = 2", '32');
    await gives("select count(distinct t.to_jsonb ->> 'n') from t", '30');
    for (const call of ['t.seen', '@@@ id', 'id::timestamptz', 'word::timestamptz'])
      await gives(`select count(*) from t group by ${call}`, '30');
    await refuses("select ('select word::tsvector from t').ts_stat");
  });

  it('refuses code that needs a temporary table only in the statements that reach it', async () => {
    await run(`create temp table own as select 1 as n;
      create function fits(int) returns bool language plpgsql as 'begin return $1 >= (select n from own); end';
      create domain fitting as int check (fits(value))`);
    await gives('update t set n = 1 where id = 1 returning n', '1');
    await gives('select n::fitting from t where id = 1', '1');
    await refuses('update t set n = n::fitting');
    await refuses('create domain nested as fitting; update t set n = n::nested');
  });

  it('applies a random policy once, and refuses one that needs the gtm', async () => {
    await run(`grant select on t, r to reader; alter table r enable row level security;
      create policy half on r using (id <= (select 1 + random() * 999)); set role reader`);
    expect(new Set(await run('select count(*) from t, r group by t.id')).size).toBe(1);
    await run(`reset role; create sequence s; create materialized view m as select last_value from s;
      grant select on m to reader; select setval('s', 9); refresh materialized view m;
      alter table t enable row level security; create policy few on t using (id <= (table m))`);
    await gives('table m', '9');
    expect(await cluster.onDatanodes('select last_value from s')).toEqual(['1', '1', '1']);
    await gives('select count(*) from t', '30');
    await refuses('set role reader; select id from t where id = 5');
    await run('alter policy few on t using ((select random()) < 0.5)');
    await refuses('set role reader; select count(*) from t');
  });

  it("reads 'now' in constants and parameters as the time of the transaction", async () => {
    await run(`create type day as enum ('today'); create type note as (word text, at timestamptz);
      create domain moment as timestamp;
      create table x (id int, a timestamptz[], b tstzrange, c note, d moment, e day, f time, g timestamptz);
      set timezone = 'Asia/Kolkata'; set datestyle = 'iso, dmy'`);
    await run("update t set at = 'now'");
    await gives('select count(distinct at) from t', '1');
    await run('update t set at = $1, word = $2', undefined, ['NOW', 'today']);
    await gives('select count(distinct at), max(word) from t', '1|today');
    await gives("select count(*) from t group by timestamp 'now', 'now'::text::time", '30');
    const row = `'{now}', '[yesterday,now]', '(now,now)', E' n\\157w', 'today', $$now$$, 'tomorrow 10:00'`;
    await run(`begin; insert into x values (1, ${row}), (2, ${row}), (3, ${row})`);
    await gives(
      `select count(*) from x where a = array[now()] and b = tstzrange(current_date - 1, now(), '[]')
        and c = ('now', now())::note and d = localtimestamp and f = localtime and g = current_date + interval '34h'`,
      '3',
    );
    await run('insert into t (id, at) values (31, $1)', undefined, ['now']);
    await run("prepare p as update t set at = $1 where id < 4; execute p('now')");
    await gives('select count(*) from t where at = now()', '4');
    await gives("declare c cursor for select count(*) from t where at = 'now'; fetch c", '4');
    const insert = 'insert into t (id, at) values ($1, $2) returning at = now()';
    expect(await run(insert, undefined, [Buffer.from([0, 0, 0, 32]), 'now'])).toEqual(['t']);
    await run('delete from t where id = 32');
    await gives("select 'now' = now(), 'now'", 't|now');
    await gives(
      "select id, timestamptz 'now' as at into y from t; select count(*) from y where at = now()",
      '31',
    );
    await run('commit');
  });

  it("reads 'now' in the data of COPY once", async () => {
    await run(`create domain moments as timestamptz[]; create type note as (word text, at timestamptz);
      create table x (a moments, b tstzrange, c note) distribute by replication`);
    await copy('copy r from stdin', '0\t0\tnow\tnow\n');
    await copy('copy x (a, b) from stdin (format csv)', '{now},"[now,)"');
    await copy('copy x (c) from stdin', '(now,now)\n');
    expect([await cluster.versionsOf('r'), await cluster.versionsOf('x')]).toEqual([1, 1]);
    await run('begin; truncate t');
    await copy('copy t (id, word, at) from stdin', '1\tnow\tnow\n2\tnow\tnow\n3\tnow\tnow\n');
    await copy("copy t (id, word, at) from stdin (format csv, quote '#')", '4,now,#now#\n');
    await gives("select count(*) from t where at = now() and word = 'now'", '4');
    await run('commit');
  });

  it('gives all nodes the same definitions and the same new values', async () => {
    await run('create domain stamp as timestamptz default now()');
    for (const column of [
      "timestamptz default 'now'",
      'timestamp default utc_now()',
      'stamp',
      'int default pg_backend_pid()',
    ]) {
      await gives(`alter table t add c ${column}; select count(distinct c) from t`, '1');
      await run('alter table t drop c');
    }
    await run(
      'alter table t alter at type timestamp using coalesce(at, utc_now()), alter word type time using word::time',
    );
    await gives('select count(*) from t group by at, word', '30');
    await run('alter table r alter word type timestamptz using word::timestamptz');
    expect(await cluster.versionsOf('r')).toBe(1);
    await run(`create table x (id int, a timestamptz default 'now', b timestamptz default 'now'::text::timestamptz);
      create view v as select id, timestamptz 'now' as at from t`);
    await run('insert into x values (1), (2), (3), (4)');
    await gives('select count(*), a < b from x group by a, b', '4|t');
    await gives('select count(*) from v group by at', '30');
    await run(`create table p (id int, at timestamptz) partition by range (at);
      create table p1 partition of p for values from ('now') to (clock_timestamp() + '1 day')`);
    const bounds = "select pg_get_expr(relpartbound, oid) from pg_class where relname = 'p1'";
    expect(new Set([...(await cluster.onDatanodes(bounds)), ...(await run(bounds))]).size).toBe(1);
  });

  it('stores the right rows for CREATE TABLE AS in a DO block', async () => {
    await run(`do $$ begin create table a as (select n, id from t); create table b as table r;
      create table c as select count(*) from a; end $$`);
    await gives('select (select count(*) from b), * from c', '1000|30');
    await run('do $$ begin if true then create table d as (select n, id from t); end if; end $$');
    await run('do $$ begin alter table t alter id type bigint using id + 1000; end $$');
    for (const id of [1, 2, 3, 4]) {
      for (const table of ['a', 'd'])
        await gives(`select id from ${table} where n = ${id + 100}`, `${id}`);
      await gives(`select n from t where id = ${id + 1000}`, `${id + 100}`);
    }
    for (const code of [
      'create table e as (select count(*) from t)',
      'create table e as table r',
      'create view v as table r; create table e as table v',
      'create materialized view e as table t',
      "alter table t add z timestamptz default 'now'",
    ])
      await refuses(`do $$ begin if true then ${code}; end if; end $$`);
    await gives(
      'do $$ begin if true then create table e as (select * from r where 1 = 0); end if; end $$; table e',
    );
  });

  it('lets no DDL rely on the empty tables of the gtm', async () => {
    await refuses(
      'do $$ begin alter table t add check (id <> 5); exception when check_violation then null; end $$',
    );
    await run(`create function size() returns int8 language sql as 'select count(*) from t';
      create temp table own as select 1 as n`);
    await refuses('alter table own add size int default size()');
    await refuses('alter table own alter n type int8 using size()');
    await refuses("alter table own add rows xml default query_to_xml('table t', true, true, '')");
    await run('create table p (id int) partition by list (id)');
    await refuses('create table p1 partition of p for values in (size())');
  });
});
