/** The tests of merges, for one major version. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Merged, Mistake } from '../../../model/mistake.ts';
import { fullBuild, needingBuilds } from '../../testing/full-builds.ts';
import type { MergeOptions } from '../merge/merge.ts';
import { inDatabase } from '../session.ts';
import { ownersEdits, repetitions } from './merge-trust.ts';
import { Scenes, type Scene } from './scenes.ts';

const conflictsOf = ({ changes }: Merged): string[] =>
  changes
    .flatMap(({ table, conflicts }) =>
      conflicts.map(
        ({ reason, keys }) => `${table.replace('public.', '')} ${keys.sort().join(' ')}: ${reason}`,
      ),
    )
    .sort();

/** The tables of `public` but the private ones, as the owner `app` has made them. */
const TABLES = `select oid::regclass from pg_class where relnamespace = 'public'::regnamespace and relkind in ('r', 'p')
  and not relispartition and relname !~ '_1_\\d+$' order by relname`;

async function dataOf(scene: Scene): Promise<Record<string, string[]>> {
  const data: Record<string, string[]> = {};
  for (const table of await scene.run(TABLES))
    data[table] = await scene
      .rows(`only ${table}`)
      .then(async (own) => (own.length > 0 ? own : scene.rows(table)));
  return data;
}

const hooksOf = (scene: Scene): Promise<string[]> =>
  scene.run(`select (oid, tgenabled) from pg_trigger union all select (oid, ev_enabled) from pg_rewrite where oid > 16384
    union all select (oid, relforcerowsecurity::text::"char") from pg_class where relforcerowsecurity order by 1`);

type Lost = Parameters<Scene['err']>;

interface Case {
  schema: string;
  /** The mistakes, and between them what others do. */
  history: (Lost | string)[];
  /** What the data are after a merge. The default is what they were at first. */
  expected?: Record<string, string[]>;
  conflicts?: string[];
  /** If the owner's SQL can't do it: what that says. */
  byHand?: RegExp;
  afterwards?: [sql: string, answer: string[]];
}

const SIGN_UP = `create table users (id serial primary key, login text unique);
  create table profiles (id int primary key references users on delete cascade on update cascade, credits int default 0);
  create table audit (what text);
  create function welcome() returns trigger language plpgsql as 'begin insert into profiles values (new.id); return null; end';
  create function note() returns trigger language plpgsql as 'begin insert into audit values (tg_op); return null; end';
  create trigger "sign\nup" after insert on users for each row execute function welcome();
  create trigger note after update or delete on users for each row execute function note(); alter table users enable always trigger note;
  create trigger unused after insert on users execute function note(); alter table users disable trigger unused;
  insert into users (login) values ('a'), ('b'), ('c'); update profiles set credits = 50`;
const GOODS = `create table goods (id int primary key, price numeric, title text, stock int, doc json);
  insert into goods select n, n, 't' || n, 9, '{}' from generate_series(1, 3) n`;
const LETTERS = `create table users (id serial primary key, login text);
  create table letters (id serial primary key, owner int not null references users, body text)`;
const FILLED = `${LETTERS}; insert into users (login) values ('a'), ('b'); insert into letters (owner, body) select id, login from users`;
const PARENT = 'the row of public.users to which it refers is missing, or is another one now';

