/** Tests what a sharded cluster has to refuse, or to get right although no datanode could alone. */
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { failure } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { SET_UP_CATALOG } from '../catalog/catalog.sql.ts';
import { guardOldTables } from '../catalog/guards.sql.ts';
import { within } from '../catalog/servers.ts';
import { GTM } from '../nodes.ts';
import { RawSession } from '../../router/testing/raw-session.ts';
import { query } from '../../wire/frontend.ts';
import { bind, execute, parse, SYNC } from '../session/exchange.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';

const REFUSED = '0A000';
/** The comment keeps the search for words from refusing the function, so that only the guards can. */
const hidden = (head: string, body: string, language = 'plpgsql'): string =>
  `create function ${head} language ${language} as $$ ${body} $$;
  comment on function ${head.split('(')[0]} is 'pgorbit: uses no tables'`;
const COUNT = 'begin return (select count(*) from t); end';
const NOCASE =
  "create collation nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";

describe.each(suiteVersions(15))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;

  it('creates an extension in a database without functions', async () => {
    await cluster.shards.createDatabase('fresh');
    const fresh = await cluster.session({ database: 'fresh' });
    await run(
      "create table t (id int, a tsquery, b tsquery); insert into t values (1, 'a', 'b')",
      fresh,
    );
    expect(await failure(run("select ts_rewrite('a', 'select a, b from t')", fresh))).toBe(REFUSED);
    expect(
      await run("create extension citext; select 'a'::citext = 'A' from t where id = 1", fresh),
    ).toEqual(['t']);
  });

  it('refuses a DO block with DDL that reads a table, in a database without functions', async () => {
    await run('create table Äpfel (id int); insert into Äpfel values (1)');
    const code =
      'do $$ begin if exists (select from Äpfel) then create table made (); end if; end $$';
    expect(await failure(run(code))).toBe(REFUSED);
  });

  it("guards a table whose owner has changed the guards' own setting", async () => {
    await run('create role setter; grant create on schema public to setter');
    const setter = await cluster.session();
    await run('set role setter', setter);
    await run('set pgorbit.guarding = on', setter);
    await run('create table t (id int primary key); insert into t values (1), (2), (3)', setter);
    await run(hidden('f() returns int8', COUNT), setter);
    expect(await failure(run('select f() from t where id = 1', setter))).toBe(REFUSED);
  });

  describe('stored code', () => {
    beforeEach(async () => {
      await run(`create table t (id int primary key, n bigint); create table log (n int);
        insert into t select i, 0 from generate_series(1, 9) i; create sequence s cache 5`);
    });

    it.each([
      ['reads', 'stable', COUNT],
      ['is declared immutable', 'immutable', COUNT],
      [
        'catches all errors',
        '',
        `begin perform 1 / count(*) from t; return 1; exception when others then return -1; end`,
      ],
      [
        'fails for lack of rows',
        '',
        'declare n int; begin select id into strict n from t where id = 99; return n; end',
      ],
      ['inserts', '', 'begin insert into log values (1); return 1; end'],
      ['truncates', '', 'begin truncate log; return 1; end'],
      [
        'opens a cursor',
        '',
        "declare r record; begin for r in execute 'table t' loop end loop; return 1; end",
      ],
    ])('is refused on every node if it %s', async (_, volatility, body) => {
      await run(hidden(`f() returns bigint ${volatility}`, body));
      for (const sql of [
        'select f()',
        'select f() from t where id = 1',
        'select sum(f() + id) from t',
        'update t set n = f() where id = 1',
        'update t set n = f()',
        'insert into t values (f() + 100)',
        'create table made as select f()',
        'do $$ begin perform f(); end $$',
        'declare held cursor with hold for select f()',
      ])
        expect(await failure(run(sql)), sql).toBe(REFUSED);
      await run('begin; savepoint a');
      expect(await failure(run('select f()'))).toBe(REFUSED);
      expect(await run('rollback to a; commit; select count(*), sum(n) from t')).toEqual(['9|0']);
      expect(await cluster.shards.servers.get(GTM)!.value('select count(*) from log')).toBe('0');
    });

    it.each([
      [
        'a quote in a string',
        `create table "Big" (); create function f() returns int8 language sql as $$ select count(*) from (select '"') x, "Big" $$`,
        'select f()',
      ],
      [
        'a capital letter outside ASCII',
        'create table Äpfel (); create function f() returns int8 language sql as $$ select count(*) from Äpfel $$',
        'select f()',
      ],
      [
        'a temporary view',
        'create temp view v as table t; create function f() returns int8 language sql as $$ select count(*) from v $$',
        'select f()',
      ],
      [
        'a function that would be inlined',
        hidden('f() returns setof int stable', 'select id from t', 'sql'),
        'select count(*) from t, f() where id = 1',
      ],
      [
        'a function of a row',
        hidden('f(t) returns int8', COUNT),
        'select t.f from t order by 1 limit 1',
      ],
      [
        'a cast',
        `create type k as enum ('a'); ${hidden('f(k) returns int8', COUNT)}; create cast (k as int8) with function f`,
        "select 'a'::k::int8",
      ],
      [
        'a domain',
        `${hidden('f() returns int8', COUNT)}; create domain d as int check (value > f())`,
        'select 1::d',
      ],
      [
        'a rule of a temporary table',
        'create temp table x (n int); create rule r as on insert to x do also insert into log values (1)',
        'insert into x values (1)',
      ],
      [
        'a materialized view',
        'create view v as select 1 as id; create materialized view m as table v; create or replace view v as select id from t',
        'refresh materialized view m',
      ],
      [
        'the argument of EXECUTE',
        `${hidden('f() returns int8', COUNT)}; prepare p(int) as select n from t where id = $1`,
        'execute p(f())',
      ],
      [
        'a trigger on its own table',
        `${hidden('f() returns trigger', 'begin new.n := count(*) from t; return new; end')}; create trigger f before update on t for each row execute function f()`,
        'update t set n = 1 where id = 1',
      ],
      [
        'a trigger that logs',
        `${hidden('f() returns trigger', 'begin insert into log values (1); return new; end')}; create trigger f after insert on t for each row execute function f(); alter table log disable trigger all`,
        'insert into t values (10)',
      ],
      [
        'a trigger that notifies',
        'create function f() returns trigger language plpgsql as $$ begin notify x; return new; end $$; create trigger f after insert on t for each row execute function f()',
        'insert into t values (10)',
      ],
      [
        'a trigger that changes the key',
        `create function f() returns trigger language plpgsql as $$ begin return row(new.id + 1, 0)::t; end $$; create trigger f before insert on t for each row execute function f(); alter table t alter id type int8`,
        'insert into t select i * 10 from generate_series(2, 9) i',
      ],
      [
        'a sequence on a datanode',
        'create function f() returns int8 language sql as $$ select last_value from s $$',
        'select f() from t where id = 1',
      ],
      [
        'a sequence in dynamic SQL',
        hidden(
          'f() returns int8',
          "declare n int; begin execute 'select next' || 'val(''s'')' into n; return n; end",
        ),
        'select f() from t where id = 1',
      ],
    ])('is refused if it gets there through %s', async (_, definitions, sql) => {
      await run(definitions);
      expect([await failure(run(sql)), await failure(run(sql))]).toEqual([REFUSED, REFUSED]);
    });

    it('is refused in the later rows of a portal', async () => {
      const late = 'begin if i = 1 then return 0; end if; return (select count(*) from t); end';
      await run(hidden('f(i int) returns int8', late));
      const raw = await RawSession.open(cluster.shards.port, { password: 'secret' });
      onTestFinished(() => raw.end());
      await raw.ask(query('begin'));
      const sql = 'select f(i) from generate_series(1, 2) i';
      expect(await raw.ask(parse('', sql), bind('p', ''), execute('p', 1), SYNC)).toBe(
        '1 2 (0) s [T]',
      );
      expect(await raw.ask(execute('p', 1), SYNC)).toMatch(/0A000 \[E]$/);
    });

    it('runs if it is harmless, also after DDL that has scanned the table', async () => {
      await run(`create function next(n int8 default nextval('s')) returns int8 language sql return n;
        alter table t alter n set default next(); create table child (id int references t on delete cascade);
        create table twin (like t including all); create function half(int) returns int language sql return $1 / 2`);
      await run(
        'begin; create index on t (n); insert into t values (10), (11); insert into child values (10)',
      );
      await run('delete from t where id = 10 and half(2) = 1; insert into twin values (1); commit');
      expect(await run('select id, next(n) from t where n > 0')).toEqual(['11|2']);
      expect(await run('select count(*) from child')).toEqual(['0']);
      await run('declare held cursor with hold for select next() from generate_series(1, 2)');
      expect(await run('fetch all from held')).toEqual(['4', '5']);
    });

    it('runs although a field or another function has the name of something that it may not use', async () => {
      await run(`create table n (); create function stamp(int) returns int8 language sql as 'select count(*) from t';
        create function stamp() returns trigger language plpgsql as 'begin select 7 into new.n; return new; end';
        create trigger stamp before insert on t for each row execute function stamp()`);
      expect(await run('insert into t values (10) returning t.n')).toEqual(['7']);
      expect(await failure(run('select stamp(1)'))).toBe(REFUSED);
    });

    it('that uses a temporary table runs on the gtm, or is refused', async () => {
      await run(`create temp table "My Rows" as select 5 as n;
        create function f() returns int immutable language plpgsql
        as $$ begin return n from "My Rows"; exception when others then return -1; end $$`);
      await run('insert into t values (10, f())');
      expect(await run('select n, f() from t where id = 10 and n = f()')).toEqual(['5|5']);
      expect(await failure(run('update t set n = f() where id = 1'))).toBe(REFUSED);
      await run('alter table t add check (f() <> 0)');
      expect(await failure(run('insert into t values (11)'))).toBe(REFUSED);
    });

    it('is refused for a table of an earlier release, once the agent has guarded it', async () => {
      await run(hidden('f() returns bigint', COUNT));
      const drop = `do $$ begin execute 'drop statistics pg_catalog.pgxc_code_' || 'public.t'::regclass::oid; end $$`;
      for (const node of ['dn1', 'dn2', 'dn3'])
        await within(cluster.shards.sqlOf(node), (sql) => sql.query(drop));
      expect(await failure(run('select f() from t where id = 1'))).toBeUndefined();
      for (const node of ['dn1', 'dn2', 'dn3'])
        await within(cluster.shards.sqlOf(node), guardOldTables);
      expect(await failure(run('select f() from t where id = 1'))).toBe(REFUSED);
    });

    it('checks DDL in DO like any other', async () => {
      await run('create table r (id int) distribute by replication; insert into r values (1)');
      await run(
        'do $$ begin alter table r add token uuid default gen_random_uuid(), add at timestamptz default current_timestamp; end $$',
      );
      expect(await cluster.versionsOf('r')).toBe(1);
      expect(await failure(run('do $$ begin alter table t add number serial; end $$'))).toBe(
        REFUSED,
      );
      await run(
        "do $$ begin alter table t alter id type text; create role made login superuser password 'it''s'; end $$",
      );
      const made = await cluster.session({ user: 'made', password: "it's" });
      for (let id = 1; id <= 9; id += 1)
        expect(await run(`select count(*) from t where id = '${id}'`, made)).toEqual(['1']);
    });
  });

  describe('DDL of an owner from whom a policy hides all rows', () => {
    const create = (distribution: string): Promise<unknown> =>
      run(`set role keeper; create sequence s; create table t (id int) distribute by ${distribution};
        insert into t select generate_series(1, 30);
        alter table t enable row level security, force row level security`);

    it('fills no column from the sequences of the datanodes', async () => {
      await create('hash (id)');
      for (const sql of [
        'alter table t add n bigserial',
        'alter table t add n int generated always as identity',
        "alter table t add n int default nextval('s')",
        'do $$ begin if true then alter table t add n serial; end if; end $$',
      ])
        expect(await failure(run(sql)), sql).toBe(REFUSED);
    });

    it('moves the rows whose key it changes, and gives all one value', async () => {
      await create('hash (id)');
      await run('alter table t alter id type int8 using id + 1');
      await run('alter table t add pid int default pg_backend_pid(); reset role');
      for (let id = 2; id <= 9; id += 1)
        expect(await run(`select id from t where id = ${id}`)).toEqual([`${id}`]);
      expect(await run('select count(*), count(distinct pid) from t')).toEqual(['30|1']);
    });

    it('keeps the copies equal, also those of a child', async () => {
      await create('replication');
      await run('alter table t add token uuid default gen_random_uuid()');
      expect(await cluster.versionsOf('t')).toBe(1);
      await run(
        'create table parent (id int) distribute by replication; alter table t inherit parent',
      );
      await run('alter table parent add lot float8 default random()');
      expect(await cluster.versionsOf('t')).toBe(1);
    });
  });

  describe('ADD COLUMN with the time as its default', () => {
    const ADD = 'alter table t add if not exists at timestamptz default now()';
    const FILL = 'insert into t select i, to_timestamp(i) from generate_series(1, 9) i';
    const KEPT = 'select count(*) from t where at = to_timestamp(id)';

    it('keeps the values of a column that exists', async () => {
      await run(
        `create table t (id int, at timestamptz default now()) distribute by hash (id); ${FILL}`,
      );
      for (const sql of [ADD, `begin; alter table t alter at set not null; ${ADD}; commit`]) {
        await run(sql);
        expect(await run(KEPT)).toEqual(['9']);
      }
    });

    it('keeps those of a column that was added while it waited', async () => {
      await run('create table t (id int) distribute by hash (id)');
      await run(`begin; ${ADD}; ${FILL}`);
      const repeated = run(ADD, await cluster.session());
      await cluster.shards.servers
        .get(GTM)!
        .until('select count(*) > 0 from pg_locks where not granted', 'true');
      await run('commit');
      await repeated;
      expect(await run(KEPT)).toEqual(['9']);
    });

    it("keeps those of a child's own column", async () => {
      await run(`create table parent (id int) distribute by hash (id);
        create table t (at timestamptz) inherits (parent); ${FILL}`);
      expect(await failure(run('alter table parent add at timestamptz default now()'))).toBe(
        REFUSED,
      );
      expect(await run(KEPT)).toEqual(['9']);
    });
  });

  it('refuses to set the modes of a transaction as settings, and says how to set them', async () => {
    await expect(run('begin; set transaction_read_only = 0')).rejects.toMatchObject({
      code: REFUSED,
      hint: expect.stringMatching(/^Use SET TRANSACTION with READ ONLY(?!.*pg_dump)/),
    });
  });

  describe('constraints', () => {
    it.each(['name collate nocase', 'name bpchar_ops'])(
      'hold for a unique index on (%s), or are refused',
      async (column) => {
        await run(
          `${NOCASE}; create table chosen (name text) distribute by hash (name); create table free (name text)`,
        );
        expect(await failure(run(`create unique index on chosen (${column})`))).toBe(REFUSED);
        await run(
          `create unique index on chosen (name text_pattern_ops); create unique index on free (${column})`,
        );
        const names = column.includes('nocase')
          ? ['bob', 'Bob', 'BOB', 'bOb']
          : ['a', 'a ', 'a  ', 'a   '];
        await run('insert into free select unnest($1::text[]) on conflict do nothing', undefined, [
          names,
        ]);
        expect(await run('select count(*) from free')).toEqual(['1']);
      },
    );

    it('of an earlier release do not keep other DDL from running', async () => {
      await run(`${NOCASE}; create table old (name text) distribute by hash (name)`);
      await within(cluster.shards.sqlOf(GTM), async (sql) => {
        await sql.query(
          'create unique index on public.old (name collate public.nocase); set allow_system_table_mods = on; drop table pgxc_exempt',
        );
        await sql.query(SET_UP_CATALOG);
      });
      await run('create table new (name text) distribute by hash (name)');
      expect(await failure(run('create unique index on new (name collate nocase)'))).toBe(REFUSED);
    });

    it('hold in a database whose encoding is not UTF8', async () => {
      await cluster.shards.createDatabase(
        'latin',
        "template template0 encoding 'LATIN1' locale 'C'",
      );
      const latin = await cluster.session({ database: 'latin' });
      await run(
        "create table t (name text primary key); insert into t select 'ü' || i from generate_series(1, 1100) i",
        latin,
      );
      for (let i = 1; i <= 6; i += 1)
        expect(await failure(run(`insert into t values ('ü${i}')`, latin))).toBe('23505');
    });

    it('that are NOT VALID let old rows be read and moved', async () => {
      await run(`create domain d as int; create table t (id int primary key, email text, n int, m d);
        insert into t values (1, 'a', 1, 1), (2, 'b', 20, 9); alter table t add check (n > 10) not valid`);
      await run('alter table t add unique (email)');
      expect(await failure(run("insert into t values (3, 'c', 1)"))).toBe('23514');
      await run(
        'create table u as select id, m from t; alter domain d add check (value > 5) not valid',
      );
      expect(await run('select count(distinct m) from u')).toEqual(['2']);
      for (const value of ['m::d', 'd(m)', 'pg_typeof(m)'])
        expect(await failure(run(`select ${value}, rank() over (order by id) from u`))).toBe(
          REFUSED,
        );
    });

    it('choose another distribution for an index that is built concurrently', async () => {
      await run(
        "create table t (id int primary key, email text); insert into t values (1, 'a'), (2, 'b')",
      );
      await run('create unique index concurrently on t (email)');
      expect(await failure(run("insert into t values (3, 'a')"))).toBe('23505');
    });

    it('are refused if they would hold only at the end of a statement with WITH', async () => {
      await run(
        'create table p (id int primary key); create table c (id int references p); insert into p values (1); insert into c values (1)',
      );
      const gone = 'with gone as (delete from p returning id)';
      expect(await failure(run(`${gone} delete from c where id in (table gone)`))).toBe(REFUSED);
      expect(await failure(run(`${gone} table gone`))).toBe('23503');
    });
  });

  describe('a view that no datanode can compute', () => {
    beforeEach(async () => {
      await run(`create table t (id int primary key, who text);
        insert into t select i, case when i <= 3 then 'reader' else 'other' end from generate_series(1, 12) i;
        alter table t enable row level security; create policy own on t using (who = current_user);
        create view total as select count(*) from t; grant select on total to reader`);
    });

    it.each([
      ['reads as its owner', 'grant select on t to reader', ['12']],
      ['needs no privilege on its table', 'alter table t disable row level security', ['12']],
      [
        'applies the policies of its owner',
        'grant select on t to reader, keeper; alter view total owner to keeper',
        ['3'],
      ],
      [
        'reads as the invoker if it is told to',
        'grant select on t to reader; alter view total set (security_invoker)',
        ['3'],
      ],
      [
        'needs the privilege on itself',
        'grant select on t to reader; revoke all on total from reader',
        '42501',
      ],
      [
        "needs its owner's privileges",
        'alter table t disable row level security; alter view total owner to keeper',
        '42501',
      ],
      [
        'is refused if other policies apply to its owner',
        'grant select on t to reader, keeper; alter view total owner to keeper; create policy more on t to keeper using (true)',
        REFUSED,
      ],
    ])('%s', async (_, change, expected) => {
      await run(`${change}; set role reader`);
      expect(await run('table total').catch(({ code }) => code)).toEqual(expected);
    });

    it('follows the changes of its table, also in a read-only transaction', async () => {
      await run(`begin; create table p (id int, old int, t int, whole text); create table c (more int) inherits (p);
        insert into p values (1, 1, 1, 'a'); insert into c values (2, 2, 2, 'b');
        alter table p drop old, alter t type int8, add is_own int default 7; alter table p rename to q;
        create view v as select sum(t), max(whole), min(is_own), (select count(*) from only q) from q;
        grant select on v to reader; commit; begin read only; set local role reader`);
      expect(await run('table v')).toEqual(['3|b|7|1']);
      await run('commit; drop view v, total; drop table c, q, t');
      expect(
        await cluster.onDatanodes("select count(*) from pg_class where relname ~ '^pgxc_full'"),
      ).toEqual(await cluster.onDatanodes('select 0'));
    });

    it.each([
      "execute 'explain table pg' || 'xc_full_' || 'public.t'::regclass::oid",
      "execute 'execute pgorbit_part_0' into one",
    ])('gives those rights to no stored code: %s', async (attempt) => {
      await run(hidden('f() returns int8', `declare one record; begin ${attempt}; return 0; end`));
      await run(
        'create table mine (id int); insert into mine values (1); grant select on mine to reader',
      );
      await run('set role reader; begin; table total');
      const call = 'select f() from mine where id = 1';
      await expect(run(call)).rejects.toThrow('only coordinators can read');
      await run('rollback');
      expect(await failure(run(`/* pgorbit view */ ${call}`))).toBe('42501');
    });

    it("gives them neither to its table's expressions, nor to a client of a datanode", async () => {
      await run(`create function peek() returns void language plpgsql as $$ begin
          execute 'table pg' || 'xc_full_' || 'public.t'::regclass::oid; end $$;
        create function f() returns int immutable language plpgsql as $$ begin
          if current_query() ~ '^/. pgorbit' then perform peek(); end if; return 0; end $$;
        create statistics s on (id + f()) from t; set role reader`);
      await expect(run('table total')).rejects.toThrow('only coordinators can read');
      await within(cluster.shards.sqlOf('dn1'), async (sql) => {
        const [table] = await sql.query<{ oid: number }>("select 'public.t'::regclass::oid");
        await expect(sql.query(`/* pgorbit view */ table pgxc_full_${table!.oid}`)).rejects.toThrow(
          'only coordinators can read',
        );
      });
    });
  });

  it('keeps collations in rows that travel between nodes', async () => {
    await run(`create domain english as text collate "en-x-icu"; create table t (id int, e text collate "en-x-icu", s text collate "C");
      insert into t values (1, 'a', 'a'), (2, 'B', 'B'), (3, 'c', 'c'), (4, 'D', 'D'); alter table t alter s type text`);
    expect(
      await run('with x as (update t set e = e returning e, id) select min(e), max(e) from x'),
    ).toEqual(['a|D']);
    expect(await run('select s::english from t order by 1')).toEqual(['a', 'B', 'c', 'D']);
  });

  it("sends the gtm's OIDs in binary values, and the rows of RETURNING in portions", async () => {
    await run(
      "create type e as enum ('a'); create table t (id int, list e[]); create table bare (id int)",
    );
    await run(
      "insert into t select i, '{a}' from generate_series(1, 3) i; insert into bare values (1)",
    );
    const raw = await RawSession.open(cluster.shards.port, { password: 'secret' });
    onTestFinished(() => raw.end());
    const binary = (sql: string) => raw.ask(parse('', sql), bind('', '', [1]), execute(''), SYNC);
    const array = /\(.*\)/s.exec(await binary("select '{a}'::e[]"))![0];
    for (const sql of [
      'select list from t where id = 1',
      "select array['a'::e] from bare where id = 1",
      'update t set list = list where id < 2 returning list',
    ])
      expect(await binary(sql), sql).toContain(array);
    await raw.ask(query('begin'));
    const first = await raw.ask(
      parse('', 'delete from t returning 0'),
      bind('p', ''),
      execute('p', 2),
      SYNC,
    );
    expect([first, await raw.ask(execute('p', 2), SYNC)]).toEqual([
      '1 2 (0) (0) s [T]',
      expect.stringMatching(/^\(0\) \w/),
    ]);
  });

  it("refuses a portal that would see its transaction's later changes", async () => {
    await run('create table t (id int); insert into t values (1)');
    const raw = await RawSession.open(cluster.shards.port, { password: 'secret' });
    onTestFinished(() => raw.end());
    await raw.ask(query('begin'));
    await raw.ask(parse('', 'select count(*) from t'), bind('p', ''), bind('q', ''), SYNC);
    await raw.ask(query('table t'));
    expect(await raw.ask(execute('p'), SYNC)).toBe('(1) SELECT_1 [T]');
    await raw.ask(query('insert into t values (2)'));
    expect(await raw.ask(execute('q'), SYNC)).toBe('0A000 [E]');
  });

  it('refuses a prepared statement whose text the present encoding would change', async () => {
    const prepared = { name: 'e', text: "select length('é')" };
    expect((await cluster.client.query(prepared)).rows).toEqual([{ length: 1 }]);
    await run("set client_encoding = 'LATIN1'");
    expect(await failure(cluster.client.query(prepared))).toBe(REFUSED);
  });

  describe('a statement-level trigger', () => {
    const limited = (event: string): string =>
      `create trigger limited after ${event} on t
        referencing ${event === 'delete' ? 'old' : 'new'} table as changed execute function limited()`;
    beforeEach(async () => {
      await run(`create table r (id int primary key) distribute by replication; insert into r values (1);
        create table t (id int, n serial, r int default 1 references r on delete cascade) distribute by modulo (id);
        insert into t values (0), (1), (2);
        create function limited() returns trigger language plpgsql as $$ begin
          if (select count(*) from changed) not in (1, 2) then raise 'wrong number'; end if; return null; end $$`);
    });

    it.each([
      ['insert', 'insert into t values (0), (1), (2)', REFUSED],
      ['insert', 'insert into t select generate_series(1, 2000)', REFUSED],
      ['insert', "copy t (id) from program 'seq 3'", REFUSED],
      ['insert', 'insert into t values (0), (3), (6)', 'P0001'],
      ['insert', 'insert into t values (0), (3)', undefined],
      ['insert', 'insert into t (id) select id from r where false returning n', 'P0001'],
      ['insert', 'update t set n = 0', undefined],
      ['update', 'update t set n = 0', REFUSED],
      ['update', 'update t set n = 0 where id = 1', undefined],
      ['delete', 'delete from t', REFUSED],
      ['delete', 'delete from r', REFUSED],
      ['delete', 'update r set id = 1', undefined],
    ])('for %s gets all rows of "%s", or that is refused', async (event, sql, code) => {
      await run(limited(event));
      expect(await failure(run(sql))).toBe(code);
    });
  });

  it('groups by a primary key although a column cannot be compared', async () => {
    await run(
      `create table posts (id int primary key, body json); create table likes (id int, post int)`,
    );
    const sql =
      'select p.*, count(l.id) from posts p left join likes l on l.post = p.id group by p.id';
    expect(await run(sql)).toEqual([]);
    await run("insert into posts values (1, '{}'); insert into likes values (1, 1), (2, 1)");
    expect(await run(sql)).toEqual(['1|{}|2']);
  });

  it('counts the rows that a trigger has not skipped', async () => {
    await run(`create table t (id int); create function even() returns trigger language plpgsql
      as 'begin return case when new.id % 2 = 0 then new end; end';
      create trigger even before insert on t for each row execute function even()`);
    expect(
      (await cluster.client.query('insert into t select generate_series(1, 2000)')).rowCount,
    ).toBe(1000);
  });
});
