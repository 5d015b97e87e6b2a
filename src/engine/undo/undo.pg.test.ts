import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { Undone } from '../../model/mistake.ts';
import { inSession, SqlSession } from '../sql.ts';
import { fullBuild, needingBuilds } from '../testing/full-builds.ts';
import { inspect } from './inspect.ts';
import { inDatabase } from './session.ts';
import { Scenes } from './testing/scenes.ts';
import { shop } from './testing/shop.ts';
import { dropUnfinished } from './unfinished.ts';

const ORDERS = '"店 s"."Or""ders"';
const namesOf = (list: { name: string }[]): string[] => list.map(({ name }) => name).sort();

function droppedTables(scenes: Scenes, major: number): void {
  const whole = scenes.add('whole', shop(major));
  test('a schema returns as pg_dump has seen it, with what CASCADE took', async () => {
    const before = await whole.dump();
    const mistake = await whole.mistake('drop schema "店 s" cascade', ['drop-schema', '"店 s"']);
    expect((await inspect(scenes.servers.primary, [mistake], false)).steps).toContainEqual(
      expect.stringMatching(/^The tables .*"Or""ders".* return /),
    );
    const { missing, restored } = await whole.undo(mistake);
    expect(missing).toEqual([]);
    expect(await whole.dump()).toBe(before);
    expect(restored).toContainEqual({ kind: 'table', name: '"店 s".events', rows: 20_000 });
    expect(await whole.rows('kept.counted')).toEqual(['(180000)']);
    expect(await whole.run("select count(*) from pg_stats where tablename = 'high'")).toEqual([
      '4',
    ]);
  });

  const single = scenes.add('single', shop(major));
  test('tables return one by one, and find what an earlier undo has made', async () => {
    const before = await single.dump();
    const child = await single.mistake('drop table "店 s".child', ['drop-table', '"店 s".child']);
    const low = await single.mistake(
      'drop table "店 s".low, "店 s".high cascade',
      ['drop-table', '"店 s".low'],
      ['drop-table', '"店 s".high'],
    );
    expect((await single.undo(low)).missing).toEqual([]);
    const orders = await single.mistake(`drop table ${ORDERS} cascade`, ['drop-table', ORDERS]);
    await single.run('drop type "店 s".mood, "店 s".span; drop extension citext');
    for (const mistake of [orders, child]) expect((await single.undo(mistake)).missing).toEqual([]);
    expect(await single.dump()).toBe(before);
  });

  const renamed = scenes.add(
    'renamed',
    `create role early; create schema a; create type a.e as enum ('x', 'y');
    create table a.p (id int primary key); insert into a.p values (1);
    create table a.t (id serial primary key references a.p, e a.e default 'x'); insert into a.t default values; alter table a.t owner to early`,
  );
  test('what was renamed since is followed', async () => {
    const mistake = await renamed.mistake('drop table a.t', ['drop-table', 'a.t']);
    await renamed.run(`alter role early rename to late; alter type a.e rename value 'x' to 'z'; alter type a.e rename to f;
      create schema c; alter table a.p rename id to key; alter table a.p set schema c; alter schema a rename to b;
      create table b.p (id int constraint t_pkey primary key)`);
    await scenes.run('alter database renamed rename to moved');
    renamed.name = 'moved';
    expect(await renamed.undo(mistake)).toMatchObject({
      database: 'moved',
      missing: [{ name: 'the name b.t_pkey' }],
    });
    expect(await renamed.rows('b.t')).toEqual(['(1,z)']);
    expect(await renamed.dump()).toMatch(
      /DEFAULT 'z'::b.f.*b.t OWNER TO late.*t_pkey_\d+ PRIMARY KEY.*REFERENCES c.p\(key\);/s,
    );
  });

  const audited = scenes.add(
    'audited',
    `create role seller; create table customers (id int primary key); insert into customers values (1);
    create table audit (customer int references customers); insert into audit values (1);
    create table log (customer int references customers); alter table customers owner to seller;
    create function zero() returns int immutable return 0; alter function zero owner to seller;
    create index on customers (id) where id > zero()`,
  );
  test("a superuser's foreign key is not validated if that would run an ordinary role's code", async () => {
    const mistake = await audited.mistake(
      'drop table customers, log cascade',
      ['drop-table', 'customers'],
      ['drop-table', 'log'],
    );
    const { missing } = await audited.undo(mistake);
    expect(missing.map(({ reason }) => reason).sort()).toEqual(
      ['audit', 'log'].map(
        (table) =>
          `it could run function public.zero() as a superuser. If you trust its owner, run: alter table public.${table} validate constraint ${table}_customer_fkey`,
      ),
    );
    expect(await audited.run("select convalidated from pg_constraint where contype = 'f'")).toEqual(
      ['f', 'f'],
    );
  });

  const parted = (name: string): string =>
    `create table ${name} (n int primary key) partition by list (n); create table part partition of ${name} default`;
  const taken = scenes.add('taken', `${parted('t')}; insert into t values (1)`);
  test('a partition whose name another one has taken returns under a new name', async () => {
    const mistake = await taken.mistake('drop table t', ['drop-table', 't']);
    await taken.run(parted('u'));
    expect(namesOf((await taken.undo(mistake)).missing)).toEqual([
      'the name public.part',
      'the name public.part_pkey',
    ]);
    expect(await taken.run('table t; select count(*) from u')).toEqual(['1', '0']);
  });

  const unfit = scenes.add(
    'unfit',
    `create role leaver; create schema s; create table p (id int primary key, v int); insert into p values (1);
    create table s.t (id int references p); insert into s.t values (1); grant select on s.t to leaver, reader;
    create view v as select v from p, s.t; create unlogged table s.u as select 1 as n;
    create sequence s.q; alter table p alter id set default nextval('s.q'); create aggregate s.total(int) (sfunc = int4pl, stype = int)`,
  );
  test('what no longer fits is named', async () => {
    const mistake = await unfit.mistake('drop schema s cascade', ['drop-schema', 's']);
    await unfit.run('delete from p; alter table p drop v; drop role leaver');
    const { missing, commands } = await unfit.undo(mistake);
    expect(commands).toContainEqual(
      expect.stringMatching(/^\(unset PGSERVICE PGHOSTADDR; .* --format env.* pg_dump --schema s /),
    );
    expect(namesOf(missing)).toEqual([
      'aggregate s.total(integer)',
      'default value for public.p.id',
      'the privileges leaver=r/postgres of table s.t',
      'the rows of table s.u',
      'the validation of constraint t_id_fkey on s.t',
      'view public.v',
    ]);
    expect(
      await unfit.run(
        "table s.t; table s.u; select has_table_privilege('reader', 's.t', 'select')",
      ),
    ).toEqual(['1', 't']);
  });

  const extended = scenes.add(
    'extended',
    `create schema s; create extension btree_gist schema s; create extension pg_trgm schema s;
    create table s.stays (room int, during daterange, exclude using gist (room with =, during with &&))`,
  );
  test('the parts of an extension that returns are not named as lost', async () => {
    const mistake = await extended.mistake('drop schema s cascade', ['drop-schema', 's']);
    expect((await extended.undo(mistake)).missing).toEqual([]);
  });

  const searched = scenes.add(
    'searched',
    `create schema s; create text search configuration s.words (copy = english);
    create table s.pages (body text, found tsvector generated always as (to_tsvector('s.words', body)) stored)`,
  );
  test('an object of another kind that is in the way is named, with the commands for pg_dump', async () => {
    const mistake = await searched.mistake('drop schema s cascade', ['drop-schema', 's']);
    await expect(searched.undo(mistake)).rejects.toMatchObject({
      message: expect.stringContaining('it needs text search configuration s.words'),
      hint: expect.stringMatching(
        /branch create rescue --before 1-3000A28.*\n.* pg_dump --schema s /,
      ),
    });
  });

  const refused = scenes.add(
    'refused',
    `create role owner; create table a (); create table b (); alter table b owner to owner;
    create table allowed (n int); create table c (); create policy p on c as restrictive using (exists (select n from allowed));
    create domain d as int; create table e as select generate_series(1, 300000)::d`,
  );
  test.each([
    ['b', 'drop role owner', 'role "owner" does not exist, so create it again first'],
    ['c', 'alter table allowed drop n', 'policy p on public.c'],
    ['e', 'alter domain d add check (value > 1)', 'violates check constraint'],
  ])('nothing changes if table %s cannot return after %s', async (table, change, reason) => {
    const mistake = await refused.mistake(
      `drop table ${table}; ${change}`,
      ['drop-table', table],
      ['truncate', 'a'],
    );
    const before = await refused.dump();
    await expect(refused.undo(mistake)).rejects.toMatchObject({
      message: expect.stringContaining(reason),
      hint: expect.stringContaining('pgorbit branch create NAME --before 1-3000A28'),
    });
    expect(await refused.dump()).toBe(before);
  });
}

function surroundings(scenes: Scenes): void {
  const owned = scenes.add(
    'owned',
    `grant create on schema public to app; set role app;
    create function confined() returns void language plpgsql as $$ begin
      if current_setting('test.setup', true) = 'on' then return; end if;
      if current_user <> 'app' then raise 'runs as %', current_user; end if;
      begin reset role; raise 'can change its role'; exception when insufficient_privilege then end;
      begin create temp table left_behind (); raise 'is not restricted'; exception when insufficient_privilege then end;
      set search_path = public, pg_catalog;
    end $$;
    create function f(n int) returns int immutable language plpgsql as $$ begin perform public.confined(); return n; end $$;
    set test.setup = on; create domain d as int check (f(value) > 0); create table p (n int primary key); insert into p values (1);
    create table t (n int check (f(n) > f(0)) references p, d d[] default '{1}', g int generated always as (f(n) + f(1)) stored) partition by list ((n + f(1)));
    create table t1 partition of t default; create index on t ((n + f(2))) where n > f(0); insert into t values (1);
    create statistics s on (f(n)) from t; create policy p on t using (d = '{1}');
    create materialized view m as select f(n), '{1}'::d[] from t`,
  );
  test("an owner's code runs only with the owner's rights, on both servers", async () => {
    const mistake = await owned.mistake('set test.setup = on; drop table t cascade', [
      'drop-table',
      't',
    ]);
    expect((await owned.undo(mistake)).missing).toEqual([]);
    expect((await owned.undo(mistake)).beside).toMatchObject([{ rows: 1 }]);
    expect(await owned.rows('t_before_1_3000a28')).toEqual(['(1,{1},2)']);
  });

  const mixed = scenes.add(
    'mixed',
    `grant create on schema public to app; set test.setup = on; set role app;
    create function f(n int) returns int immutable language plpgsql as $$ begin
      if current_user <> 'app' and current_setting('test.setup', true) is null then raise 'runs as %', current_user; end if;
      return n;
    end $$;
    create table t (n int check (f(n) > 0)) partition by list (n); create index on t (f(n)); create view v as select f(n) from t;
    reset role; create table t1 partition of t default; insert into t values (1);
    create materialized view m as table v; create table own (n int check (f(n) > 0)); insert into own values (1)`,
  );
  test("a superuser's relations do not run an ordinary role's code", async () => {
    const mistake = await mixed.mistake('drop table t cascade', ['drop-table', 't']);
    const reason = expect.stringContaining('could run code of role app');
    expect((await mixed.undo(mistake)).missing).toEqual([
      { name: 'the owner postgres of table public.t1', reason },
      { name: 'the rows of materialized view public.m', reason },
    ]);
    expect(await mixed.rows('t')).toEqual(['(1)']);
    const other = await mixed.mistake('drop table own', ['drop-table', 'own']);
    await expect(mixed.undo(other)).rejects.toThrow('could run code of role app');
  });

  for (const encoding of ['LATIN1', 'SQL_ASCII']) {
    const odd = scenes.add(
      encoding,
      `create table "é" as select E'\\351' as t, date '2020-03-04', 0.1::float8 / 3 as f, xml 'a<b/>';
      comment on table "é" is E'\\351';
      ${[
        'statement_timeout = 1',
        'default_transaction_read_only = on',
        "datestyle = 'SQL, DMY'",
        'extra_float_digits = -9',
        'xmloption = document',
        'role = app',
      ]
        .map((setting) => `alter database "${encoding}" set ${setting}`)
        .join(';')}`,
      `encoding '${encoding}'`,
    );
    test(`${encoding} and the settings of a database do not matter`, async () => {
      const look = `select md5(e::text || obj_description(tableoid, 'pg_class')) from "é" e`;
      const before = await odd.run(look);
      const mistake = await odd.mistake('drop table "é"', ['drop-table', '"é"']);
      expect((await odd.undo(mistake)).restored).toEqual([
        { kind: 'table', name: 'public."é"', rows: 1 },
      ]);
      expect(await odd.run(look)).toEqual(before);
    });
  }

  const busy = scenes.add(
    'busy',
    `create table p (id int primary key); create table t (id int references p); create view v as select from p, t`,
  );
  test('an abort ends the statement, and a wait for a lock lets writers pass', async () => {
    const mistake = await busy.mistake('drop table t cascade', ['drop-table', 't']);
    const waiting = (): Promise<string[]> =>
      busy.run('select count(*) from pg_locks where not granted');
    await inDatabase(scenes.servers.primary, 'busy', undefined, async (client) => {
      await client.run('begin; lock public.p');
      const abort = new AbortController();
      const aborted = busy.undo(mistake, { signal: abort.signal }).catch((error: unknown) => error);
      await expect.poll(waiting).toEqual(['1']);
      abort.abort();
      expect(await aborted).toBe(abort.signal.reason);
      await expect.poll(waiting).toEqual(['0']);

      await client.run('rollback; begin; insert into public.p values (1)');
      const details: string[] = [];
      const undone = busy.undo(mistake, { onDetail: (text) => details.push(text) });
      await expect.poll(() => details.join()).toContain('waiting');
      await busy.run('insert into p values (2)');
      await client.run('commit');
      expect(await undone).toMatchObject({
        restored: [{ name: 'public.t' }, { name: 'public.v' }],
        missing: [],
      });
    });
  });

  const unconfirmed = scenes.add(
    'unconfirmed',
    'create table cancel (); create table terminate ()',
  );
  const requireReplica = async (name: string): Promise<void> => {
    await scenes.run(`alter system set synchronous_standby_names = '${name}'`);
    await scenes.run('select pg_reload_conf()');
    await expect.poll(() => scenes.run('show synchronous_standby_names')).toEqual([name]);
    // The checkpointer tells the other processes whether they must wait.
    await scenes.run('checkpoint');
  };
  test.each(['cancel', 'terminate'])(
    'a commit that no replica has is no success: %s',
    async (how) => {
      const mistake = await unconfirmed.mistake(`drop table ${how}`, ['drop-table', how]);
      onTestFinished(() => requireReplica(''));
      await requireReplica('absent');
      const undone = unconfirmed.undo(mistake).catch((error: unknown) => error);
      const interrupt = `select pg_${how}_backend(pid) from pg_stat_activity where wait_event = 'SyncRep' and state = 'active' and query = 'commit'`;
      await expect.poll(() => scenes.run(interrupt)).toEqual(['t']);
      await expect.poll(() => unconfirmed.run(`select to_regclass('${how}')`)).toEqual([how]);
      // A backend that ends drops its temporary tables, and waits again.
      await requireReplica('');
      expect(await undone).toMatchObject({ code: 'outcome-unknown' });
    },
  );

  const prepared = scenes.add(
    'prepared',
    "begin; create table t as select 1; commit; begin; drop table t; prepare transaction 'drop'",
  );
  test('a prepared transaction of the copy is rolled back', async () => {
    const mistake = await prepared.mistake('', ['drop-table', 't']);
    await prepared.run("commit prepared 'drop'");
    await prepared.undo(mistake);
    expect(await prepared.rows('t')).toEqual(['(1)']);
  });

  const published = scenes.add(
    'published',
    'create table a as select 1; create table b as select 2; create publication p for all tables',
  );
  test('subscribers get none of the rows', async () => {
    const mistake = await published.mistake(
      'drop table a; truncate b',
      ['drop-table', 'a'],
      ['truncate', 'b'],
    );
    // A new slot waits for prepared transactions.
    await prepared.run("rollback prepared 'drop'").catch(() => undefined);
    await published.run("select pg_create_logical_replication_slot('s', 'pgoutput')");
    await published.undo(mistake);
    await published.run('insert into a values (3)');
    expect(
      await published.run(`select count(*) from pg_class where relpersistence = 'u';
      select count(*) from pg_logical_slot_get_binary_changes('s', null, null, 'proto_version', '1', 'publication_names', 'p') where get_byte(data, 0) = ascii('I')`),
    ).toEqual(['0', '1']);
  });
}

function livingTables(scenes: Scenes): void {
  const LONG = '表'.repeat(20);
  const live = scenes.add(
    'live',
    `create table secret as select 1 as n; alter table secret owner to app, enable row level security, force row level security;
    create table swapped as select 1 as n; create table successor as select 2 as n; create view v as table swapped;
    create table ${LONG}a as select 1; create table ${LONG}b as select 2; create table twice as select 1 as n;
    alter default privileges grant select on tables to reader, public`,
  );
  /** Twice, because that must do no harm. */
  async function merge({ beside }: Undone): Promise<void> {
    for (const one of [...beside, ...beside]) await live.run(one.merge!);
  }

  test('only the owner reads the former rows, and a second undo overwrites nothing', async () => {
    const mistake = await live.mistake('delete from secret', ['delete', 'secret']);
    await live.undo(mistake);
    expect(await live.run('set role app; table secret_before_1_3000a28')).toEqual(['1']);
    await expect(live.run('set role reader; table secret_before_1_3000a28')).rejects.toThrow(
      'permission denied',
    );
    expect(await live.run('set role pg_read_all_data; table secret_before_1_3000a28')).toEqual([]);
    await expect(inspect(scenes.servers.primary, [mistake], false)).rejects.toThrow(
      'already in public.secret_before_1_3000a28',
    );
    await expect(live.undo(mistake)).rejects.toMatchObject({ code: 'usage' });
  });

  test('a table whose name is taken goes beside it, and one that was dropped later returns', async () => {
    const mistake = await live.mistake(
      `drop table swapped cascade; alter table successor rename to swapped; truncate twice, ${LONG}a, ${LONG}b`,
      ['drop-table', 'swapped'],
      ['truncate', 'twice'],
      ['truncate', `${LONG}a`],
      ['truncate', `${LONG}b`],
    );
    await live.run('drop table twice');
    const undone = await live.undo(mistake);
    expect(undone.restored).toEqual([{ kind: 'table', name: 'public.twice', rows: 1 }]);
    expect(namesOf(undone.missing)).toEqual([
      'the definition of table public.swapped',
      'view public.v',
    ]);
    await merge(undone);
    expect(await live.run(`table swapped; table ${LONG}a; table ${LONG}b`)).toEqual([
      '2',
      '1',
      '1',
      '2',
    ]);
  });
}

function databases(scenes: Scenes, major: number): void {
  const unfinished = (): Promise<string[]> =>
    scenes.run("select datname from pg_database where datname ~ '^pgorbit_undo_'");
  const NAME = '"库 \'a"';
  const dropped = scenes.add(
    "库 'a",
    `${shop(major)}; drop event trigger forbid;
    alter database ${NAME} owner to app; comment on database ${NAME} is 'mine'; alter database ${NAME} set search_path = "a b", c;
    alter role reader in database ${NAME} set work_mem = '5MB'; revoke temp on database ${NAME} from public; grant create on database ${NAME} to reader`,
    "connection limit 7 locale_provider icu icu_locale 'de'",
  );
  test('a database returns as pg_dump has seen it, and then beside itself', async () => {
    const before = await dropped.dump();
    const mistake = await dropped.drop();
    expect(await dropped.undo(mistake)).toMatchObject({
      restored: [{ kind: 'database', name: NAME }],
      missing: [],
    });
    expect(await dropped.dump()).toBe(before);
    await dropped.undo(mistake);
    expect(
      await scenes.run("select datacl from pg_database where datname = '库 ''a_before_1_3000a28'"),
    ).toEqual(['{app=CTc/app}']);
    await expect(inspect(scenes.servers.primary, [mistake], false)).rejects.toThrow(
      'already in the database',
    );
  });

  const failing = scenes.add(
    'failing',
    "create table t (n int check (current_database() = 'failing')); insert into t select generate_series(1, 300000)",
  );
  test('a database that fails is dropped', async () => {
    await expect(failing.undo(await failing.drop())).rejects.toThrow('violates check constraint');
    expect(await unfinished()).toEqual([]);
  });

  const slow = scenes.add(
    'slow',
    "create table t (n int check (current_database() = 'slow' or pg_sleep(3600) is null)); insert into t values (1)",
  );
  test('an unfinished database is closed, and is removed only if its undo has ended', async () => {
    const abort = new AbortController();
    const aborted = slow
      .undo(await slow.drop(), { signal: abort.signal })
      .catch((error: unknown) => error);
    await expect
      .poll(() => scenes.run("select 1 from pg_stat_activity where wait_event = 'PgSleep'"))
      .toEqual(['1']);
    const [work] = await unfinished();
    await expect(
      inDatabase({ ...scenes.servers.primary, user: 'app' }, work!, undefined, async () => {}),
    ).rejects.toThrow('too many connections');
    const [mark] = await scenes.run(
      `select shobj_description(oid, 'pg_database') from pg_database where datname = '${work}'`,
    );
    for (const name of ['left', 'foreign'])
      await scenes.run(`create database pgorbit_undo_${name}`);
    await scenes.run(`comment on database pgorbit_undo_left is '${mark}'`);
    const connect = (): SqlSession => new SqlSession(scenes.servers.primary);
    await inSession(connect(), (sql) => dropUnfinished(sql, connect));
    expect((await unfinished()).sort()).toEqual([work, 'pgorbit_undo_foreign']);
    abort.abort();
    expect(await aborted).toBe(abort.signal.reason);
    expect(await unfinished()).toEqual(['pgorbit_undo_foreign']);
  });
}

for (const major of [15, 18]) {
  const { name, skip } = needingBuilds(`PostgreSQL ${major}`, major);
  describe.skipIf(skip)(`${name}`, () => {
    const scenes = new Scenes(major, fullBuild(major)!);
    beforeAll(() => scenes.start());
    afterAll(() => scenes.destroy());
    droppedTables(scenes, major);
    surroundings(scenes);
    livingTables(scenes);
    databases(scenes, major);
  });
}