const CASES: Record<string, Case> = {
  'triggers and cascades': {
    schema: `${SIGN_UP}; create rule quiet as on insert to audit do also notify x; create rule keep as on delete to audit do instead nothing`,
    history: [['delete from users']],
  },
  'a key with a new owner': {
    schema: SIGN_UP,
    history: [['delete from users where id < 3'], "insert into users values (1, 'new'), (9, 'x')"],
    expected: {
      users: ['(1,new)', '(2,b)', '(3,c)', '(9,x)'],
      profiles: ['(1,0)', '(2,50)', '(3,50)', '(9,0)'],
      audit: [],
    },
    conflicts: [
      'profiles (1): another row has its key now',
      'users (1): another row has its key now',
    ],
  },
  'a unique value with a new owner': {
    schema: SIGN_UP,
    history: [['delete from users where id < 3'], "insert into users (login) values ('a')"],
    expected: {
      users: ['(2,b)', '(3,c)', '(4,a)'],
      profiles: ['(2,50)', '(3,50)', '(4,0)'],
      audit: [],
    },
    conflicts: [
      `profiles (1): ${PARENT}`,
      'users (1): another row has its values in public.users_login_key',
    ],
    byHand: /duplicate key/,
  },
  'other columns of busy rows': {
    schema: GOODS,
    history: [
      ['update goods set price = 0'],
      'update goods set stock = 8 where id = 1; delete from goods where id = 2',
    ],
    expected: { goods: ['(1,1,t1,8,{})', '(3,3,t3,9,{})'] },
  },
  'an updated row whose key has a new owner': {
    schema: GOODS,
    history: [
      ['update goods set price = null'],
      "delete from goods where id = 1; insert into goods (id, title) values (1, 'new')",
    ],
    expected: { goods: ['(1,,new,,)', '(2,2,t2,9,{})', '(3,3,t3,9,{})'] },
    conflicts: ['goods (1): another row has its key now'],
  },
  'the same value': {
    schema: GOODS,
    history: [
      ["update goods set price = 0, title = '', doc = '[]'"],
      'update goods set price = 7 where id = 1; update goods set price = 2 where id = 2',
    ],
    expected: { goods: ['(1,7,t1,9,{})', '(2,2,t2,9,{})', '(3,3,t3,9,{})'] },
    conflicts: ['goods (1): others have also changed price'],
  },
  'several transactions, and what others did between them': {
    schema: GOODS,
    history: [
      ['update goods set price = 0'],
      'update goods set stock = 8 where id = 1; alter table goods add more int not null default 5; alter table goods alter more drop default',
      ["update goods set title = 'test', price = -1"],
      "insert into goods values (4, 4, 't4', 9, '{}', 6); alter table goods rename title to name",
      ['delete from goods where id <> 3'],
    ],
    expected: {
      goods: ['(1,1,t1,8,{},5)', '(2,2,t2,9,{},5)', '(3,3,t3,9,{},5)', '(4,4,t4,9,{},6)'],
    },
  },
  'a column that is newer than the rows': {
    schema: GOODS,
    history: [
      ['delete from goods where id > 1'],
      "alter table goods add more text not null default 'x', add n int default 7 + 0 * random(), drop doc; update goods set more = 'y'",
    ],
    expected: { goods: ['(1,1,t1,9,y,7)', '(2,2,t2,9,x,7)', '(3,3,t3,9,x,7)'] },
  },
  'circular keys, identities and generated columns': {
    schema: `create table teams (id int generated always as identity primary key, leader int, twice int generated always as (id * 2) stored unique);
      create table people (id int primary key, team int not null references teams on delete restrict, boss int references people);
      alter table teams add foreign key (leader) references people deferrable initially deferred;
      insert into teams (leader) values (1), (2); insert into people values (1, 1, 2), (2, 2, 1)`,
    history: [
      ['truncate teams restart identity cascade', ['truncate', 'teams'], ['truncate', 'people']],
    ],
    afterwards: ['insert into teams default values returning id', ['3']],
  },
  'partitions with foreign keys of their own': {
    schema: `create table users (id int primary key) partition by hash (id);
      create table u0 partition of users for values with (modulus 2, remainder 0); create table u1 partition of users for values with (modulus 2, remainder 1);
      create table paid (id int, kind text, who int, primary key (id, kind)) partition by list (kind);
      create table strict (who int references users, kind text not null, id int not null unique, check (id < 5)); alter table paid attach partition strict for values in ('s');
      create table rest partition of paid default; insert into users values (1), (2); insert into paid values (1, 's', 1), (2, 's', 2), (7, 'r', 2)`,
    history: [['delete from paid'], 'delete from users where id = 2'],
    expected: { users: ['(1)'], paid: ['(1,s,1)', '(7,r,2)'] },
    conflicts: [`paid (2,s): ${PARENT}`],
    byHand: /violates foreign key/,
  },
  'keys that were shifted, with cascades': {
    schema: SIGN_UP,
    history: [['update users set id = id + 100']],
  },
  'a changed key whose row others have written': {
    schema: GOODS,
    history: [
      ['update goods set id = id + 100, price = 0'],
      'update goods set stock = 1 where id = 101; delete from goods where id = 102; insert into goods (id) values (3)',
    ],
    expected: { goods: ['(101,0,t1,1,{})', '(103,0,t3,9,{})', '(3,,,,)'] },
    conflicts: [
      'goods (1) (103) (2): the mistake has changed its key, and the row with the other key is in conflict or deleted',
      'goods (101): the mistake has inserted it, and others have changed it since',
      'goods (3): another row has its key now',
    ],
  },
  'unique values that were exchanged': {
    schema: `create table seats (id int primary key, place int not null unique); insert into seats values (1, 1), (2, 2);
      create table guests (place int references seats (place) on update cascade on delete cascade, name text primary key); insert into guests values (1, 'a'), (2, 'b')`,
    history: [['update seats set place = -place; update seats set place = 3 + place']],
    byHand: /refer to keys of public.seats/,
  },
  'an inserted parent that has got children': {
    schema: SIGN_UP + '; create table notes (who int references users on delete cascade)',
    history: [
      ["delete from users where id = 1; insert into users (login) values ('x'), ('y')"],
      'insert into notes values (4)',
    ],
    expected: {
      users: ['(1,a)', '(2,b)', '(3,c)', '(4,x)'],
      profiles: ['(1,50)', '(2,50)', '(3,50)'],
      audit: [],
      notes: ['(4)'],
    },
    conflicts: ['users (4): rows of public.notes refer to it'],
    byHand: /refer to keys of public.users/,
  },
  'checks, exclusions and partial indexes': {
    schema: `create extension if not exists citext; create table stays (id int primary key, first int, last int, mail citext, open bool, check (first < last), exclude using gist (int4range(first, last) with &&) where (open));
      create unique index on stays (mail) where open; create unique index on stays (lower(mail::text), last) nulls not distinct;
      insert into stays values (1, 1, 2, 'a', true), (2, 3, 4, 'b', true), (3, 5, 6, 'c', false), (4, 17, 18, 'd', false), (5, 9, 10, null, false)`,
    history: [
      ['delete from stays where id <> 4; update stays set first = 10'],
      "insert into stays values (6, 1, 3, 'x', true), (7, 5, 7, 'B', true), (8, 7, 8, 'c', true), (9, 9, 10, null, false); update stays set last = 11 where id = 4",
    ],
    expected: {
      stays: [
        '(3,5,6,c,f)',
        '(4,10,11,d,f)',
        '(6,1,3,x,t)',
        '(7,5,7,B,t)',
        '(8,7,8,c,t)',
        '(9,9,10,,f)',
      ],
    },
    conflicts: [
      'stays (1): another row has its values in public.stays_int4range_excl',
      'stays (2): another row has its values in public.stays_mail_idx',
      'stays (4): it would violate stays_check',
      'stays (5): another row has its values in public.stays_lower_last_idx',
    ],
    byHand: /violates|lower bound/,
  },
  'tables without keys': {
    schema: `create table log (n int, doc json); insert into log values (1, '{}'), (1, '{}'), (2, null), (3, null);
      create table loose (id int, v text); insert into loose values (1, 'a'), (2, 'b'), (2, 'b');
      create table child () inherits (loose); insert into child values (5, 'e'); create table bare (); insert into bare default values`,
    history: [
      [
        "delete from log where ctid in ('(0,1)', '(0,3)'); update only loose set v = '!'; delete from bare",
      ],
      "insert into log values (2, null); insert into loose values (3, '!')",
      ["update only loose set v = '?'"],
    ],
    expected: {
      log: ['(1,{})', '(1,{})', '(2,)', '(2,)', '(3,)'],
      loose: ['(1,a)', '(2,b)', '(2,b)', '(3,!)'],
      child: ['(5,e)'],
      bare: ['()'],
    },
  },
  'a row without a key that others have changed': {
    schema:
      "create table loose (id int, v text, w text); insert into loose values (1, 'a', ''), (2, 'b', '')",
    history: [["update loose set v = '!'"], "update loose set w = 'x' where id = 2"],
    expected: { loose: ['(1,a,"")', '(2,!,x)'] },
    conflicts: [
      'loose (2,b,""): the table has no key, and others have changed or deleted one of the rows like it',
    ],
  },
  'dropped columns, also with their type or without a key': {
    schema: `create type e as enum ('x', 'y'); create table narrow (id int primary key, e e, "V" int, w text); insert into narrow values (1, 'x', 5, 'a'), (2, 'y', 6, 'b');
      create table bare as select 1 as n, "V" from narrow`,
    history: [
      [
        `drop type e cascade; alter table narrow drop "V", drop w; alter table narrow add w text default '-'; alter table bare drop "V"`,
        ['drop-column', 'narrow', 'e', '"V"', 'w'],
        ['drop-column', 'bare', '"V"'],
      ],
      'alter table narrow add "V" bigint default 0; update narrow set "V" = 9 where id = 2',
    ],
    expected: { narrow: ['(1,a,5,x)', '(2,b,9,y)'], bare: ['(1,5)', '(1,6)'] },
    conflicts: ['narrow (2): others have also changed "V"'],
    afterwards: ['select pg_typeof(e) from narrow limit 1', ['e']],
  },
  'a type that has rounded': {
    schema:
      'create table paid (id int primary key, amount numeric(9, 2) check (amount > 0), note text); insert into paid values (1, 1.49), (2, 2.51)',
    history: [
      ['alter table paid alter amount type int', ['alter-type', 'paid', 'amount']],
      "insert into paid values (3, 7); update paid set note = 'x' where id = 1",
    ],
    expected: { paid: ['(1,1.49,x)', '(2,2.51,)', '(3,7.00,)'] },
    byHand: /others have written public.paid.amount in its new type/,
  },
  'types that were changed with USING, with a TRUNCATE, or by adding the column again': {
    schema: `create table cents (id int primary key, p int); insert into cents values (1, 125);
      create table skills (doc text); insert into skills values ('x'); create table people (mail varchar(9)); insert into people values ('abcdef')`,
    history: [
      [
        `alter table cents alter p type numeric(9, 2) using p / 100.0; truncate skills; alter table skills alter doc type jsonb using doc::jsonb;
        alter table people drop mail; alter table people add mail varchar(2)`,
        ['alter-type', 'cents', 'p'],
        ['alter-type', 'skills', 'doc'],
        ['drop-column', 'people', 'mail'],
      ],
    ],
    afterwards: ['select pg_typeof(p) from cents', ['integer']],
  },
  'a schema that is loaded again table by table': {
    schema: FILLED,
    history: [
      ['drop table letters cascade', ['drop-table', 'letters']],
      'create table letters (id serial primary key, owner int not null, body text)',
      ['drop table users cascade', ['drop-table', 'users']],
      "create table users (id serial primary key, login text); alter table letters add foreign key (owner) references users; insert into users (login) values ('new')",
    ],
    expected: { users: ['(1,new)', '(2,b)'], letters: ['(2,2,b)'] },
    conflicts: [`letters (1): ${PARENT}`, 'users (1): another row has its key now'],
    afterwards: ['insert into letters (owner) values (2) returning id', ['3']],
  },
  'seeds under former keys, which have got children': {
    schema: `${FILLED}; insert into users (login) values ('c')`,
    history: [
      [
        "truncate users restart identity cascade; insert into users (login) values ('x'), ('y'), ('z'); insert into letters (owner, body) values (1, 'x')",
        ['truncate', 'users'],
        ['truncate', 'letters'],
      ],
      "insert into letters values (9, 1, 'for x'); delete from users where id = 3",
    ],
    expected: {
      users: ['(1,x)', '(2,b)', '(3,c)'],
      letters: ['(1,1,x)', '(2,2,b)', '(9,1,"for x")'],
    },
    conflicts: [`letters (1): ${PARENT}`, 'users (1): rows of public.letters refer to it'],
    byHand: /would return to other rows of public.users/,
  },
  'primary keys that were exchanged, and have got children': {
    schema: `create table users (id int primary key, login text unique); insert into users values (1, 'a'), (2, 'b'), (3, 'c');
      create table notes (who int references users deferrable)`,
    history: [
      ['update users set id = -id where id < 3; update users set id = 3 + id where id < 0'],
      'insert into notes values (1)',
    ],
    expected: {
      users: ['(1,b)', '(2,a)', '(3,c)'],
      notes: ['(1)'],
    },
    conflicts: [
      'users (1): rows of public.notes refer to it',
      'users (2): another row has its values in public.users_login_key',
    ],
    byHand: /refer to keys of public.users/,
  },
  'values that were all scrambled, in rows that have got children': {
    schema: FILLED,
    history: [['update users set login = md5(login)'], "insert into letters values (9, 1, 'x')"],
    expected: { users: ['(1,a)', '(2,b)'], letters: ['(1,1,a)', '(2,2,b)', '(9,1,x)'] },
  },
  'a dropped column, and a key with a new owner': {
    schema: GOODS,
    history: [
      ['alter table goods drop doc', ['drop-column', 'goods', 'doc']],
      "delete from goods where id = 3; insert into goods (id, title) values (3, 'new')",
    ],
    expected: { goods: ['(1,1,t1,9,{})', '(2,2,t2,9,{})', '(3,,new,,)'] },
    conflicts: ['goods (3): another row has its key now'],
  },
  'a parent that others have replaced': {
    schema: `${LETTERS}; alter table users add seen int; insert into users (login, seen) select 'u' || n, 0 from generate_series(1, 12) n; insert into letters (owner) values (1), (2)`,
    history: [
      ['delete from letters'],
      "delete from users where id = 1 or id > 2; insert into users values (1, 'new', 0); update users set seen = 1 where id = 2",
    ],
    expected: { users: ['(1,new,0)', '(2,u2,1)'], letters: ['(2,2,)'] },
    conflicts: [`letters (1): ${PARENT}`],
    byHand: /would return to other rows of public.users/,
  },
  'sequences without owners, in a schema with seeds': {
    schema: `create sequence n; create sequence t; create sequence d increment -1;
      create table bills (id int primary key default nextval('n'), tag text default 'B' || nextval('t'), down int default nextval('d'), total int); insert into bills (total) values (1), (2)`,
    history: [
      [
        `drop table bills; drop sequence n, t, d; create sequence n; create sequence t; create sequence d increment -1;
        create table bills (id int primary key default nextval('n'), tag text default 'B' || nextval('t'), down int default nextval('d'), total int); insert into bills (total) values (0)`,
        ['drop-table', 'bills'],
      ],
    ],
    afterwards: ['insert into bills default values returning (id, tag, down)', ['(3,B3,-3)']],
  },
  'a table that a later mistake has dropped': {
    schema: GOODS,
    history: [
      ['delete from goods where id = 1'],
      'alter table goods rename to wares; update wares set stock = 1',
      ['drop table wares', ['drop-table', 'wares']],
    ],
    expected: { wares: ['(1,1,t1,9,{})', '(2,2,t2,1,{})', '(3,3,t3,1,{})'] },
  },
  'row security, domains, collations and odd names': {
    schema: `create extension if not exists citext; create domain mail as citext not null check (value ~ '@'); create type pair as (a int, b text); create type mood as enum ('x');
      create table "Us""ers $$" (mail mail primary key, found pair, "名 字" varchar(3) collate "C" unique, mood mood[], f float8, c char(3));
      create table t (t mail references "Us""ers $$", p int); insert into "Us""ers $$" values ('A@b', (null, null), '中', '{x}', 0.1::float8 / 3, 'a'); insert into t values ('a@B', 1);
      alter table t enable row level security, force row level security; revoke all on t from app; grant delete on t to app`,
    history: [
      [
        `reset role; delete from t; update "Us""ers $$" set mail = 'a@b', found = null, "名 字" = 'x', f = 0, c = 'b'`,
      ],
    ],
    byHand: /permission denied/,
  },
};

async function checkCase(scenes: Scenes, name: string, one: Case): Promise<void> {
  const scene = await scenes.open(name, `set role app; ${one.schema}`);
  const { conflicts = [], expected = await dataOf(scene) } = one;
  const mistakes: Mistake[] = [];
  for (const step of one.history)
    if (typeof step === 'string') await scene.run(`set role app; ${step}`);
    else
      mistakes.unshift(await scene.err(`set role app; ${step[0]}`, ...(step.slice(1) as never[])));
  const undone = await scene.undo(mistakes);
  const [wrong, hooks] = [await dataOf(scene), await hooksOf(scene)];
  for (const { compare } of undone.beside) await scene.run(compare);
  const expectRight = async (merged: Scene): Promise<void> => {
    expect(await dataOf(merged)).toEqual(expected);
    expect(await hooksOf(merged)).toEqual(hooks);
    if (one.afterwards) expect(await merged.run(one.afterwards[0])).toEqual(one.afterwards[1]);
  };

  const byHand = await scene.copy('by hand');
  const run = (sql: string) =>
    inDatabase(
      { ...scenes.servers.primary, user: 'app' },
      byHand.name,
      undefined,
      async (session) => {
        await session.run('set search_path = public; set pgorbit.always_triggers = skip');
        await session.run(sql);
      },
    );
  if (conflicts.length > 0 || one.byHand) {
    await expect(run(undone.merge!)).rejects.toThrow(one.byHand ?? /are in conflict/);
    expect(await dataOf(byHand)).toEqual(wrong);
  } else {
    for (const sql of [...undone.beside.map(({ merge }) => merge!), undone.merge!]) await run(sql);
    await expectRight(byHand);
  }

  const merge = (mode: MergeOptions['mode']) =>
    scene.merge(mistakes, mode, { alwaysTriggers: 'skip' });
  const counted = await merge('count');
  expect(conflictsOf(counted)).toEqual(conflicts);
  if (conflicts.length > 0) expect(await merge('all')).toMatchObject({ merged: false });
  expect(await dataOf(scene)).toEqual(wrong);
  const merged = await merge(conflicts.length > 0 ? 'rest' : 'all');
  expect(conflictsOf(merged)).toEqual(conflicts);
  expect(merged).toMatchObject({ merged: true, changes: counted.changes });
  const again = await merge('rest').then(conflictsOf, (error: Error) => error.message);
  if (conflicts.every((text) => text.includes('has no key')))
    expect(again).toContain('merged already');
  else expect(again).toBeInstanceOf(Array);
  await expectRight(scene);
}

function surroundings(scenes: Scenes): void {
  const asApp = (name: string, sql: string): Promise<Scene> =>
    scenes.open(name, `set role app; ${sql}`);

  test('a conflict that was left out is merged when it is settled, and nothing else again', async () => {
    const settled = await asApp('settled', FILLED);
    const mistake = await settled.err('delete from letters; delete from users');
    await settled.run("insert into users values (1, 'new')");
    await settled.undo(mistake);
    const { conflictTables } = await settled.merge(mistake, 'rest');
    expect(await settled.rows(conflictTables.find((name) => name.includes('users'))!)).toEqual([
      '("(1)","another row has its key now")',
    ]);
    await settled.run('update users set id = 9 where id = 1; delete from letters');
    expect(await settled.merge(mistake)).toMatchObject({ merged: true, conflictTables: [] });
    expect(await dataOf(settled)).toEqual({
      letters: ['(1,1,a)'],
      users: ['(1,a)', '(2,b)', '(9,new)'],
    });
    await expect(settled.undo(mistake)).rejects.toThrow('merged already');
  });

  test("keys are recognized in any time zone and spelling, and casts use the server's zone", async () => {
    const zoned = await asApp(
      'zoned',
      `alter database zoned set timezone = 'Asia/Shanghai';
      create table days (at timestamptz primary key, title text); insert into days values ('2026-01-01 00:00Z', 'old'), ('2026-01-02 00:00Z', 'old');
      create table readings (id numeric, at timestamptz references days, seen timestamp, remark text, primary key (id, at));
      insert into readings select 1, at, '2026-01-01 08:00', 'r' from days`,
    );
    const mistake = await zoned.err('alter table readings drop remark; delete from readings', [
      'drop-column',
      'readings',
      'remark',
    ]);
    await zoned.run(`alter table readings alter seen type timestamptz; update days set title = 'new' where at > '2026-01-01 00:00Z';
      insert into readings values (1.00, '2026-01-01 00:00Z')`);
    await zoned.undo(mistake);
    expect((await zoned.merge(mistake, 'rest')).changes).toMatchObject([
      { inserted: 0, conflicts: [{ rows: 1 }, { rows: 1 }] },
    ]);
    await zoned.run("delete from readings; update days set title = 'old'");
    // Without a plan, no seal refuses the edit first.
    const stray = await zoned.copy('stray');
    await stray.dropPlans();
    await stray.run("update readings_conflicts_1_1 set key = replace(key, '2026', '2025')");
    await expect(stray.merge({ ...mistake, database: stray.name, databaseOid: 0 })).rejects.toThrow(
      'keys that belong to none of the former rows',
    );
    expect(await zoned.merge(mistake)).toMatchObject({ merged: true, conflictTables: [] });
    expect(await zoned.rows('readings')).toEqual(
      [1, 2].map((day) => `(1,"2026-01-0${day} 00:00:00+00","2026-01-01 00:00:00+00",r)`),
    );
  });

  test('a trigger that is enabled ALWAYS needs a choice if it would fire, and runs as the owner', async () => {
    const copied = await asApp(
      'copied',
      `${GOODS}; create table copies (id int, who name default current_user);
      create function copy() returns trigger language plpgsql as 'begin insert into copies values (new.id); return null; end'`,
    );
    const mistakes = [
      await copied.err('update goods set price = 0 where id = 2'),
      await copied.err('delete from goods where id = 1'),
    ];
    await copied.run(`create trigger copying after insert on goods for each row execute function copy(); alter table goods enable always trigger copying;
      create trigger ordinary after insert on goods for each row execute function copy()`);
    await copied.undo(mistakes[0]!);
    expect(await copied.merge(mistakes[0]!)).toMatchObject({ merged: true });
    const { merge } = await copied.undo(mistakes[1]!);
    const named = 'public.goods has the ENABLE ALWAYS trigger copying';
    await expect(copied.merge(mistakes[1]!, 'count')).rejects.toThrow(named);
    await expect(copied.run(merge!)).rejects.toThrow(named);
    const [byHand, superusers] = [await copied.copy('by hand'), await copied.copy('superuser')];
    await byHand.run(`set pgorbit.always_triggers = fire; ${merge}`);
    await copied.merge(mistakes[1]!, 'all', { alwaysTriggers: 'fire' });
    for (const one of [copied, byHand]) expect(await one.rows('copies')).toEqual(['(1,app)']);
    await superusers.run(
      ['goods', 'goods_before_1_2', 'goods_lost_1_2']
        .map((name) => `alter table ${name} owner to postgres`)
        .join(';'),
    );
    await expect(
      superusers.merge({ ...mistakes[1]!, database: superusers.name, databaseOid: 0 }, 'all', {
        alwaysTriggers: 'fire',
      }),
    ).rejects.toThrow("an ordinary role's code as a superuser");
  });

  test('what is overwritten or deleted stays, for the owner only', async () => {
    const kept = await asApp(
      'kept',
      `${GOODS}; alter default privileges grant select on tables to reader`,
    );
    const mistake = await kept.err(
      'update goods set price = 0 where id = 1; insert into goods (id) values (4)',
    );
    await kept.undo(mistake);
    const merged = await kept.merge(mistake);
    expect(merged).toMatchObject({
      changes: [{ inserted: 0, updated: 1, deleted: 1 }],
      kept: ['public.goods_after_1_1'],
    });
    expect(await kept.rows('goods_after_1_1')).toEqual(['(1,0,t1,9,{})', '(4,,,,)']);
    expect(merged.privateTables).toHaveLength(3);
    for (const name of merged.privateTables)
      await expect(kept.run(`set role reader; table ${name}`)).rejects.toThrow('permission denied');
  });

  test('no private table is offered for dropping while one is not merged, and a dropped index is named', async () => {
    const halves = await asApp(
      'halves',
      `${GOODS}; create table other as table goods; create index by_price on other (price)`,
    );
    const mistake = await halves.err('delete from goods; delete from other; drop index by_price');
    expect((await halves.undo(mistake)).missing).toMatchObject([{ name: 'index public.by_price' }]);
    const half = { ...mistake, losses: mistake.losses.slice(0, 1), narrowed: true as const };
    expect(await halves.merge(half)).toMatchObject({ merged: true, privateTables: [] });
    expect((await halves.merge(mistake)).privateTables).toHaveLength(2);
  });

  test('it waits for a writer of the parents, lets others pass, and then sees what that has done', async () => {
    const busy = await asApp('busy', FILLED);
    const mistake = await busy.err('delete from letters');
    await busy.undo(mistake);
    await inDatabase(scenes.servers.primary, 'busy', undefined, async (client) => {
      await client.run('begin; delete from public.users where id = 1');
      expect(conflictsOf(await busy.merge(mistake, 'count'))).toEqual([]);
      const details: string[] = [];
      const merged = busy.merge(mistake, 'rest', { onDetail: (text) => details.push(text) });
      await expect.poll(() => details.join()).toContain('waiting');
      await busy.run('insert into letters values (7, 2)');
      await client.run('commit');
      expect(conflictsOf(await merged)).toEqual([`letters (1): ${PARENT}`]);
    });
    expect(await busy.rows('letters')).toEqual(['(2,2,b)', '(7,2,)']);
  });

  test("each table's code runs only with its owner's rights, and never as a superuser", async () => {
    const owners = await scenes.open(
      'owners',
      `grant create on schema public to app, other; set test.setup = on;
    ${['app', 'other']
      .map(
        (
          role,
        ) => `set role ${role}; create function by_${role}(n int) returns int immutable language plpgsql as $$ begin
          if current_setting('test.setup', true) = 'on' then return n; end if;
          if current_user <> '${role}' then raise 'runs as %', current_user; end if;
          begin perform set_config('role', 'none', false); raise 'can change its role'; exception when insufficient_privilege then end;
          return n;
        end $$`,
      )
      .join(';')};
    set role app; create domain d as int check (by_app(value) > 0); create table p (id d primary key check (by_app(id) > by_app(0)), v int);
    create index on p (v) where v > by_app(0); create statistics s on (v + by_app(1)) from p; grant references on p to other; insert into p values (1, 1), (2, 2);
    set role other; create table c (id int, p int references p on delete cascade) partition by list ((id + by_other(0)));
    create table c1 partition of c for values in (1, 2); create unique index on c1 ((id + by_other(0))); insert into c values (1, 1), (2, 2);
    reset role; create table own (id int primary key references p deferrable, n int default by_app(1))`,
    );
    const mistake = await owners.err(
      'set test.setup = on; delete from p where id = 1; update p set v = 5',
    );
    await owners.undo(mistake);
    await expect(owners.merge(mistake)).rejects.toThrow(
      'could run code of role app as a superuser',
    );
    await owners.run('alter table own alter n drop default');
    expect(await owners.merge(mistake)).toMatchObject({ merged: true });
    expect(
      await owners.run('set test.setup = on; select sum(v) from p; select count(*) from c'),
    ).toEqual(['3', '2']);
  });

  test("another role's table is not taken for the former rows", async () => {
    const forged = await asApp('forged', `${GOODS}; grant create on schema public to other`);
    const mistake = await forged.err('delete from goods');
    await forged.undo(mistake);
    await forged.run('alter table goods_before_1_1 owner to other');
    await expect(forged.merge(mistake)).rejects.toMatchObject({
      code: 'unsafe',
      hint: expect.stringContaining('OWNER TO "app"'),
    });
    await forged.dropPlans();
    await forged.run(
      "comment on table goods_before_1_1 is 'The rows of public.goods before then, from pgorbit undo 1-1'",
    );
    await expect(forged.merge(mistake)).rejects.toThrow('does not say what 1-1 has done');
  });

  test('the SQL fails out of its order and after the table is altered, and no type cuts a value', async () => {
    const altered = await asApp(
      'altered',
      `${SIGN_UP}; create table wide (n int primary key); insert into wide values (1)`,
    );
    const { beside } = await altered.undo(await altered.err('delete from users'));
    await expect(altered.run(beside[1]!.merge!)).rejects.toThrow(
      `run the merge of ${beside[0]!.name}`,
    );
    await altered.run('create trigger late after insert on profiles execute function note()');
    await expect(altered.run(beside[0]!.merge!)).rejects.toThrow(
      'public.profiles has been altered',
    );
    const mistake = await altered.err('alter table wide alter n type numeric using 0', [
      'alter-type',
      'wide',
      'n',
    ]);
    await altered.run('insert into wide values (1.5)');
    await altered.undo(mistake);
    await expect(altered.merge(mistake)).rejects.toThrow(
      /table public.wide: .* that its former type would change/,
    );
    await altered.run('update wide set n = 7 where n = 1.5');
    expect((await altered.merge(mistake, 'count')).changes).toMatchObject([
      { recast: [{ column: 'public.wide.n', rows: 1 }] },
    ]);
  });

  test.each([
    ['cents', 'int', ['125'], 'numeric(9, 2) using v / 100.0', '3', '300'],
    ['words', 'text', ['one'], 'int using length(v)', '2', 'xx'],
    ['ratings', 'int', ['1', '5'], 'int8 using 6 - v', '2', '4'],
    ['nulls', 'int', [''], 'int8 using v * 100', '300', '3'],
  ])(
    'a newer value is not cast back if USING has done more than cast: %s',
    async (name, type, values, change, newer, meant) => {
      const rows = values.map((value, at) => `(${at + 1}, ${value ? `'${value}'` : 'null'})`);
      const scene = await asApp(
        name,
        `create table t (id int primary key, v ${type}); insert into t values ${rows.join(', ')}`,
      );
      const mistake = await scene.err(`alter table t alter v type ${change}`, [
        'alter-type',
        't',
        'v',
      ]);
      await scene.run(`insert into t values (9, ${newer})`);
      await scene.undo(mistake);
      await expect(scene.merge(mistake)).rejects.toThrow('have done more than cast public.t.v');
      await scene.run(
        `alter table t alter v type ${type}; update t set v = '${meant}' where id = 9`,
      );
      expect(await scene.merge(mistake)).toMatchObject({ merged: true });
      expect(await scene.rows('t')).toEqual([
        ...values.map((value, at) => `(${at + 1},${value})`),
        `(9,${meant})`,
      ]);
    },
  );

  test('a deletion with a change of type is merged if the remaining rows were not rewritten', async () => {
    const scene = await asApp(
      'widened',
      `create table t (id int primary key, v varchar(5)); insert into t values (1, 'a'), (2, 'b');
       create table u (id int primary key, v int); insert into u values (1, 1)`,
    );
    const widened = await scene.err(
      'alter table t alter v type varchar(200); delete from t where id = 1',
    );
    await scene.run("insert into t values (3, 'c')");
    await scene.undo(widened);
    await scene.merge(widened);
    expect(await scene.rows('t')).toEqual(['(1,a)', '(2,b)', '(3,c)']);
    const emptied = await scene.err('delete from u; alter table u alter v type int8 using v * 100');
    await scene.run('insert into u values (2, 200)');
    await scene.undo(emptied);
    await expect(scene.merge(emptied)).rejects.toThrow('have done more than cast public.u.v');
  });

  test('large objects return with their owners and privileges', async () => {
    const files = await asApp(
      'files',
      `create extension lo; create table files (id int primary key, content lo);
    create trigger tidy before update or delete on files for each row execute function lo_manage(content);
    insert into files select n, lo_from_bytea(n + 900, convert_to(repeat(n::text, 5000), 'UTF8')) from generate_series(1, 3) n;
    grant select on large object 901 to reader; comment on large object 901 is 'one'`,
    );
    const look = `select (oid, lomowner, lomacl, obj_description(oid, 'pg_largeobject'), md5(lo_get(oid))) from pg_largeobject_metadata order by oid`;
    const before = await files.run(look);
    const mistake = await files.err('delete from files where id < 3');
    mistake.losses.push({ ...mistake.losses[0]!, kind: 'unlink-large-objects' });
    expect((await files.undo(mistake)).restored).toMatchObject([
      { kind: 'large objects', rows: 2 },
    ]);
    await files.merge(mistake);
    expect(await files.run(look)).toEqual(before);
    expect(await files.run('select count(lo_get(content)) from files')).toEqual(['3']);
  });
}

export function describeMerges(major: number): void {
  const { name, skip } = needingBuilds(`PostgreSQL ${major}`, major);
  describe.skipIf(skip)(`${name}`, () => {
    const scenes = new Scenes(major, fullBuild(major)!);
    beforeAll(() => scenes.start());
    afterAll(() => scenes.destroy());
    ownersEdits(scenes);
    repetitions(scenes);
    surroundings(scenes);
    for (const [at, [title, one]] of Object.entries(CASES).entries())
      test(`${title}`, () => checkCase(scenes, `case${at}`, one));
  });
}
